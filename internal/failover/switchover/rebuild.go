package switchover

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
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
}

// ErrNoDonor is returned if each other server has an obstacle to a copy.
var ErrNoDonor = errors.New("no managed server can be copied")

// cloneTime limits how long a request waits for the end of a copy.
const cloneTime = 5 * time.Second

// erCloneRunning is an error of CLONE (mysqld_error.h).
const erCloneRunning = 3634

// Rebuild replaces the data of a managed server with a copy of another one, and makes the server a
// replica of kingbus. Repeat the call until the rebuild is done. lose has the transactions that may
// get lost: those that kingbus never received. If the server has others, too, Rebuild changes
// nothing.
func (j *Rejoiner) Rebuild(ctx context.Context, name string, lose gtid.Set) (Rebuild, error) {
	p, err := j.planCopy(ctx, name, &lose)
	if err != nil {
		return Rebuild{}, err
	}
	if p.Done {
		return p.Rebuild, j.Attach(ctx, name)
	}
	if err := j.fleet.Store.takeOver(ctx, p.to); err != nil {
		return Rebuild{}, err
	}
	if p.unverified != nil || !p.copying { // a copy that runs may have another donor
		if err := j.fleet.Store.Put(ctx, unverifiedPrefix+name, p.unverified); err != nil {
			return Rebuild{}, err
		}
	}
	if err := j.rememberDelay(ctx, p); err != nil {
		return Rebuild{}, err
	}
	if err := j.noteCopy(ctx, p); err != nil {
		return Rebuild{}, err
	}
	r, s, donor := p.Rebuild, p.to, p.donor
	limit, cancel := context.WithTimeout(ctx, cloneTime)
	defer cancel()
	allowed := func(ctx context.Context) error {
		_, err := j.fleet.idleReplica(ctx, name)
		return err
	}
	err = j.fleet.Dial.On(limit, s, func(c mysqlctl.Conn) error { return c.CloneFrom(limit, donor, allowed) })
	switch {
	case wire.IsCode(err, wire.ErRestartRefused):
		r.Down = true
	case wire.IsCode(err, wire.ErOptionPreventsStatement): // the leader has just fenced the old source, see fenceFormer
	case wire.Alive(err) && !wire.IsCode(err, erCloneRunning), errors.Is(err, ErrBusy), errors.Is(err, errSource),
		errors.Is(err, mysqlctl.ErrSpared):
		return Rebuild{}, err
	}
	r.Started = limit.Err() != nil
	return r, nil // the copy continues, or the server restarts
}

// PlanRebuild returns the donor and the warnings of a rebuild, or why it would be refused. It changes nothing.
func (j *Rejoiner) PlanRebuild(ctx context.Context, name string) (Rebuild, error) {
	p, err := j.planCopy(ctx, name, nil)
	p.Done = false // the server needs no copy, but may not be a replica yet
	return p.Rebuild, err
}

// copyPlan is what a rebuild does next.
type copyPlan struct {
	Rebuild
	to, donor mysqlctl.Server
	copying   bool
	copied    gtid.Set // the transactions of the donor
	// unverified is the value for unverifiedPrefix, or nil.
	unverified json.RawMessage
}

// planCopy finds all obstacles of a rebuild. lose may be nil if the server is not changed.
func (j *Rejoiner) planCopy(ctx context.Context, name string, lose *gtid.Set) (p copyPlan, err error) {
	if err := j.fleet.Stream.CatchUp(ctx); err != nil {
		return p, err
	}
	servers, err := j.fleet.Store.Servers()
	if err == nil {
		p.to, err = j.fleet.replica(name)
	}
	if err != nil {
		return p, err
	}
	rewind, barred := j.fleet.Now().Unfinished(p.to)
	if barred && rewind.Error == "" {
		return p, fmt.Errorf("%s: %w", name, rewind.bar(p.to))
	}
	r, done := j.fleet.asking(checkTime)
	defer done()
	err = r.On(ctx, p.to, func(c mysqlctl.Conn) (err error) {
		p.copying, err = c.Copying(ctx)
		return err
	})
	if err != nil {
		return p, err
	}
	const parts = instance.Settings | instance.GTIDs | instance.Privileges | instance.BinlogFilter | instance.Detached
	to := r.look(ctx, p.to, parts)
	// The server may have transactions from a node that is ahead of this one.
	if err := cmp.Or(to.err, j.fleet.Stream.CatchUp(ctx)); err != nil {
		return p, err
	}
	now := j.fleet.Stream.Status()
	if err := mayRebuild(to.state, now, lose); err != nil {
		return p, fmt.Errorf("%s: %w", name, err)
	}
	p.Done = !p.copying && to.state.Errant(now.WithImported()).IsEmpty() && !needsCopy(now, to.state.Executed) &&
		to.seen.Crash == "" && (!barred || rewind.replacedBy(to.state, now))
	if p.Done {
		return p, nil
	}
	if err := health.OfRecipient(to.state).Refusal(); err != nil && !p.copying {
		return p, fmt.Errorf("%s: %w", name, err)
	}
	donor, err := r.donor(ctx, to, servers)
	p.donor, p.From, p.copied = donor.login, donor.Name, donor.state.Executed
	var doubts []string
	for _, f := range donor.Findings.With(health.Doubt) {
		doubts, p.Warnings = append(doubts, f.Text), append(p.Warnings, donor.Name+": "+f.Line())
		p.unverified = meta.Encode(clip("its donor was " + donor.Name + ", and " + strings.Join(doubts, "; ")))
	}
	for _, f := range health.Judge(j.fleet.caseOf(&to)).Open() {
		if f.ID == health.BinlogFilter {
			p.Warnings = append(p.Warnings, name+": "+f.Text+". The copy replaces such databases, too: dump them first")
		}
	}
	return p, err
}

