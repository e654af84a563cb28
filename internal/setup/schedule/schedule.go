// Package schedule sets up the systemd timer that makes and tests a backup each night. It has the rules of
// `kingbus backup schedule`, which runs as root on each database machine.
//
// NewPlan compares the files and the units with what the operator has given, and changes nothing. A file that differs
// stays as it is, unless Options.Replace names its part. Plan.Apply writes the files, and tries them as the service
// would, before it enables the timer. After a refusal, the files are as before.
package schedule

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"

	"kingbus/internal/base/machine"
	"kingbus/internal/base/setupnote"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
)

// The files of the timer. The units, the playbook and the sites that were set up by hand all use these paths.
const (
	Dir          = "/etc/kingbus-backup"
	SettingsFile = Dir + "/backup.env"
	PasswordFile = Dir + "/backup.pw"
	keyFile      = Dir + "/archive.key"
)

// NodeEnvironment has the variables of the node on the same machine.
const NodeEnvironment = "/etc/kingbus/environment"

// The units of the package.
const (
	backupService  = "kingbus-backup.service"
	backupTimer    = "kingbus-backup.timer"
	compareService = "kingbus-compare.service"
)

// Parts are the values of Options.Replace.
var Parts = []string{"from", "password", "archive", "environment", "all"}

// Options are the flags of the command.
type Options struct {
	Archive config.Archive
	// From are the servers, or none for those that the cluster has at each backup. systemd must take each for one word.
	From []string
	// Replace names the Parts that may change.
	Replace                        []string
	PasswordFile, EnvironmentFile  string
	Compare, NoEnable, Unencrypted bool
	// CompareIfNew means that --compare was not given. A new schedule then compares if it can.
	CompareIfNew bool

	// OpenArchive checks the address and the keys of an archive. It does not connect.
	OpenArchive func(context.Context, config.Archive) (*archive.Archive, error)
	// ReadPassword reads the password from a file, or asks for it if file is "".
	ReadPassword func(file string) (password, warning string, _ error)
}

// UsageError means that the operator must change a flag, or a file that a flag names.
type UsageError struct{ error }

func (e *UsageError) Unwrap() error { return e.error }

func refuse(format string, args ...any) error { return &UsageError{fmt.Errorf(format, args...)} }

// Result is the result of `kingbus backup schedule`, as --json prints it. It has no secret.
type Result struct {
	// Changed means that a file was written, or a unit was enabled. After --dry-run, that would have happened.
	Changed  bool     `json:"changed"`
	Files    []File   `json:"files"`
	Enabled  []string `json:"enabled"`
	Warnings []string `json:"warnings"`
}

// File is a file of the backup service.
type File struct {
	Path string `json:"path"`
	// State is created, replaced or unchanged. It is kept if the file differs, and --replace does not name it.
	State string `json:"state"`
	// Text has the new lines, without secrets.
	Text string `json:"text,omitempty"`
}

// Plan has the changes for one machine.
type Plan struct {
	Result Result

	on     Machine
	opts   Options
	writes []machine.File
}

// NewPlan finds the files to write, and the units to enable. It changes nothing.
func NewPlan(ctx context.Context, on Machine, opts Options) (*Plan, error) {
	p := &Plan{Result: Result{Enabled: []string{}, Warnings: []string{}}, on: on, opts: opts}
	if err := errors.Join(p.planFiles(ctx, opts.Archive), p.planUnits(ctx)); err != nil {
		return nil, fmt.Errorf("nothing was changed: %w", err)
	}
	p.Result.Changed = len(p.writes)+len(p.Result.Enabled) > 0
	return p, nil
}

