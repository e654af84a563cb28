package switchover

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
)

// TestModelUnseen loses the machine of the source. Two scenes heal, and each other one has a guard as its only
// obstacle.
func TestModelUnseen(t *testing.T) {
	longModel(t)
	for _, maria := range []bool{false, true} {
		t.Run(fmt.Sprint("maria=", maria), func(t *testing.T) {
			inCalmWorld(t, maria, func(w *world, ctx context.Context) {
				w.locked(func() { w.machines[0].quiet = true })
				w.finish(ctx, roster.Switch{To: "db2", Seconds: 10})
				w.playRejoins(ctx, variable.RejoinRewind, w.unseenScenes())
			})
		})
	}
}

func (w *world) acceptUnseen(ctx context.Context) {
	_ = w.leading().runner.fleet.Store.Accept(ctx, health.Findings{health.UnseenRewind()}) // as in setRejoin
}

func (w *world) unseenScenes() []func(context.Context, *machine) {
	scenes := []func(context.Context, *machine){w.lostPower, w.unseenBypass, w.unseenEmergency, w.olderRecord,
		w.writtenAfterFence, w.uninspectedEmergency, w.noRoom}
	confirm := func(m *machine) { m.confirmAlone(new(gtid.Set)) }
	for _, c := range []struct {
		behindCut func(*machine)
		why       string
	}{
		{func(*machine) {}, ""},
		{func(m *machine) {
			confirm(m)
			m.stops = append(m.stops, len(m.files))
			powerCycle(m)
		}, "its binlog shows a normal stop"},
		{confirm, "did not all wait for semi-sync"},
		{func(m *machine) { m.variables = "rpl_semi_sync_source_timeout=9 rpl_semi_sync_master_timeout=9" },
			"did not all wait for semi-sync"},
		{func(m *machine) {
			confirm(m)
			m.readOnly = true
		}, "it has not shown before its fence"},
		{func(m *machine) { m.marked = true }, roster.InEmergency},
		{func(m *machine) { m.logged = []string{"BEGIN", "BEGIN"} }, "one session has committed several"},
	} {
		scenes = append(scenes, func(ctx context.Context, old *machine) {
			w.isolate(old)
			w.locked(func() { c.behindCut(old) })
			w.heal()
			if c.why == "" {
				w.rejoined(old)
				return
			}
			w.left(ctx, old, c.why)
			w.locked(func() { old.unaided, old.variables, old.marked = gtid.Set{}, "", false })
		})
	}
	return scenes
}

// isolate cuts the source off while a commit waits, and waits for the failover.
func (w *world) isolate(old *machine) {
	w.cutOff(old, 2)
	w.locked(func() { old.quiet, old.spared = true, false })
	w.replaced(old, "of a source that is cut off")
}

// lostPower: the rewind waits for the acceptance, and for the archive.
func (w *world) lostPower(ctx context.Context, old *machine) {
	w.lose(old, verdict.EndUnknown)
	w.locked(func() {
		w.noArchive = true
		old.start()
	})
	w.left(ctx, old, "finding accept unseen_rewind")
	w.acceptUnseen(ctx)
	w.left(ctx, old, "must first save its errant transactions")
	w.locked(func() { w.noArchive = false })
	w.rejoined(old)
	r := w.leading().runner.fleet.Now().Rewinds[0]
	r.Step = roster.RewindReverse
	begun := roster.RejoinEvents(meta.Settings{}, roster.Change{r.Key(): meta.Encode(r)})[0].What
	w.expect(strings.Contains(begun, "no node has seen it crash") && strings.Contains(begun, "errant/"), "%s", begun)
}

// unseenBypass: the acceptance waives no other doubt.
func (w *world) unseenBypass(ctx context.Context, old *machine) {
	w.bypassed(ctx, old, verdict.EndUnknown)
}

// unseenEmergency: a node that was cut off with the source reports its emergency after the failover.
func (w *world) unseenEmergency(ctx context.Context, old *machine) {
	w.lose(old, verdict.EndUnknown)
	w.expect(w.leading().runner.fleet.Store.StoreEmergency(ctx) == nil, "the emergency is not stored")
	w.locked(old.start)
	w.left(ctx, old, roster.InEmergency)
}

// uninspectedEmergency: only the mark at the server shows the emergency, and no inspection has seen it.
func (w *world) uninspectedEmergency(ctx context.Context, old *machine) {
	w.setRejoin(ctx, variable.RejoinClean)
	time.Sleep(surveyEvery + time.Second) // the leader has searched all servers for marks
	w.lose(old, verdict.EndUnknown)
	w.locked(func() {
		old.start()
		old.marked = true
	})
	w.left(ctx, old, "the setting rejoin is clean")
	w.setRejoin(ctx, variable.RejoinRewind)
	w.left(ctx, old, roster.InEmergency)
	w.locked(func() { old.marked = false })
}

// noRoom: a rewind that the cluster cannot store is tried again and again, but does not fill the archive.
func (w *world) noRoom(ctx context.Context, old *machine) {
	store := w.leading().runner.fleet.Store
	put := func(value func(any) json.RawMessage) {
		err := store.Update(ctx, func(*roster.Roster) (roster.Change, error) {
			change := roster.Change{}
			for i := range uint64(100) {
				r := roster.RewindRecord{ID: 1000 + i, Step: roster.RewindReverse}
				change[r.Key()] = value(r)
			}
			return change, nil
		})
		w.expect(err == nil, "the rewinds of other servers: %v", err)
	}
	w.lose(old, verdict.EndUnknown)
	put(meta.Encode)
	w.locked(func() {
		w.archived = gtid.Set{}
		old.start()
	})
	w.left(ctx, old, "unfinished rewinds use all space")
	w.until("the archive is empty", func() bool { return w.archived.IsEmpty() })
	put(func(any) json.RawMessage { return nil })
	w.rejoined(old)
}

// olderRecord: 0.5.0 has stored only the first doubt.
func (w *world) olderRecord(ctx context.Context, old *machine) {
	w.lose(old, verdict.EndUnknown)
	store := w.leading().runner.fleet.Store
	f, _ := store.Now().Former(old.Name)
	f.Doubts = nil
	w.expect(store.Put(ctx, roster.FormerPrefix+old.Name, meta.Encode(f)) == nil, "the record stays")
	w.locked(old.start)
	w.left(ctx, old, "no node has seen it crash")
}

// writtenAfterFence: the evidence from before the fence does not cover a later transaction.
func (w *world) writtenAfterFence(ctx context.Context, old *machine) {
	w.isolate(old)
	w.heal()
	for fenced := false; !fenced && w.good(); time.Sleep(time.Millisecond) {
		w.locked(func() {
			f, _ := w.records.Former(old.Name)
			if fenced = f.Fenced != nil || !w.records.Of(old.Name).Unfenced; fenced {
				old.executed = plus(old.executed, old.next())
			}
		})
	}
	w.left(ctx, old, "after its fence")
}
