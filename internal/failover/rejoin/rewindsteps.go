package rejoin

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/history"
)

// rewindStep carries out the next step of a rewind, and stores the result. After an error, the step is repeated. With
// last, it gives up instead. ctx must end with the leadership.
func (j *Rejoiner) rewindStep(ctx context.Context, s mysqlctl.Server, w roster.RewindRecord, last bool) error {
	allowed := j.stillAt(ctx, w)
	err := j.changeRewound(ctx, s, w, allowed)
	var refusal *mysqlctl.RewindRefusal
	switch refused := errors.As(err, &refusal); {
	case err == nil && w.Step == roster.RewindReverse:
		return j.fleet.Store.MoveRewind(ctx, w, roster.RewindReset, "")
	case err == nil:
		return j.finishRewind(ctx, w, roster.RewindDone)
	case !refused && !last || allowed(ctx) != nil:
		return err
	case refused && refusal.Fix != "":
		return j.fleet.Store.MoveRewind(ctx, w, w.Step, refusal.Why+" ("+refusal.Fix+")")
	}
	return j.fleet.Store.MoveRewind(ctx, w, w.Step, err.Error())
}

// stillAt returns a check that a rewind has not changed, and that the leadership has not ended.
func (j *Rejoiner) stillAt(leading context.Context, w roster.RewindRecord) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := j.fleet.Stream.CatchUp(ctx); err != nil { // a replaced leader learns that here
			return err
		}
		return cmp.Or(leading.Err(), w.Current(j.fleet.Now()))
	}
}

// changeRewound is the part of a step that changes the server.
func (j *Rejoiner) changeRewound(
	ctx context.Context, s mysqlctl.Server, w roster.RewindRecord, allowed func(context.Context) error,
) error {
	st, err := j.quiet(ctx, s, allowed) // a restart may have turned semi-sync on
	switch {
	case err != nil:
		return err
	case st.UUID != w.UUID:
		return &mysqlctl.RewindRefusal{Why: "another server answers at its address"}
	case w.Step == roster.RewindReset:
		return j.fleet.Syncs().AroundReset(ctx, s, func() error { return j.rewinder.Reset(ctx, s, w.Plan, allowed) })
	}
	file, err := j.fleet.Store.Saved(w.ID)
	if err != nil { // after a recovery from the archive
		return &mysqlctl.RewindRefusal{Why: err.Error()}
	}
	return j.rewinder.Reverse(ctx, s, w.Plan, file, allowed)
}

// finishRewind ends the bar of a server. After RewindDone, the leader makes it a replica.
func (j *Rejoiner) finishRewind(ctx context.Context, w roster.RewindRecord, result roster.RewindStep) error {
	entry := history.Rewound{
		ID:      w.ID,
		GTIDs:   w.Plan.Errant,
		Proof:   j.prove(ctx, w.Plan),
		History: j.fleet.Stream.Status().Histories.Current(),
	}
	next := w
	next.Step, next.Plan.Keep = result, gtid.Set{} // that set can be long
	return j.fleet.Store.Update(ctx, func(now *roster.Roster) (roster.Change, error) {
		servers, err := now.Servers()
		values := roster.Change{
			w.Key(): meta.Encode(next), history.RewoundKey: history.Rewinds(now.Values[history.RewoundKey]).With(entry),
		}
		for _, s := range servers {
			if w.Concerns(s) && result == roster.RewindDone {
				values[roster.FormerPrefix+s.Name] = meta.Encode(roster.Former{Had: w.Plan.Keep, Rewound: true})
			}
		}
		return values, cmp.Or(err, w.Current(now))
	})
}

const (
	// proofTime limits the wait for a proof.
	proofTime = 20 * time.Second
	// idleAfter is the time without a new transaction after which prove no longer relies on applications.
	idleAfter = 200 * time.Millisecond
	// maxMisses is how many statements at the source may fail to advance the proof. They cannot advance another domain.
	maxMisses = 10
)

// prove returns history.Rewound.Proof. It needs new transactions, so it lets an idle source log some. It gives up
// when a switch begins, which may need the rewound server.
func (j *Rejoiner) prove(ctx context.Context, plan mysqlctl.RewindPlan) gtid.Set {
	if plan.Errant.IsEmpty() { // a copy after a crash has removed nothing
		return gtid.Set{}
	}
	var watch sync.WaitGroup
	defer watch.Wait()
	ctx, cancel := context.WithTimeout(ctx, proofTime)
	defer cancel()
	watch.Go(func() {
		for notify.Pause(ctx, rejoinEvery) {
			if j.fleet.Now().Switching() {
				cancel()
			}
		}
	})
	before := j.fleet.Stream.Status().Executed
	proof, complete := history.Prove(plan.Errant, plan.Keep, before, before)
	advances := func() bool {
		was, end := proof, time.Now().Add(idleAfter)
		for !complete && proof.Equal(was) && time.Now().Before(end) && notify.Pause(ctx, 5*time.Millisecond) {
			proof, complete = history.Prove(plan.Errant, plan.Keep, before, j.fleet.Stream.Status().Executed)
		}
		return !proof.Equal(was)
	}
	advances()
	source, managed := j.fleet.Source()
	if complete || !managed {
		return proof
	}
	_ = j.fleet.Dial.On(ctx, source, func(c mysqlctl.Conn) (err error) { // an incomplete proof refuses no good replica
		for misses := 0; err == nil && !complete && misses < maxMisses; {
			if err = j.fleet.Idle(ctx); err == nil {
				err = c.UseGTID(ctx)
			}
			if !advances() {
				misses++
			}
		}
		return err
	})
	return proof
}
