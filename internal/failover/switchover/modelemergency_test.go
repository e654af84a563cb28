package switchover

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"strings"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/routing"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
)

// runEmergency executes the statements of an emergency, and reports whether sql is one.
func (m *machine) runEmergency(sql string) bool {
	switch {
	case strings.HasPrefix(sql, "SET GLOBAL rpl_semi_sync_") && strings.HasSuffix(sql, "_enabled = OFF"):
		if m.noSync {
			m.w.failed("%s confirms commits alone, and does not sync its binlog", m.Name)
		}
		m.semiSync = false
		m.finish()
	case strings.Contains(sql, "SET ") && strings.Contains(sql, " init_slave"):
		m.marked = strings.Contains(sql, "CONCAT")
	default:
		return false
	}
	return true
}

// outage is a cluster without a majority.
type outage struct {
	*routing.Emergency
	w      *world
	node   *member // the survivor
	source *machine
	others []*machine
	disk   *routing.EmergencyRecord
	login  error // the result of a login with the account of the link
}

func (w *world) emergencyScenes() (scenes []func(context.Context, *machine)) {
	for _, scene := range []func(*outage, context.Context){
		(*outage).refusals, (*outage).withSurvivor, (*outage).withoutSurvivor, (*outage).sourceReturns,
		(*outage).nodesReturnFirst,
	} {
		scenes = append(scenes, func(ctx context.Context, source *machine) {
			o := &outage{w: w, node: w.follower(), source: source}
			o.startNode()
			o.refuses(ctx, "reaches a majority")
			w.locked(func() {
				_, o.others = w.rebuilt()
				o.cut(true)
				source.cut[w.leader] = true
			})
			time.Sleep(time.Second)
			scene(o, ctx)
		})
	}
	return scenes
}

func (o *outage) cut(cut bool) {
	for _, n := range o.w.members {
		n.cut = cut
	}
}

func (o *outage) startNode() {
	o.Emergency = o.node.parts().Emergency(routing.EmergencyConfig{
		Majority: func() (has bool) {
			o.w.locked(func() { has = !o.node.cut })
			return has
		},
		Login: func(context.Context) error { return o.login }, Record: o.disk, Log: o.w.log,
		Save: func(r *routing.EmergencyRecord) error {
			o.disk = r
			return nil
		},
	})
}

func (o *outage) expect(ok bool, format string, args ...any) {
	if !ok {
		o.w.locked(func() { o.w.failed("emergency: "+format, args...) })
	}
}

func (o *outage) refuses(ctx context.Context, why string, ignore ...string) {
	_, err := o.Begin(ctx, routing.EmergencyRequest{NodesStopped: true, Ignore: ignore})
	o.expect(err != nil && strings.Contains(err.Error(), why) && !o.Open(), "got %v, want %q", err, why)
}

// begin returns when the source has confirmed commits that kingbus lacks.
func (o *outage) begin(ctx context.Context) {
	_, err := o.Begin(ctx, routing.EmergencyRequest{NodesStopped: true})
	o.expect(err == nil && o.Open(), "it does not begin: %v", err)
	o.expect(o.Starves(instance.State{}), "replicas still get reads")
	o.w.until("commits in an emergency", func() bool { return !o.w.stored.ContainsSet(o.w.confirmed) })
}

// beginFull begins at a source whose waiting commits have taken all connections, except the reserved one.
func (o *outage) beginFull(ctx context.Context) {
	o.login = wire.Errorf(wire.ErConCount, "Too many connections")
	_, err := o.Begin(ctx, routing.EmergencyRequest{NodesStopped: true})
	o.expect(err == nil, "it does not begin at a full source: %v", err)
	o.expect(!o.Open(), "it forwards before a login has checked the key")
	o.login = nil
	o.Review(ctx)
	o.expect(o.Open(), "it does not forward when the source has a free connection")
}

func (o *outage) refusals(ctx context.Context) {
	w, other := o.w, o.others[0]
	_, err := o.Begin(ctx, routing.EmergencyRequest{})
	o.expect(err != nil, "it begins without a confirmation")
	w.locked(func() { other.readOnly, other.quiet = false, true })
	o.refuses(ctx, "is writable, and", other.Name)
	w.locked(func() { other.readOnly, other.quiet, other.up = true, false, false })
	o.refuses(ctx, "cannot see whether")
	var had gtid.Set
	w.locked(func() {
		other.last += 1000 // beyond all that the source has
		had, other.up, other.executed = other.executed, true, plus(other.executed, other.next())
		other.last -= 1001
	})
	o.refuses(ctx, "has transactions that the source lacks")
	w.locked(func() { other.executed, o.source.readOnly = had, true })
	o.refuses(ctx, "is read-only")
	w.locked(func() {
		o.source.readOnly = false
		o.node.settings.Revision += 1 << 32 // no other node has it
		o.node.settings.Values = maps.Clone(o.node.settings.Values)
		o.node.settings.Values[roster.SwitchKey] = roster.EncodeSwitch(
			roster.Switch{ID: 1, Failover: true, Step: roster.StepFence},
		)
	})
	o.refuses(ctx, "the next leader continues it")
}

