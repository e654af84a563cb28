package switchover

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/variable"
)

// TestModelSettings has replicas in another time zone than the source.
func TestModelSettings(t *testing.T) {
	longModel(t)
	inCalmWorld(t, false, func(w *world, ctx context.Context) {
		w.locked(func() {
			w.machines[0].quiet = true
			for _, m := range w.machines { // a handover must be able to end all sessions
				m.ordinary = true
			}
		})
		w.finish(ctx, roster.Switch{To: "db2", Seconds: 10})
		w.playRejoins(ctx, variable.RejoinRewind, []func(context.Context, *machine){
			w.zoneRefusesSwitchover, w.rollingChangeOfZone, w.failoverSetsZone, w.unknownZone, w.otherMachineZone,
			w.irishSummer,
		})
	})
}

var zoneRE = regexp.MustCompile(`^SET (\w+) time_zone = '(.*)'$`)

// setZone executes a statement that zoneRE matches. The servers have no tables of time zones.
func (m *machine) setZone(sql string) error {
	found := zoneRE.FindStringSubmatch(sql)
	if strings.Contains(found[2], "/") {
		return wire.Errorf(1298, "Unknown or incorrect time zone: '%s'", found[2])
	}
	if found[1] != "SESSION" {
		m.variables = "time_zone=" + found[2]
	}
	return nil
}

// zones sets variables at the source and at the replicas, and waits until the leader has seen them.
func (w *world) zones(source *machine, its, theirs string) (others []*machine) {
	others = w.replicas(source, func(m *machine) { m.variables, source.variables, w.linkVariables = theirs, its, its })
	time.Sleep(lookTime)
	return others
}

func (w *world) zoneRefusesSwitchover(ctx context.Context, source *machine) {
	to := w.zones(source, "time_zone=+09:00", "time_zone=+01:00")[0]
	w.locked(func() { source.quiet = true })
	want := roster.Switch{To: to.Name, Seconds: 10}
	w.refused(ctx, want, "`kingbus switchover "+to.Name+" --despite other_settings`")
	w.expect(w.leaderVerdict().Failover.Code == verdict.FailoverReady, "%+v", w.leaderVerdict().Failover)
	want.Despite = []string{health.OtherSettings}
	sw := w.finish(ctx, want)
	w.expect(sw.Step == roster.StepDone && sw.Error == "" && to.variables == "time_zone=+01:00", "%+v", sw)
}

// rollingChangeOfZone: the replicas have the new zone, and the source gets it with its restart.
func (w *world) rollingChangeOfZone(ctx context.Context, source *machine) {
	others := w.zones(source, "time_zone=+09:00", "time_zone=+01:00")
	done := w.handOver(ctx, source)
	w.expect(done.To == "" && strings.Contains(done.Reason, "waits up to five minutes"), "the handover: %+v", done)
	w.locked(source.crash)
	time.Sleep(3 * decideTime)
	w.locked(func() {
		source.variables, w.linkVariables = others[0].variables, others[0].variables
		source.start()
	})
	w.awaitEndOfPause()
	w.expectSource(source, "although it has only restarted")
}

// failoverSetsZone: the stream has forgotten a change of the zone, as after a restart of the nodes.
func (w *world) failoverSetsZone(_ context.Context, source *machine) {
	w.zones(source, "time_zone=+09:00", "time_zone=+01:00")
	w.locked(func() {
		source.crash()
		w.leader.linked, w.linkVariables = nil, "time_zone=+05:00"
	})
	w.elect(w.follower())
	w.replaced(source, "to a replica in another zone")
	next, sw := w.followed(), w.leading().parts().Store.Now().Last()
	w.expect(next.variables == "time_zone=+09:00" && strings.Contains(sw.Error, "time_zone = '+09:00'"),
		"%s has %q: %+v", next.Name, next.variables, sw)
}

func (w *world) unknownZone(ctx context.Context, source *machine) {
	w.zones(source, "time_zone=Asia/Tokyo", "time_zone=+01:00")
	w.expect(w.leaderVerdict().Failover.Code == verdict.FailoverBlocked, "%+v", w.leaderVerdict().Failover)
	w.waitsForOperator(ctx, source, health.OtherSettings)
}

func (w *world) otherMachineZone(ctx context.Context, source *machine) {
	w.zones(source, "time_zone=SYSTEM system_time_zone=CEST", "time_zone=SYSTEM system_time_zone=CET")
	w.expect(w.leaderVerdict().Failover.Code == verdict.FailoverReady, "in summer: %+v", w.leaderVerdict().Failover)
	w.zones(source, "time_zone=SYSTEM system_time_zone=CEST", "time_zone=SYSTEM system_time_zone=UTC")
	w.expect(w.leaderVerdict().Failover.Code == verdict.FailoverBlocked, "%+v", w.leaderVerdict().Failover)
	w.waitsForOperator(ctx, source, health.OtherSettings)
}

// irishSummer: only the offsets show that the zones are the same, so a new leader must know those of the lost source.
func (w *world) irishSummer(_ context.Context, source *machine) {
	w.zones(source, "time_zone=SYSTEM system_time_zone=IST", "time_zone=SYSTEM system_time_zone=GMT")
	time.Sleep(lookTime)
	w.locked(source.crash)
	w.elect(w.follower())
	w.replaced(source, "to a replica that has started in winter")
}

// waitsForOperator crashes the source. Only a failover that overrules a code may replace it, and needs no name.
func (w *world) waitsForOperator(ctx context.Context, source *machine, code string) {
	w.crashIdle(source)
	time.Sleep(4 * decideTime)
	w.expectSource(source, "despite "+code)
	last := w.leading().parts().Store.Now().Last()
	w.expect(last.Automatic && (!last.Ended() || strings.Contains(last.Error, " --despite "+code+"`")), "%+v", last)
	sw := w.finish(ctx, roster.Switch{Failover: true, Despite: []string{code}, Seconds: 60})
	w.expect(sw.Step == roster.StepDone && !sw.Automatic, "the operator's failover: %+v", sw)
	w.locked(source.start)
	w.rejoined(source)
}

// crashIdle crashes a source when it has no transaction that kingbus lacks.
func (w *world) crashIdle(source *machine) {
	w.locked(func() { source.quiet = true })
	time.Sleep(time.Second)
	w.locked(source.crash)
}