// mayRebuild returns an error unless only the transactions in lose would be lost.
func mayRebuild(st instance.State, now stream.Status, lose *gtid.Set) error {
	var more gtid.Set
	if lose != nil {
		more = st.Executed.Subtract(now.WithImported()).Subtract(*lose)
	}
	switch {
	case strings.EqualFold(st.UUID, mysqlctl.UUIDOf(now.Source)):
		return errSource
	case !st.ReadOnly:
		return errors.New("it still accepts writes, which would be lost; `kingbus server rejoin` makes it read-only")
	case !more.IsEmpty():
		return fmt.Errorf("%w, and that were not saved: %s", ErrSurplus, more.Line())
	case st.MariaDB():
		return errors.New("MariaDB has no CLONE plugin. " + mysqlctl.MariaRebuild)
	}
	return nil
}

// donor returns the server whose data is copied. Among those with the fewest doubts, it prefers a replica,
// to avoid load on the source.
func (r reader) donor(ctx context.Context, to Listed, servers []mysqlctl.Server) (Listed, error) {
	var fit []Listed
	var obstacles []error
	uncloned := false
	for _, s := range servers {
		if s.Name == to.Name {
			continue
		}
		l := r.look(ctx, s, health.Parts|instance.Tables)
		if l.err != nil {
			obstacles = append(obstacles, l.err)
		} else if err := r.judgeDonor(ctx, &l, to); err != nil {
			obstacles = append(obstacles, fmt.Errorf("%s: %w", l.Name, err))
		} else {
			fit = append(fit, l)
		}
		uncloned = uncloned || l.Findings.With(health.BlocksCopy).Contains("not_innodb")
	}
	if uncloned { // a server that hides its tables most likely has the same ones
		fit = slices.DeleteFunc(fit, func(l Listed) bool { return !l.state.Knows(instance.Tables) })
	}
	if _, managed := r.fleet.LastSource(); !managed {
		obstacles = append(obstacles, errors.New("the source is not a managed server: `kingbus server add` adds it"))
	}
	if len(fit) == 0 { // the obstacles are those of other servers, so they must not decide the code of the answer
		return Listed{}, fmt.Errorf("%w: %s", ErrNoDonor, fmt.Sprint(errors.Join(obstacles...)))
	}
	rank := func(l Listed) int {
		doubts := 2 * len(l.Findings.With(health.Doubt|health.Avoid))
		if l.Source {
			doubts++
		}
		return doubts
	}
	return slices.MinFunc(fit, func(a, b Listed) int { return rank(a) - rank(b) }), nil
}

// judgeDonor adds the findings of a server, and returns why it cannot be copied to another one.
func (r reader) judgeDonor(ctx context.Context, l *Listed, to Listed) error {
	if err := r.fleet.Stream.CatchUp(ctx); err != nil {
		return err
	}
	c, now := r.fleet.caseOf(l), r.fleet.Stream.Status()
	c.Recipient = &to.state
	if !l.Source {
		source, _ := r.fleet.LastSource()
		c.Source, c.Surplus = new(r.fleet.lostOrigin(source).state), l.state.Errant(now.WithImported())
	}
	if !c.Surplus.IsEmpty() { // even harmless ones: a copy has no binlog in which kingbus could read them
		c.Harm = errors.New("a copy would have them, too")
	}
	l.Findings = health.Judge(c)
	switch refused := l.Findings.With(health.BlocksCopy).Refusal(); {
	case refused != nil:
		return refused
	case needsCopy(now, l.state.Executed) && l.Source:
		return errors.New("the nodes would refuse a copy of it, because it lacks imported transactions, or has " +
			"reused GTIDs and none of its own yet: commit a transaction on it first")
	case needsCopy(now, l.state.Executed):
		return ErrNeedsCopy
	case l.User != to.User || l.login.Password != to.login.Password:
		return errors.New("its managing account has another name or password, so kingbus could not log in " +
			"after the copy; `kingbus server rotate-password` gives all servers the same password")
	}
	return nil
}
