package restorer

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/doubtmark"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/datacopy"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore"
)

// Into describes the data directory that a restore leaves.
type Into struct {
	Dir string
	// Replica means that the server will follow the cluster.
	Replica bool
	// Unit is the systemd unit that is started at the end, or "".
	Unit string
	// DryRun ends the restore after its plan.
	DryRun bool
	// Accepts reports whether Unit may start although the result has these doubts. It may be nil.
	Accepts func(restore.Doubts) bool
}

// Outcome is the result of a restore into a directory.
type Outcome struct {
	Dir   string `json:"directory"`
	Owner string `json:"owner"`
	// Done means that the directory is complete.
	Done    bool `json:"done"`
	Started bool `json:"started"`
	Plan    Plan `json:"plan"`
	// Start is the command that starts the unit, if doubts have kept the restore from that.
	Start string `json:"start_command,omitempty"`
	// Events are the scheduled events that the restore has disabled. They ran at the source, except that this is
	// not known for those that are also in UnknownEvents.
	Events        []string `json:"disabled_events,omitempty"`
	UnknownEvents []string `json:"unknown_events,omitempty"`
	// Keyring is the file in Dir with the keys of its encrypted data, or "".
	Keyring string `json:"keyring,omitempty"`
	// Options is an option file in Dir with the settings of the original server, or "". No server reads it there.
	Options string `json:"options_file,omitempty"`
	// OldFiles is a pattern for the logs and the settings of a clone, which the restore has renamed.
	OldFiles string `json:"old_files,omitempty"`
	// XA are the prepared XA transactions.
	XA []string `json:"prepared_xa,omitempty"`
	// Warnings are those that the plan could not know.
	Warnings []string `json:"warnings,omitempty"`
	// Doubts has all reasons why the result may not be exact, also those of the plan.
	Doubts restore.Doubts `json:"doubts,omitempty"`

	// lacking are the libraries of plugins that the server will not load without further options.
	lacking []string
}

// RestoreInto leaves a data directory with the data of a moment. It does not use Request.Dir. A Request.Clone
// must name the same directory.
func RestoreInto(ctx context.Context, a *archived.Archive, r Request, into Into) (o Outcome, err error) {
	if into.Dir, err = filepath.Abs(into.Dir); err != nil {
		return o, err
	}
	r.replica = into.Replica
	if r.Clone != nil {
		return restoreInPlace(ctx, a, r, into)
	}
	o.Dir, r.Dir = into.Dir, into.Dir
	t := &target{path: into.Dir}
	defer t.close()
	remains, err := t.check()
	u, unitErr := findUnit(ctx, into.Unit)
	if err = errors.Join(err, unitErr); err != nil {
		return o, err
	}
	j, err := choose(ctx, a, r)
	if err == nil {
		j.owner, err = scratch.FindOwner(r.RunAs, into.Dir)
	}
	if err == nil && len(remains) > 0 && !into.DryRun { // they take space
		err = t.guard(j.owner)
	}
	if err != nil {
		return o, err
	}
	server := findTargetServer(ctx, into, j.program, a.Status())
	o.Owner, j.accept = j.owner.Name, server.accept
	if o.Plan, err = j.next(ctx); err == nil {
		err = r.refuse(o.Plan)
	}
	o.Doubts = o.Plan.Doubts
	if err != nil || into.DryRun {
		return o, err
	}
	if err := u.hold(ctx); err != nil {
		return o, err
	}
	if err := t.guard(j.owner); err != nil {
		return o, err
	}
	if err := j.fill(ctx, t, server, &o); err != nil {
		if ctx.Err() != nil {
			err = errors.New("interrupted")
		}
		return o, fmt.Errorf("%s. No server can start on %s. Another restore into it begins from scratch",
			OrAlone(err).Error(), t.path)
	}
	o.Done = true
	err = server.start(ctx, u, r.Progress, &o)
	return o, err
}

// start starts the unit on a complete directory, if there is a unit.
func (s targetServer) start(ctx context.Context, u unit, show scratch.Progress, o *Outcome) error {
	if s.Unit == "" {
		return nil
	}
	if err := s.checkStart(o.Keyring); err != nil {
		return fmt.Errorf("%s is complete, but %w", s.Dir, err)
	}
	if s.Accepts != nil && !s.Accepts(o.Doubts) {
		o.Start = u.startCommand()
		return nil
	}
	show("starting "+s.Unit, "", 0, 0)
	if err := u.start(ctx); err != nil {
		return fmt.Errorf("%s is complete, but %w", s.Dir, err)
	}
	o.Started = true
	return nil
}

// fill restores the data, and moves them into a guarded target.
func (j *restoreJob) fill(ctx context.Context, t *target, server targetServer, o *Outcome) error {
	r, err := j.restore(ctx, o.Plan)
	if err != nil {
		return err
	}
	defer func() {
		if err := r.Close(); err != nil {
			o.Warnings = append(o.Warnings, err.Error())
		}
	}()
	o.Plan, o.Warnings, o.Doubts = r.Plan, r.Warnings, slices.Concat(r.Plan.Doubts, r.Doubts)
	err = r.On(ctx, func(conn mysqlctl.Conn) (err error) {
		if err := j.settleEvents(ctx, r, conn, o); err != nil {
			return err
		}
		// The doubts of the backup take the place of a mark that it has brought from its server.
		if err := doubtmark.Write(ctx, conn, o.Plan.mark(o.Doubts)); err != nil {
			return err
		}
		if err := server.advise(ctx, r, conn, o); err != nil {
			return err
		}
		if o.XA, _, err = conn.PreparedXA(ctx); err != nil {
			return err
		}
		if err := datacopy.NoteRestored(ctx, conn, r.data, j.owner); err != nil || conn.MariaDB() {
			return err
		}
		_, err = conn.Exec(ctx, "SET PERSIST_ONLY "+strings.Join(server.persisted(), ", PERSIST_ONLY "))
		return err
	})
	if err != nil {
		return err
	}
	j.Progress("shutting down the scratch server", "", 0, 0)
	if err := r.Stop(ctx); err != nil {
		return err
	}
	if err := j.writeVariables(ctx, r, o); err != nil {
		o.Warnings = append(o.Warnings, "the variables of the original server are not known: "+err.Error())
	}
	if err := writeUpgradeInfo(r.data, j.owner); err != nil {
		o.Warnings = append(o.Warnings, "the version of the system tables is not known: "+err.Error())
	}
	return t.fill(r.data)
}
