package rejoin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
)

// A server with transactions that kingbus never received cannot become a replica. MySQL's CLONE
// plugin then replaces all data of the server with a copy of another one. The plugin continues
// without the connection that started it, and refuses a second copy at the same time. So kingbus
// needs no state for this. Each request starts the copy, or finds that it is running or complete.

// Rebuild is the progress of a rebuild.
type Rebuild struct {
	// From is the server whose data is copied.
	From string `json:"from,omitempty"`
	// Started reports that this request has started the copy. If an earlier request had also
	// started one, that copy has failed.
	Started bool `json:"started,omitempty"`
	// Done reports that the server is a replica of kingbus.
	Done bool `json:"done,omitempty"`
	// Down reports that the copy is complete, but that no supervisor has started the server again.
	Down bool `json:"down,omitempty"`
	// Warnings are why the server may lack rows after the copy.
	Warnings []string `json:"warnings,omitempty"`
	// Doubts has the same warnings with their codes.
	Doubts []RebuildDoubt `json:"doubts,omitempty"`
	// Databases are up to 100 of the databases that the copy erases. Only a dry run returns them.
	Databases []string `json:"databases,omitempty"`
	// Errant are the errant transactions that the copy erases. Only a dry run returns them.
	Errant gtid.Set `json:"errant,omitzero"`
	// Baseline is for the requests of a forced copy. Only a dry run returns it.
	Baseline *Baseline `json:"baseline,omitempty"`
}

// RebuildDoubt is a warning of a rebuild.
type RebuildDoubt struct {
	// Code is that of the finding, and Accepted means that an operator has accepted it.
	Code     string `json:"code"`
	Text     string `json:"text"`
	Accepted bool   `json:"accepted,omitempty"`
}

// cloneTime limits how long a request waits for the end of a copy. It begins with CLONE, and not with its preparation.
const cloneTime = 5 * time.Second

// erCloneRunning is an error of CLONE (mysqld_error.h).
const erCloneRunning = 3634

// Rebuild replaces the data of a managed server with a copy of another one, and makes the server a
// replica of kingbus. Repeat the call until the rebuild is done. lose has the transactions that may
// get lost: those that kingbus never received. If the server has others, too, Rebuild changes
// nothing.
func (j *Rejoiner) Rebuild(ctx context.Context, name string, lose gtid.Set) (Rebuild, error) {
	return j.rebuild(ctx, name, copyTerms{lose: &lose})
}

func (j *Rejoiner) rebuild(ctx context.Context, name string, terms copyTerms) (Rebuild, error) {
	p, err := j.planCopy(ctx, name, terms)
	if err != nil {
		return Rebuild{}, err
	}
	if p.Done {
		return p.Rebuild, j.Attach(ctx, name)
	}
	if err := j.fleet.Store.TakeOver(ctx, p.to); err != nil {
		return Rebuild{}, err
	}
	return j.startCopy(ctx, p, j.mayCopy(name))
}

// mayCopy returns a check that a server is not the source, and that no switch is in progress.
func (j *Rejoiner) mayCopy(name string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := j.fleet.IdleReplica(ctx, name)
		return err
	}
}

// startCopy starts the copy of a plan, or finds that it is running. The server can rejoin with its old data if the
// copy fails, so its doubts stay until fleet.Rebuilds.NoteData has seen the copy.
func (j *Rejoiner) startCopy(ctx context.Context, p copyPlan, allowed func(context.Context) error) (Rebuild, error) {
	if err := j.rememberDelay(ctx, p); err != nil {
		return Rebuild{}, err
	}
	if err := j.fleet.Rebuilds().NoteCopy(ctx, p.to, p.donor, p.copied); err != nil {
		return Rebuild{}, err
	}
	if p.unverified != "" {
		if err := j.fleet.Store.NoteUnverified(ctx, p.to, p.unverified); err != nil {
			return Rebuild{}, err
		}
	}
	r, s, donor := p.Rebuild, p.to, p.donor
	limit, cancel := context.WithCancel(ctx)
	defer cancel()
	var cloning *time.Timer
	verified := func(ctx context.Context) error { // CloneFrom calls it last when replication has stopped
		if err := j.fleet.Dial.Verify(ctx, donor); err != nil {
			return err
		}
		return allowed(ctx)
	}
	err := j.fleet.Dial.On(limit, s, func(c mysqlctl.Conn) error {
		return c.CloneFrom(limit, donor, verified, func() { cloning = time.AfterFunc(cloneTime, cancel) })
	})
	r.Started = cloning != nil && !cloning.Stop()
	switch {
	case wire.IsCode(err, wire.ErRestartRefused):
		r.Down = true
	case wire.IsCode(err, wire.ErOptionPreventsStatement): // the leader has just fenced the old source, see fenceFormer
	case wire.Alive(err) && !wire.IsCode(err, erCloneRunning),
		errors.Is(err, wire.ErrUntrusted),
		errors.Is(err, roster.ErrBusy),
		errors.Is(err, fleet.ErrSource),
		errors.Is(err, mysqlctl.ErrSpared):
		return Rebuild{}, err
	}
	return r, nil // the preparation or the copy continues, or the server restarts
}

