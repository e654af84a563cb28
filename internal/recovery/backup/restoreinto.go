package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/doubtmark"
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
func (a *Archive) RestoreInto(ctx context.Context, r Request, into Into) (o Outcome, err error) {
	if into.Dir, err = filepath.Abs(into.Dir); err != nil {
		return o, err
	}
	if r.Clone != nil {
		return a.restoreInPlace(ctx, r, into)
	}
	o.Dir, r.Dir = into.Dir, into.Dir
	t := &target{path: into.Dir}
	defer t.close()
	remains, err := t.check()
	u, unitErr := findUnit(ctx, into.Unit)
	if err = errors.Join(err, unitErr); err != nil {
		return o, err
	}
	c, err := a.choose(ctx, r)
	if err == nil {
		c.owner, err = scratch.FindOwner(r.RunAs, into.Dir)
	}
	if err == nil && len(remains) > 0 && !into.DryRun { // they take space
		err = t.guard(c.owner)
	}
	if err != nil {
		return o, err
	}
	future := findFuture(ctx, into, c.program, a.status())
	o.Owner, c.accept = c.owner.Name, future.accept
	if o.Plan, err = c.next(ctx); err == nil {
		err = r.refuse(o.Plan)
	}
	o.Doubts = o.Plan.Doubts
	if err != nil || into.DryRun {
		return o, err
	}
	if err := u.hold(ctx); err != nil {
		return o, err
	}
	if err := t.guard(c.owner); err != nil {
		return o, err
	}
	if err := c.fill(ctx, t, future, &o); err != nil {
		if ctx.Err() != nil {
			err = errors.New("interrupted")
		}
		return o, fmt.Errorf("%s. No server can start on %s. Another restore into it begins from scratch",
			OrAlone(err).Error(), t.path)
	}
	o.Done = true
	err = future.start(ctx, u, r.Progress, &o)
	return o, err
}

// start starts the unit on a complete directory, if there is a unit.
func (f futureServer) start(ctx context.Context, u unit, show Progress, o *Outcome) error {
	if f.Unit == "" {
		return nil
	}
	if err := f.checkStart(o.Keyring); err != nil {
		return fmt.Errorf("%s is complete, but %w", f.Dir, err)
	}
	if f.Accepts != nil && !f.Accepts(o.Doubts) {
		o.Start = u.startCommand()
		return nil
	}
	show("starting "+f.Unit, "", 0, 0)
	if err := u.start(ctx); err != nil {
		return fmt.Errorf("%s is complete, but %w", f.Dir, err)
	}
	o.Started = true
	return nil
}

// fill restores the data, and moves them into a guarded target.
func (c *choice) fill(ctx context.Context, t *target, future futureServer, o *Outcome) error {
	r, err := c.restore(ctx, o.Plan)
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
		if err := c.settleEvents(ctx, r, conn, o); err != nil {
			return err
		}
		// The doubts of the backup take the place of a mark that it has brought from its server.
		mark := doubtmark.Mark{Restored: time.Now().UTC(), Doubts: o.Doubts.Inherited()}
		if err := doubtmark.Write(ctx, conn, mark); err != nil {
			return err
		}
		if err := future.advise(ctx, r, conn, o); err != nil {
			return err
		}
		if o.XA, _, err = conn.PreparedXA(ctx); err != nil || conn.MariaDB() {
			return err
		}
		if err := noteRestored(ctx, conn, r.data, c.owner); err != nil {
			return err
		}
		_, err = conn.Exec(ctx, "SET PERSIST_ONLY "+strings.Join(future.persisted(), ", PERSIST_ONLY "))
		return err
	})
	if err != nil {
		return err
	}
	c.Progress("shutting down the scratch server", "", 0, 0)
	if err := r.Stop(ctx); err != nil {
		return err
	}
	if err := c.writeVariables(ctx, r, o); err != nil {
		o.Warnings = append(o.Warnings, "the variables of the original server are not known: "+err.Error())
	}
	if err := writeUpgradeInfo(r.data, c.owner); err != nil {
		o.Warnings = append(o.Warnings, "the version of the system tables is not known: "+err.Error())
	}
	return t.fill(r.data)
}
