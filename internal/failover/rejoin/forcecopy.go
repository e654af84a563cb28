package rejoin

import (
	"context"
	"errors"
	"fmt"
	"io"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
)

// Baseline is the state before a forced copy. The copy is complete when the server has restarted, and has the
// donor's transactions without their binlog.
type Baseline struct {
	// Started is when the server has started, in Unix seconds of its clock.
	Started int64 `json:"started"`
	// Donor are the transactions of the donor.
	Donor gtid.Set `json:"donor"`
	// Files is the number of the server's binlog files if an earlier copy already has these transactions.
	Files int `json:"files,omitempty"`
	// Doubt is that about an earlier copy, if the new copy ends it.
	Doubt string `json:"doubt,omitempty"`
}

// copied reports whether the server has got a copy since. The managing account may not read clone_status.
func (b Baseline) copied(ctx context.Context, c mysqlctl.Conn) (bool, error) {
	if started, err := c.StartTime(ctx); err != nil || started == b.Started || c.MariaDB() {
		return false, err
	}
	return c.HasNewCopy(ctx, b.Donor, b.Files)
}

// ForceCopy is Rebuild for a server that may be able to replicate. since is from a dry run.
func (j *Rejoiner) ForceCopy(ctx context.Context, name string, lose gtid.Set, since Baseline) (Rebuild, error) {
	s, err := j.controlled(ctx, name)
	if err != nil {
		return Rebuild{}, err
	}
	var copied, copying bool
	err = j.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) (err error) {
		if copying, err = c.Copying(ctx); err == nil && !copying {
			copied, err = since.copied(ctx, c)
		}
		return err
	})
	if err == nil && copied {
		err = j.endDoubts(ctx, s, since)
	}
	if err != nil {
		return Rebuild{}, err
	}
	if !copied && !copying { // each refusal comes before the fence
		if _, err := j.planCopy(ctx, name, copyTerms{lose: &lose, force: true, beforeFence: true}); err != nil {
			return Rebuild{}, err
		}
		if _, err := j.quiet(ctx, s, j.mayCopy(name)); err != nil {
			return Rebuild{}, err
		}
	}
	return j.rebuild(ctx, name, copyTerms{lose: &lose, force: !copied})
}

// endDoubts removes the doubts about the data that a forced copy has replaced.
func (j *Rejoiner) endDoubts(ctx context.Context, s mysqlctl.Server, since Baseline) error {
	name := s.Name
	return j.fleet.Store.Update(ctx, func(now *roster.Roster) (roster.Change, error) {
		change := roster.Change{roster.CrashedPrefix + name: nil}
		if now.Of(name).Unverified == since.Doubt {
			change[roster.UnverifiedPrefix+name] = nil
		}
		return change, nil
	})
}

// DryRebuild runs the checks of `server rejoin --rebuild`, and changes nothing. The result has no donor if the server
// would get no copy.
func (j *Rejoiner) DryRebuild(ctx context.Context, name string, force bool) (Rebuild, error) {
	s, err := j.controlled(ctx, name)
	if err != nil {
		return Rebuild{}, err
	}
	p, err := j.planCopy(ctx, name, copyTerms{force: force, beforeFence: true})
	if err != nil || p.Done {
		return Rebuild{}, err
	}
	now := j.fleet.Stream.Status()
	p.Baseline = &Baseline{Donor: p.copied}
	if p.unverified == "" {
		p.Baseline.Doubt = j.fleet.Now().Of(name).Unverified
	}
	p.Errant = p.state.Errant(now.WithImported())
	err = j.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) (err error) {
		if p.Baseline.Started, err = c.StartTime(ctx); err != nil {
			return err
		}
		if p.Baseline.Files, err = c.FilesSinceCopy(ctx, p.copied); err != nil {
			return err
		}
		if force && p.Baseline.Files == 1 { // both CLONE and a restart would leave two files
			return errors.New("its binlog could not show whether the copy has worked: " +
				"run FLUSH LOCAL BINARY LOGS on it, and repeat the command")
		}
		if p.Databases, err = c.Databases(ctx); err != nil || p.Errant.IsEmpty() {
			return err
		}
		savable, err := Savable(ctx, c, p.Errant, now.Histories)
		if err == nil {
			savable, err = j.readable(ctx, c, p.state.UUID, savable)
		}
		if err == nil {
			err = j.fleet.Errants().At(c, s).CopyTransactions(ctx, savable, io.Discard)
		}
		if err != nil && !errors.Is(err, mysqlctl.ErrTorn) {
			return fmt.Errorf("its errant transactions cannot be saved: %w", err)
		}
		return nil
	})
	return p.Rebuild, err
}

// controlled returns a server that kingbus may make read-only now.
func (j *Rejoiner) controlled(ctx context.Context, name string) (mysqlctl.Server, error) {
	s, err := j.fleet.IdleReplica(ctx, name)
	if err != nil {
		return s, err
	}
	return s, j.checkGuarded(ctx, s)
}
