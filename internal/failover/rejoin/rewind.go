package rejoin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// Any node plans a rewind, and stores it together with the errant transactions. The leader carries it out: see
// rewindsteps.go.

// Rewinder changes the data and the GTIDs of a server. A *mysqlctl.RewindRefusal is final. After any other error, the
// call may be repeated. Reverse and Reset succeed if their work is done already. They end an earlier call of any node
// before they call allowed.
type Rewinder interface {
	// Judge changes nothing. file is a binlog file with the errant transactions.
	Judge(ctx context.Context, s mysqlctl.Server, errant gtid.Set, file []byte) (mysqlctl.RewindPlan, error)
	// Reverse changes the rows back, durably, and all or none.
	Reverse(
		ctx context.Context, s mysqlctl.Server, p mysqlctl.RewindPlan, file []byte, allowed func(context.Context) error,
	) error
	// Reset leaves exactly the GTIDs to keep, durably.
	Reset(ctx context.Context, s mysqlctl.Server, p mysqlctl.RewindPlan, allowed func(context.Context) error) error
}

// draft is a rewind that is not stored yet.
type draft struct {
	roster.RewindRecord
	file  []byte
	saved json.RawMessage
	// previous is the last rewind of the server before it was read.
	previous uint64
	// former is the record by which the leader has decided, if the rewind is automatic.
	former roster.Former
}

// PlanRewind returns what a rewind would remove, or why it would be refused. It changes nothing. The result has no
// GTIDs if the server needs no rewind. It has an ID if the server has an unfinished one.
func (j *Rejoiner) PlanRewind(ctx context.Context, name string) (roster.Rewind, error) {
	s, err := j.fleet.IdleReplica(ctx, name)
	if err != nil {
		return roster.Rewind{}, err
	}
	harmless, err := j.harmless(ctx, s)
	d := draft{RewindRecord: roster.RewindRecord{Server: name}}
	if err == nil && !harmless {
		d, err = j.draftRewind(ctx, s)
	}
	if w, unfinished := j.fleet.Now().Unfinished(s); unfinished {
		return w.Shown(), nil
	}
	return d.Shown(), explainRefusal(s, err)
}

// Rewind makes a server read-only, and begins its rewind, or lets a failed one continue. The leader then makes the
// server a replica. lose has the transactions that may be removed. The result has no ID if there is nothing to remove.
func (j *Rejoiner) Rewind(ctx context.Context, name string, lose gtid.Set) (roster.Rewind, error) {
	s, err := j.fleet.IdleReplica(ctx, name)
	if err != nil {
		return roster.Rewind{}, err
	}
	d, err := j.askRewind(ctx, s, lose)
	if w, unfinished := j.fleet.Now().Unfinished(s); unfinished && err != nil {
		err = nil
		if w.Error != "" && w.Step == roster.RewindCopy {
			return roster.Rewind{}, fmt.Errorf("%s: %w", name, w.Bar(s))
		}
		if w.Error != "" {
			err = j.fleet.Store.MoveRewind(ctx, w, w.Step, "")
		}
		d.RewindRecord, d.Error = w, ""
	}
	return d.Shown(), explainRefusal(s, err)
}

// askRewind begins the rewind that an operator has asked for.
func (j *Rejoiner) askRewind(ctx context.Context, s mysqlctl.Server, lose gtid.Set) (draft, error) {
	st, err := j.quiet(ctx, s, j.mayChange(s.Name))
	if err != nil {
		return draft{}, err
	}
	if more := st.Errant(j.fleet.Stream.Status().WithImported()).Subtract(lose); !more.IsEmpty() {
		return draft{}, fmt.Errorf("%s has errant transactions that the request does not name: %s", s.Name, more.Line())
	}
	j.noteCrash(ctx, s)
	d, err := j.draftRewind(ctx, s)
	if err != nil || d.Plan.Errant.IsEmpty() {
		return d, err
	}
	if !lose.ContainsSet(d.Plan.Errant) {
		return d, fmt.Errorf("%s still gets errant transactions: stop the client that writes to it", s.Name)
	}
	err = j.beginRewind(ctx, s, &d)
	return d, err
}

// mayChange returns a check that a server is neither the source nor being rewound, and that no switch is in progress.
func (j *Rejoiner) mayChange(name string) func(context.Context) error {
	return func(ctx context.Context) error {
		s, err := j.fleet.IdleReplica(ctx, name)
		if err != nil {
			return err
		}
		return j.fleet.Now().Barred(s)
	}
}

