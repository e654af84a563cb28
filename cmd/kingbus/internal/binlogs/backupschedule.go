package binlogs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/machine"
	"kingbus/internal/base/setupnote"
	"kingbus/internal/settings/config"
)

// The units of the package.
const (
	backupService  = "kingbus-backup.service"
	backupTimer    = "kingbus-backup.timer"
	compareService = "kingbus-compare.service"
)

// schedule is one run of `kingbus backup schedule`.
type schedule struct {
	p                                   cli.Process
	from, replace                       []string
	passwordFile, environmentFile       string
	compare, now, noEnable, unencrypted bool
	// compareIfNew means that --compare was not given. A new schedule then compares if it can.
	compareIfNew bool

	// root precedes all paths, and mysql owns the secrets of the service.
	root      string
	mysql     *machine.Owner
	systemctl func(context.Context, ...string) (string, error)
	// try is tryService, except in tests. untried means that it could not reach the archive or a server.
	try     func(context.Context) (doubt string, _ error)
	untried bool

	writes []machine.File
	result Scheduled
}

// Scheduled is the result of `kingbus backup schedule`, as --json prints it. It has no secret.
type Scheduled struct {
	// Changed means that a file was written, or a unit was enabled. After --dry-run, that would have happened.
	Changed  bool            `json:"changed"`
	Files    []ScheduledFile `json:"files"`
	Enabled  []string        `json:"enabled"`
	Warnings []string        `json:"warnings"`
}

// ScheduledFile is a file of the backup service.
type ScheduledFile struct {
	Path string `json:"path"`
	// State is created, replaced or unchanged. It is kept if the file differs, and --replace does not name it.
	State string `json:"state"`
	// Text has the new lines, without secrets.
	Text string `json:"text,omitempty"`
}

const backupScheduleHelp = `Set up the systemd timer that makes and tests a backup each night at 03:00. Run the
command as root on each database machine. The machines agree on one backup each night.

It takes the archive and its key from the node on this machine. It copies the key and the password
of the backup's account into /etc/kingbus-backup, writes the settings of the service there, lets
the service write into an archive directory, and enables the timer. A new timer also compares the
rows of each replica with the source: once a week, and after each backup the suspect tables.

Before it enables the timer, it tries the archive, and the account and its privileges at each
server, as the service would. After a refusal, the files are as before.

You can repeat the command. It adds missing files, and warns of those that differ from what you
gave it. It changes these only if --replace names them, and keeps the former file as FILE~. In
backup.env, your other lines and options stay.`

func backupScheduleCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "schedule",
		Short: "Set up the nightly backup and the weekly comparison on this machine",
		Long:  backupScheduleHelp,
		Example: `  kingbus backup schedule --password-file backup.pw --now
  kingbus backup schedule --password-file backup.pw --replace password`,
		Args: cobra.NoArgs,
	}
	s := &schedule{p: p, systemctl: machine.Systemctl}
	s.try = s.tryService
	flags := cmd.Flags()
	flags.StringSliceVar(&s.from, "from", nil, "`HOST[:PORT]` of all servers, with commas; default for a new timer, "+
		"or with --replace from: those that the cluster has at each backup")
	flags.StringVar(&s.passwordFile, "password-file", "", "`FILE` with the password of "+cli.BackupUser+
		", \"-\" for standard input; default: keep the stored one, or ask")
	flags.BoolVar(&s.compare, "compare", false, "also compare the rows of each replica with the source once a week; "+
		"default: yes for a new timer on a machine with a node, unless you give --compare=false")
	flags.BoolVar(&s.now, "now", false, "make and test a backup at once, and wait for it")
	flags.StringSliceVar(&s.replace, "replace", nil, "change these `PARTS` if they differ: "+
		strings.Join(scheduleParts, ", "))
	flags.StringVar(&s.environmentFile, "environment-file", "", "`FILE` with variables for the service, such as "+
		"a bucket's credentials; default: those for a bucket in "+nodeEnvironment)
	flags.BoolVar(&s.unencrypted, "unencrypted", false, "allow an archive without encryption")
	flags.BoolVar(&s.noEnable, "no-enable", false, "write the files, but try nothing, and enable no unit")
	dry, out, load := cli.DryRunFlag(cmd), cli.JSONFlag(cmd, p), backupArchiveFlags(cmd, p)
	cli.StrictFlag(cmd, "there are warnings, or if --dry-run finds something to change")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s.compareIfNew = !flags.Changed("compare")
		if err := s.checkFlags(); err != nil {
			return err
		}
		if err := s.checkMachine(); err != nil {
			return cli.WithCode(cli.ExitFailed, fmt.Errorf("nothing was changed: %w", err))
		}
		archive, err := load()
		if err != nil {
			return err
		}
		return cli.WithCode(cli.ExitFailed, s.run(cmd.Context(), archive, out, *dry))
	}
	return cmd
}