// PlanRebuild returns the donor and the warnings of a rebuild, or why it would be refused. It changes nothing.
func (j *Rejoiner) PlanRebuild(ctx context.Context, name string) (Rebuild, error) {
	p, err := j.planCopy(ctx, name, copyTerms{})
	p.Done = false // the server needs no copy, but may not be a replica yet
	return p.Rebuild, err
}

// copyPlan is what a rebuild does next.
type copyPlan struct {
	Rebuild
	to, donor mysqlctl.Server
	copying   bool
	// state is that of the server which gets the copy.
	state         instance.State
	donorFindings health.Findings
	copied        gtid.Set // the transactions of the donor
	// unverified is why the copy may be incomplete, or "".
	unverified string
}

// copyTerms are the terms of a rebuild.
type copyTerms struct {
	// lose has the transactions that may get lost. It may be nil if the server is not changed.
	lose *gtid.Set
	// own is the ID of the rewind for which the leader asks, or 0.
	own uint64
	// force demands a copy for a server that can replicate.
	force bool
	// beforeFence means that the request has neither made the server read-only nor tried to rejoin it yet.
	beforeFence bool
}

// planCopy finds all obstacles of a rebuild.
func (j *Rejoiner) planCopy(ctx context.Context, name string, terms copyTerms) (p copyPlan, err error) {
	if err := j.fleet.Stream.CatchUp(ctx); err != nil {
		return p, err
	}
	servers, err := j.fleet.Store.Servers()
	if err == nil {
		p.to, err = j.fleet.Replica(name)
	}
	if err != nil {
		return p, err
	}
	rewind, barred := j.fleet.Now().Unfinished(p.to)
	if barred && rewind.Error == "" && rewind.ID != terms.own {
		return p, fmt.Errorf("%s: %w", name, rewind.Bar(p.to))
	}
	r, done := j.fleet.Asking(fleet.CheckTime)
	defer done()
	partial := false
	err = r.On(ctx, p.to, func(c mysqlctl.Conn) (err error) {
		if p.copying, err = c.Copying(ctx); err == nil {
			partial, err = fleet.StillPartial(ctx, c, j.fleet.Now().Partial(p.to.UUID))
		}
		return err
	})
	if err != nil {
		return p, err
	}
	const parts = instance.Settings | instance.GTIDs | instance.Privileges | instance.BinlogFilter | instance.Detached
	to := r.Look(ctx, p.to, parts)
	if err := to.Err(); err != nil {
		return p, err
	}
	// The server may have transactions from a node that is ahead of this one.
	if err := j.fleet.Stream.CatchUp(ctx); err != nil {
		return p, err
	}
	now := j.fleet.Stream.Status()
	if err := mayRebuild(to.Read(), now, terms); err != nil {
		return p, fmt.Errorf("%s: %w", name, err)
	}
	clean := to.Read().Errant(now.WithImported()).IsEmpty()
	if !clean && terms.beforeFence && !terms.force {
		if clean, err = j.harmless(ctx, p.to); err != nil {
			return p, err
		}
	}
	p.Done = !terms.force && !p.copying && clean &&
		!cannotResume(now, to.Read()) && to.Observed().Crash == "" && !partial &&
		!to.Observed().Relaxed.Own() && (!barred || replacedBy(rewind, to.Read(), now))
	if p.Done {
		return p, nil
	}
	if err := health.OfRecipient(to.Read()).Refusal(); err != nil && !p.copying {
		return p, fmt.Errorf("%s: %w", name, err)
	}
	donor, err := r.Donor(ctx, to, servers)
	p.donor, p.From, p.copied = donor.Login(), donor.Name, donor.Read().Executed
	p.state, p.donorFindings = to.Read(), donor.Findings
	p.warn(donor, j.fleet.Alone(&to).Open())
	if j.fleet.Rebuilds().Inherits(donor) {
		p.unverified = ""
	}
	return p, err
}