// planUnits finds the units to enable.
func (p *Plan) planUnits(ctx context.Context) error {
	has := func(unit string, properties ...string) bool {
		out, err := p.on.Systemctl(ctx, "show", "--property=LoadState,UnitFileState,ActiveState", unit)
		return err == nil && !slices.ContainsFunc(properties, func(property string) bool {
			return !slices.Contains(strings.Fields(out), property)
		})
	}
	const loaded, enabled = "LoadState=loaded", "UnitFileState=enabled"
	hasNode := has("kingbus.service", enabled) || has("kingbus.service", "ActiveState=active")
	if p.opts.CompareIfNew { // an existing timer keeps what its operator has chosen
		p.opts.Compare = hasNode && has(compareService, loaded) && !has(backupTimer, enabled)
	}
	units := []string{backupService, backupTimer}
	if p.opts.Compare {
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
	if p.opts.Compare && !has(compareService, enabled) && !p.opts.NoEnable {
		if !hasNode {
			return errors.New("a comparison needs the node kingbus.service on this machine. Leave out --compare: it " +
				"is enough if one machine has it")
		}
		p.Result.Enabled = append(p.Result.Enabled, compareService)
	}
	if !has(backupTimer, enabled, "ActiveState=active") && !p.opts.NoEnable {
		p.Result.Enabled = append(p.Result.Enabled, backupTimer)
	}
	return nil
}

// Apply writes the files, tries them, and enables the units. doubt has the warnings of the trial as lines, also with an
// error. They are added to p.Result.
func (p *Plan) Apply(ctx context.Context) (doubt string, err error) {
	if doubt, err = p.writeFiles(ctx); err != nil {
		return "", err
	}
	if err := p.enable(ctx); err != nil {
		return doubt, fmt.Errorf("%w. The same command continues from here", err)
	}
	return doubt, nil
}

// writeFiles writes the files, and tries them. After an error, it puts the former ones back, because a timer may
// use them.
func (p *Plan) writeFiles(ctx context.Context) (doubt string, err error) {
	if dir := p.on.Root + Dir; os.Mkdir(dir, 0o700) == nil { // an existing one keeps its mode
		if err := errors.Join(os.Chown(dir, -1, p.on.MySQL.GID), os.Chmod(dir, 0o750)); err != nil {
			return "", errors.Join(err, os.Remove(dir))
		}
	}
	for _, f := range p.writes {
		old, unread := machine.ReadFile(f.Path)
		defer func() {
			if err != nil && errors.Is(unread, fs.ErrNotExist) {
				err = errors.Join(err, machine.Remove(f.Path))
			} else if err != nil && unread == nil {
				err = errors.Join(err, old.Write())
			}
		}()
		if err := f.Write(); err != nil {
			return "", err
		}
	}
	if p.opts.NoEnable {
		return "", nil
	}
	if doubt, err = p.on.Try(ctx, p.on.MySQL, p.opts.Compare); err != nil {
		return "", fmt.Errorf("nothing was changed, because %w", err)
	}
	for line := range strings.Lines(doubt) {
		p.warn("%s", strings.TrimSpace(strings.TrimPrefix(line, "warning: ")))
	}
	return doubt, nil
}

func (p *Plan) enable(ctx context.Context) error {
	// This is done even without a change, because an earlier run may have ended here.
	_, err := p.on.Systemctl(ctx, "daemon-reload")
	if err == nil && slices.Contains(p.Result.Enabled, compareService) {
		_, err = p.on.Systemctl(ctx, "enable", compareService)
	}
	if err == nil && slices.Contains(p.Result.Enabled, backupTimer) {
		_, err = p.on.Systemctl(ctx, "enable", "--now", backupTimer)
	}
	if err != nil {
		return err
	}
	return setupnote.Schedule{NoTimer: p.opts.NoEnable}.Write(p.on.Root)
}

// BackUpNow runs the service, and waits for it. If that fails, it also returns the end of the service's journal.
func (p *Plan) BackUpNow(ctx context.Context) (journal string, _ error) {
	if _, err := p.on.Systemctl(ctx, "start", backupService); err != nil {
		// Without the journal, the error still says where to look.
		log, _ := exec.CommandContext(ctx, "journalctl", "-u", "kingbus-backup", "-n", "12", "-o", "cat").Output()
		return string(log), fmt.Errorf("the files are in place, but the backup or its test has failed: %w", err)
	}
	switch state, err := p.on.Systemctl(ctx, "show", "--property=ConditionResult", backupService); {
	case err != nil:
		return "", fmt.Errorf("the files are in place, but it is unknown whether the job has run: %w", err)
	case strings.Contains(state, "ConditionResult=no"):
		return "", errors.New("the files are in place, but no backup was made, because this machine is in " +
			"maintenance. Repeat the command after the reboot, or after `kingbus maintenance --end`")
	}
	return "", nil
}