func (s *schedule) checkMachine() (err error) {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return errors.New("systemd does not run here. Let your own scheduler run `kingbus backup create` and " +
			"`kingbus backup test`")
	}
	if os.Geteuid() != 0 {
		return errors.New("run this command as root")
	}
	if s.mysql, err = machine.OwnerOf("mysql"); err != nil {
		return fmt.Errorf("the service runs as the user mysql, so first install the server's package: %w", err)
	}
	return nil
}

func (s *schedule) run(ctx context.Context, archive config.Archive, out cli.Printer, dry bool) error {
	s.result = Scheduled{Enabled: []string{}, Warnings: []string{}}
	if err := errors.Join(s.planFiles(ctx, archive), s.planUnits(ctx)); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	r := &s.result
	r.Changed = len(s.writes)+len(r.Enabled) > 0
	for _, warning := range r.Warnings {
		fmt.Fprintln(s.p.Warnings(), "warning:", cli.Printable(warning))
	}
	if dry {
		s.p.DoubtIf(r.Changed, cli.WorkLeft)
		return out.Result(r, r.describe("would be ", true)+"nothing was changed")
	}
	if err := s.apply(ctx); err != nil {
		return err
	}
	if err := s.enable(ctx); err != nil {
		return fmt.Errorf("%w. The same command continues from here", err)
	}
	fmt.Fprint(out.Steps(), r.describe("", false))
	switch {
	case s.now:
		fmt.Fprintln(out.Steps(), "making and testing a backup; `journalctl -f -u kingbus-backup` shows the progress")
		if _, err := s.systemctl(ctx, "start", backupService); err != nil {
			// Without the journal, the error still says where to look.
			log, _ := exec.CommandContext(ctx, "journalctl", "-u", "kingbus-backup", "-n", "12", "-o", "cat").Output()
			for line := range strings.Lines(string(log)) {
				fmt.Fprintln(s.p.Stderr, "  "+cli.Printable(strings.TrimSpace(line)))
			}
			return fmt.Errorf("the files are in place, but the backup or its test has failed: %w", err)
		}
		return out.Result(r, "The service has succeeded. `kingbus backup list` shows the backup and its test.")
	case s.noEnable:
		return out.Result(r, "The files are in place. Run the command without --no-enable to start the timer.")
	case s.untried:
		return out.Result(r, "The timer is enabled, but it is unknown whether it works. Remove the cause of the "+
			"warning, and run the command again.")
	}
	return out.Result(r, "The timer is enabled. To make a backup at once, run the command with --now.\n"+
		"Next: run `kingbus check --alike` on a node.")
}