// quiet makes a server read-only, and completes the commits that wait for semi-sync.
func (j *Rejoiner) quiet(
	ctx context.Context, s mysqlctl.Server, allowed func(context.Context) error,
) (st instance.State, err error) {
	if err := allowed(ctx); err != nil {
		return st, err
	}
	err = j.fleet.Change(ctx, j.fleet.Dial, s, func(c mysqlctl.Conn) (err error) {
		st, err = j.shutReplica(ctx, c, s, allowed)
		return err
	})
	return st, err
}

// draftRewind reads and judges the errant transactions of a server. It changes nothing.
func (j *Rejoiner) draftRewind(ctx context.Context, s mysqlctl.Server) (d draft, err error) {
	d.RewindRecord = roster.RewindRecord{Server: s.Name, UUID: s.UUID, Address: s.Address()}
	d.previous = j.fleet.Now().LastRewind(s)
	if err := j.fleet.Now().Barred(s); err != nil {
		return d, err
	}
	var errant gtid.Set
	var file roster.SavedFile
	err = j.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		st, now, err := j.compare(ctx, c)
		if err != nil {
			return err
		}
		if err := j.checkHidden(ctx, c, s, st); err != nil {
			return err
		}
		d.UUID, errant = st.UUID, st.Errant(now.WithImported())
		switch {
		case st.UUID == mysqlctl.UUIDOf(now.Source):
			return fleet.ErrSource
		case fleet.NeedsCopy(now, st.Executed), !st.LostItsOwn(now.WithImported()).IsEmpty():
			return &mysqlctl.RewindRefusal{Why: "its data differ from the source's in more than errant transactions"}
		case errant.IsEmpty():
			return nil
		}
		return j.fleet.Errants().At(c, s).CopyTransactions(ctx, errant, &file)
	})
	if err != nil || errant.IsEmpty() {
		return d, err
	}
	d.file, d.Bytes = file, len(file)
	if d.saved, err = roster.Pack(d.file); err != nil {
		return d, err
	}
	d.Plan, err = j.rewinder.Judge(ctx, s, errant, d.file)
	return d, err
}

// explainRefusal adds the ways on to a refusal.
func explainRefusal(s mysqlctl.Server, err error) error {
	var refusal *mysqlctl.RewindRefusal
	if !errors.As(err, &refusal) {
		return err
	}
	how := "`kingbus server rejoin " + input.Shell(s.Name) + " --rebuild` replaces its data with a copy"
	if s.Maria() {
		how = mysqlctl.MariaRebuild
	}
	if refusal.Fix != "" {
		how = "To allow a rewind: " + refusal.Fix + ". Otherwise, it needs a rebuild. " + how
	} else {
		how = "It needs a rebuild. " + how
	}
	return fmt.Errorf("%s cannot be rewound: %w. %s", s.Name, refusal, how)
}

// beginRewind stores a rewind. From then on, the server is barred.
func (j *Rejoiner) beginRewind(ctx context.Context, s mysqlctl.Server, d *draft) error {
	d.Step, d.Started = cmp.Or(d.Step, roster.RewindReverse), time.Now().UTC().Truncate(time.Second)
	return j.fleet.Store.Update(ctx, func(now *roster.Roster) (roster.Change, error) {
		sw, err := now.Switch()
		other, unfinished := now.Unfinished(s)
		f, awaited := now.Former(s.Name)
		awaited = awaited && slices.Equal(f.Doubts, d.former.Doubts)
		st := j.fleet.Stream.Status()
		switch {
		case err != nil:
			return nil, err
		case sw != nil && !sw.Ended():
			return nil, roster.ErrBusy
		case unfinished:
			return nil, other.Bar(s)
		case j.fleet.Host.Source() == s.Address(), !d.Plan.Errant.Intersect(st.Executed).IsEmpty(),
			!now.Manages(s.Name), d.previous != now.LastRewind(s), d.Automatic && !awaited:
			return nil, roster.ErrChanged
		}
		values, err := roster.AddRewind(now, &d.RewindRecord, d.saved, st.Histories.Current())
		if err == nil {
			values[roster.FormerPrefix+s.Name] = nil
		}
		return values, err
	})
}
