package binlogs

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/password"
	"kingbus/internal/setup/schedule"
	"kingbus/internal/storage/archive"
)

// backupSchedule is one run of `kingbus backup schedule`.
type backupSchedule struct {
	p    cli.Process
	opts schedule.Options
	now  bool
	node *cli.Client // nil if this machine has none
}

const backupScheduleHelp = `Set up the systemd timer that makes and tests a backup each night at 03:00. Run the
command as root on each database machine. The machines agree on one backup each night.

It takes the archive, its key and the password of the backup's account from the node on this
machine. It copies the key and the password into /etc/kingbus-backup, writes the settings of the
service there, lets the service write into an archive directory, and enables the timer. A new timer
also compares the rows of each replica with the source: once a week, and after each backup the
suspect tables.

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
		Example: `  kingbus backup schedule --now
  kingbus backup schedule --password-file backup.pw --replace password`,
		Args: cobra.NoArgs,
	}
	s := &backupSchedule{p: p}
	flags := cmd.Flags()
	flags.StringSliceVar(&s.opts.From, "from", nil, "`HOST[:PORT]` of all servers, with commas; default for a new "+
		"timer, or with --replace from: those that the cluster has at each backup")
	flags.StringVar(&s.opts.PasswordFile, "password-file", "", "`FILE` with the password of "+cli.BackupUser+
		", \"-\" for standard input; default: the timer's own, that of the cluster, or ask")
	fetch := flags.Bool("fetch-password", false, "only give the timer the password that the cluster has got since; "+
		"the service does that before each backup")
	flags.BoolVar(&s.opts.Compare, "compare", false, "also compare the rows of each replica with the source once "+
		"a week; default: yes for a new timer on a machine with a node, unless you give --compare=false")
	flags.BoolVar(&s.now, "now", false, "run the nightly job at once, and wait for it. It makes and tests a "+
		"backup, or only tests one that another machine has begun in the last 30 minutes")
	flags.StringSliceVar(&s.opts.Replace, "replace", nil, "change these `PARTS` if they differ: "+
		strings.Join(schedule.Parts, ", "))
	flags.StringVar(&s.opts.EnvironmentFile, "environment-file", "", "`FILE` with variables for the service, "+
		"such as a bucket's credentials; default: those for a bucket in "+schedule.NodeEnvironment)
	flags.BoolVar(&s.opts.Unencrypted, "unencrypted", false, "allow an archive without encryption")
	flags.BoolVar(&s.opts.NoEnable, "no-enable", false, "write the files, but try nothing, and enable no unit")
	dry, out, load := cli.DryRunFlag(cmd), cli.JSONFlag(cmd, p), backupArchiveFlags(cmd, p)
	cli.StrictFlag(cmd, "there are warnings, or if --dry-run finds something to change")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s.opts.CompareIfNew = !flags.Changed("compare")
		if err := s.checkFlags(); err != nil {
			return err
		}
		on, err := schedule.ThisMachine()
		if err != nil {
			return cli.WithCode(cli.ExitFailed, fmt.Errorf("nothing was changed: %w", err))
		}
		if s.opts.Archive, err = load(); err != nil {
			return err
		}
		s.node, err = cli.NodeOfArchive(cmd, p, s.opts.Archive.URL)
		if *fetch && !*dry {
			return cli.WithCode(cli.ExitFailed, s.fetchPassword(cmd.Context(), on, out, err))
		}
		return cli.WithCode(cli.ExitFailed, s.run(cmd.Context(), on, out, *dry))
	}
	return cmd
}

// fetchPassword does the work of --fetch-password. noNode is why there is no client for a node, or nil.
func (s *backupSchedule) fetchPassword(ctx context.Context, on schedule.Machine, out cli.Printer, noNode error) error {
	var stored *password.StoredBackup
	err := noNode
	if err == nil {
		stored, err = s.node.StoredBackup(ctx)
	}
	if err != nil && !errors.Is(err, cli.ErrOtherArchive) {
		return fmt.Errorf("the timer keeps its password, because the node cannot be asked: %w", err)
	}
	changed, err := on.FollowCluster(stored)
	if err != nil {
		return err
	}
	text := "the timer keeps its password"
	if changed {
		text = "the timer has got the new password of " + cli.BackupUser
	}
	return out.Result(schedule.Result{Changed: changed}, text)
}

// plainServer has no character at which systemd would split or unquote a word.
var plainServer = regexp.MustCompile(`^\w[\w.:=%\[\]-]*$|^\[[\w.:%\]-]*$`)

func (s *backupSchedule) checkFlags() error {
	for _, part := range s.opts.Replace {
		if !slices.Contains(schedule.Parts, part) {
			return cli.UsageError("--replace needs some of %s", strings.Join(schedule.Parts, ", "))
		}
	}
	from := s.opts.From
	for i := range from {
		from[i] = strings.TrimSpace(from[i])
		if _, err := cli.ParseServer(from[i], mysqlctl.Server{}); err != nil {
			return cli.UsageError("--from: %w", err)
		}
		if !plainServer.MatchString(from[i]) {
			return cli.UsageError("--from needs host names or addresses, without blanks and quotes")
		}
	}
	return nil
}

func (s *backupSchedule) run(ctx context.Context, on schedule.Machine, out cli.Printer, dry bool) error {
	s.opts.ReadPassword = func(file string) (string, string, error) {
		return cli.ReadBackupPassword(ctx, s.p, s.node, cli.BackupUser, file)
	}
	s.opts.OpenArchive = func(ctx context.Context, cfg config.Archive) (*archive.Archive, error) {
		a, _, err := s.p.OpenArchive(ctx, cfg, nil)
		return a, err
	}
	plan, err := schedule.NewPlan(ctx, on, s.opts)
	if errors.As(err, new(*schedule.UsageError)) {
		return cli.WithCode(cli.ExitUsage, err)
	} else if err != nil {
		return err
	}
	r := &plan.Result
	for _, warning := range r.Warnings {
		fmt.Fprintln(s.p.Warnings(), "warning:", cli.Printable(warning))
	}
	if dry {
		s.p.DoubtIf(r.Changed, cli.WorkLeft)
		return out.Result(r, describeSchedule(r, "would be ", true)+"nothing was changed")
	}
	doubt, err := plan.Apply(ctx)
	for line := range strings.Lines(doubt) {
		fmt.Fprint(s.p.Warnings(), line)
	}
	if err != nil {
		return err
	}
	fmt.Fprint(out.Steps(), describeSchedule(r, "", false))
	switch {
	case s.now:
		fmt.Fprintln(out.Steps(), "running the nightly job; `journalctl -f -u kingbus-backup` shows the progress")
		if journal, err := plan.BackUpNow(ctx); err != nil {
			for line := range strings.Lines(journal) {
				fmt.Fprintln(s.p.Stderr, "  "+cli.Printable(strings.TrimSpace(line)))
			}
			return err
		}
		return out.Result(r, "The job has succeeded. `kingbus backup list` shows the backup and its test. If another "+
			"machine had just made one, the job has only tested that; `kingbus backup create` always makes a new one.")
	case s.opts.NoEnable:
		return out.Result(r, "The files are in place. Run the command without --no-enable to start the timer.")
	case doubt != "":
		return out.Result(r, "The timer is enabled, but it is unknown whether it works. Remove the cause of the "+
			"warning, and run the command again.")
	}
	return out.Result(r, "The timer is enabled. To make a backup at once, run the command with --now.\n"+
		"Next: run `kingbus check --alike` on a node.")
}

// describeSchedule returns a line for each file and unit. tense precedes the changes.
func describeSchedule(r *schedule.Result, tense string, texts bool) string {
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