// withSurvivor: only the disk of the survivor knows of the emergency. The source is lost.
func (o *outage) withSurvivor(ctx context.Context) {
	w, other := o.w, o.others[0]
	o.beginFull(ctx)
	o.begin(ctx)
	o.startNode()
	o.Review(ctx)
	o.expect(o.Open(), "it does not outlast a restart")
	for _, writable := range []bool{true, false} {
		w.locked(func() { other.readOnly, other.quiet = !writable, writable })
		time.Sleep(reviewEvery)
		o.Review(ctx)
		o.expect(!o.Open(), "it goes on after another server has become writable")
	}
	o.begin(ctx)
	w.locked(func() {
		for _, m := range w.machines {
			m.marked = false
		}
		o.source.crash()
		o.cut(false)
	})
	o.Review(ctx)
	o.expect(!o.Open() && o.disk == nil, "the node goes on after the return of a leader")
	o.expect(!o.Starves(instance.State{}), "replicas get no reads after the return of a leader")
	o.resumeFailover()
	o.end()
}

// withoutSurvivor: only the marks tell the leader of the emergency. The source is lost.
func (o *outage) withoutSurvivor(ctx context.Context) {
	o.begin(ctx)
	o.w.locked(func() {
		o.source.crash()
		o.cut(false)
	})
	o.resumeFailover()
	o.w.locked(func() { // a new leader finds the marks without a failover, too
		o.source.start()
		o.set(roster.EmergencyKey, nil)
		o.w.boot(ctx)
	})
	o.blocked("at a new leader")
	o.end()
}

// nodesReturnFirst: the other nodes have lost power together with the replicas, which thus have no mark. They start
// before their link to the source and the survivor is back. world.replaces finds a split brain.
func (o *outage) nodesReturnFirst(ctx context.Context) {
	w := o.w
	o.begin(ctx)
	w.locked(func() {
		for _, m := range o.others {
			m.marked = false
		}
		for _, n := range w.members {
			if n != o.node {
				n.cut, o.source.cut[n] = false, true
				n.boot(ctx)
			}
		}
	})
	w.expectUnwatched(o.source)
	w.locked(func() { o.cut(false) })
	o.Review(ctx)
	o.end()
}

// sourceReturns: an operator may open a source that has restarted, so its crash proves nothing any more.
func (o *outage) sourceReturns(context.Context) {
	crashed := func() bool {
		time.Sleep(decideTime)
		return bytes.Contains(o.node.reports.Own(), []byte(`"crash":true`))
	}
	o.w.locked(o.source.crash)
	o.expect(crashed(), "the survivor has not seen the crash")
	o.w.locked(o.source.start)
	o.expect(!crashed(), "the survivor reports the crash of a source that runs")
}

// set changes a setting. The caller has the world's mutex.
func (o *outage) set(key string, value json.RawMessage) {
	values := maps.Clone(o.w.settings.Values)
	values[key] = value
	o.w.settings = meta.Settings{Revision: o.w.settings.Revision + 1, Values: values}
	o.w.records = roster.Read(o.w.settings)
}

// resumeFailover continues a failover of which the survivor knew nothing. world.opens finds a promotion.
func (o *outage) resumeFailover() {
	o.w.locked(func() {
		o.set(roster.SwitchKey, roster.EncodeSwitch(roster.Switch{
			ID: o.w.rng.Uint64(), Failover: true, Automatic: true, Step: roster.StepCatchUp, SemiSync: true,
			From: o.source.Name, To: o.others[0].Name, Started: o.w.leader.clock(), Seconds: 60,
		}))
	})
	o.blocked("after the loss of the source")
}

func (o *outage) blocked(when string) {
	time.Sleep(decideTime)
	v := o.node.monitor.Verdict()
	o.expect(strings.Contains(v.Failover.Obstacle, "emergency") && v.Loss.Code == verdict.LossPossible,
		"the verdict %s is %+v", when, v)
}

// end starts the source. The emergency needs both strict semi-sync and all commits to end.
func (o *outage) end() {
	w, s := o.w, o.source
	w.locked(func() {
		s.start()
		clear(s.cut)
		s.semiSync, s.slowUntil = true, time.Now().Add(decideTime+time.Second)
	})
	o.blocked("before kingbus has the commits")
	w.afterCrash.Store(false) // otherwise, a timeout is intended
	w.locked(func() { s.timesOut, s.slowUntil = true, time.Now().Add(fleet.SlowTime) })
	time.Sleep(fleet.SlowTime)
	o.blocked("with a timeout")
	w.locked(func() { s.timesOut = false })
	w.until("the emergency ends",
		func() bool { return w.settings.Values[roster.EmergencyKey] == nil && !o.others[0].marked })
}