// cannotResume reports whether the nodes refuse a server as a replica until it has a copy. They also refuse a MySQL
// that has lost transactions of its own, because it would skip them.
func cannotResume(now stream.Status, st instance.State) bool {
	own := func(sid gtid.SID) bool { return !st.MariaDB() && sid.UUID.String() == st.UUID }
	return fleet.NeedsCopy(now, st.Executed) || slices.ContainsFunc(st.Lacks(now.Executed).SIDs(), own)
}

// warn adds the doubts about the donor, and what the findings of the server mean for a copy.
func (p *copyPlan) warn(donor fleet.Listed, own health.Findings) {
	add := func(f health.Finding, text string) {
		p.Warnings, p.Doubts = append(p.Warnings, text), append(p.Doubts, RebuildDoubt{f.ID, text, f.Accepted})
	}
	var doubts []string
	for _, f := range donor.Findings.With(health.Doubt) {
		add(f, donor.Name+": "+f.Line())
		doubts = append(doubts, f.Text)
		p.unverified = roster.Clip("its donor was " + donor.Name + ", and " + strings.Join(doubts, "; "))
	}
	for _, f := range own {
		if f.ID == health.BinlogFilter {
			add(f, p.to.Name+": "+f.Text+". The copy replaces such databases, too: dump them first")
		}
	}
}

// mayRebuild returns an error unless only the transactions in terms.lose would be lost.
func mayRebuild(st instance.State, now stream.Status, terms copyTerms) error {
	var more gtid.Set
	if terms.lose != nil {
		more = st.Executed.Subtract(now.WithImported()).Subtract(*terms.lose)
	}
	switch {
	case strings.EqualFold(st.UUID, mysqlctl.UUIDOf(now.Source)):
		return fleet.ErrSource
	case !st.ReadOnly && !terms.beforeFence:
		return errors.New("it still accepts writes, which would be lost; `kingbus server rejoin` makes it read-only")
	case !more.IsEmpty():
		return fmt.Errorf("%w, and that were not saved: %s", ErrSurplus, more.Line())
	case st.MariaDB() && terms.force:
		return errors.New("MariaDB has no CLONE plugin. " + mysqlctl.MariaRebuild +
			". A backup of this server can have its wrong rows, so first make a backup of another one")
	case st.MariaDB():
		return errors.New("MariaDB has no CLONE plugin. " + mysqlctl.MariaRebuild)
	}
	return nil
}

// replacedBy reports whether a server has got a copy from after the rewind began. No step of a rewind gives it newer
// transactions. Without newer ones in kingbus, the last step alone leaves exactly the kept ones.
func replacedBy(w roster.RewindRecord, st instance.State, now stream.Status) bool {
	stored := now.WithImported()
	newer := stored.Subtract(w.Plan.Keep)
	lacks := st.Lacks(stored)
	return st.Errant(stored).IsEmpty() && !fleet.NeedsCopy(now, st.Executed) &&
		(lacks.IsEmpty() || lacks.Intersect(w.Plan.Keep).IsEmpty() && !lacks.ContainsSet(newer))
}

// liftBar ends a failed rewind if its server has been rebuilt.
func (j *Rejoiner) liftBar(ctx context.Context, s mysqlctl.Server) error {
	w, unfinished := j.fleet.Now().Unfinished(s)
	if !unfinished || w.Error == "" {
		return nil
	}
	return j.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		if copying, err := c.Copying(ctx); err != nil || copying {
			return err
		}
		st, now, err := j.compare(ctx, c)
		if err != nil || !replacedBy(w, st, now) {
			return err
		}
		return j.finishRewind(ctx, w, roster.RewindRebuilt)
	})
}

// rememberDelay stores the delay of a server before a copy replaces its channel.
func (j *Rejoiner) rememberDelay(ctx context.Context, p copyPlan) error {
	if p.copying {
		return nil
	}
	st, err := j.fleet.Dial.Probe(ctx, p.to)
	if err != nil || st.Channel.Delay() == 0 { // an earlier copy may have removed it
		return err
	}
	return j.putDelay(ctx, p.to.Name, st.Channel.Delay())
}

// putDelay stores the delay that a server gets with its next channel. 0 removes it.
func (j *Rejoiner) putDelay(ctx context.Context, name string, delay time.Duration) error {
	var value json.RawMessage
	if delay > 0 {
		value = meta.Encode(delay)
	} else if j.fleet.Now().Of(name).Delay == 0 {
		return nil
	}
	return j.fleet.Store.Put(ctx, roster.DelayPrefix+name, value)
}