// planUnits finds the units to enable.
func (s *schedule) planUnits(ctx context.Context) error {
	has := func(unit string, properties ...string) bool {
		out, err := s.systemctl(ctx, "show", "--property=LoadState,UnitFileState,ActiveState", unit)
		return err == nil && !slices.ContainsFunc(properties, func(p string) bool {
			return !slices.Contains(strings.Fields(out), p)
		})
	}
	const loaded, enabled = "LoadState=loaded", "UnitFileState=enabled"
	hasNode := has("kingbus.service", enabled) || has("kingbus.service", "ActiveState=active")
	if s.compareIfNew { // an existing timer keeps what its operator has chosen
		s.compare = hasNode && has(compareService, loaded) && !has(backupTimer, enabled)
	}
	units := []string{backupService, backupTimer}
	if s.compare {
		units = append(units, compareService)
	}
	for _, unit := range units {
		if !has(unit, loaded) {
			return fmt.Errorf(
				"systemd has not loaded %s: install the package of kingbus, or run `systemctl unmask %[1]s`",
				unit,
			)
		}
	}
	if s.compare && !has(compareService, enabled) && !s.noEnable {
		if !hasNode {
			return errors.New("a comparison needs the node kingbus.service on this machine. Leave out --compare: it " +
				"is enough if one machine has it")
		}
		s.result.Enabled = append(s.result.Enabled, compareService)
	}
	if !has(backupTimer, enabled, "ActiveState=active") && !s.noEnable {
		s.result.Enabled = append(s.result.Enabled, backupTimer)
	}
	return nil
}

// apply writes the files, and tries them. After an error, it puts the former ones back, because a timer may use them.
func (s *schedule) apply(ctx context.Context) (err error) {
	if dir := s.root + scheduleDir; os.Mkdir(dir, 0o700) == nil { // an existing one keeps its mode
		if err := errors.Join(os.Chown(dir, -1, s.mysql.GID), os.Chmod(dir, 0o750)); err != nil {
			return errors.Join(err, os.Remove(dir))
		}
	}
	for _, f := range s.writes {
		old, unread := machine.ReadFile(f.Path)
		defer func() {
			if err != nil && errors.Is(unread, fs.ErrNotExist) {
				err = errors.Join(err, machine.Remove(f.Path))
			} else if err != nil && unread == nil {
				err = errors.Join(err, old.Write())
			}
		}()
		if err := f.Write(); err != nil {
			return err
		}
	}
	if s.noEnable {
		return nil
	}
	doubt, err := s.try(ctx)
	if err != nil {
		return fmt.Errorf("nothing was changed, because %w", err)
	}
	for line := range strings.Lines(doubt) {
		s.untried = true
		s.warn("%s", strings.TrimSpace(strings.TrimPrefix(line, "warning: ")))
		fmt.Fprint(s.p.Warnings(), line)
	}
	return nil
}

func (s *schedule) enable(ctx context.Context) error {
	// This is done even without a change, because an earlier run may have ended here.
	_, err := s.systemctl(ctx, "daemon-reload")
	if err == nil && slices.Contains(s.result.Enabled, compareService) {
		_, err = s.systemctl(ctx, "enable", compareService)
	}
	if err == nil && slices.Contains(s.result.Enabled, backupTimer) {
		_, err = s.systemctl(ctx, "enable", "--now", backupTimer)
	}
	if err != nil {
		return err
	}
	return setupnote.Schedule{NoTimer: s.noEnable}.Write(s.root)
}

// describe returns a line for each file and unit. tense precedes the changes.
func (r Scheduled) describe(tense string, texts bool) string {
	var b strings.Builder
	for _, f := range r.Files {
		state := f.State
		if state == "created" || state == "replaced" {
			state = tense + state
		}
		fmt.Fprintf(&b, "%s: %s\n", f.Path, state)
		for line := range strings.Lines(f.Text) {
			if texts {
				fmt.Fprintln(&b, "    "+cli.Printable(strings.TrimSuffix(line, "\n")))
			}
		}
	}
	for _, unit := range r.Enabled {
		fmt.Fprintf(&b, "%s: %senabled\n", unit, tense)
	}
	return b.String()
}
