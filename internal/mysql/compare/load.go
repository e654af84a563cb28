package compare

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// No server shows how much of its CPUs and disks is free. But two signs show whether anybody else works there. The
// counter Handler_commit has the many short statements on tables, and the process list has the few long ones. Neither
// includes dump threads and their heartbeats. Most statements of the nodes read no table, and so are not counted.

// GentleLoad is the MaxLoad that leaves an application nine tenths of its rate, even if both servers share two cores
// with it.
const GentleLoad = 8

const (
	// readEvery is the least time between two readings. So a load that begins meets full speed for about that long.
	readEvery = 250 * time.Millisecond
	// calmReadings must follow a sign of load. The process list shows a light load in only one of five or ten.
	calmReadings = 20
	// An idle server may count idleRate commits a second, and idleBurst more at once. The nodes cause about two a
	// second, and more during a check. That leaves room for a heartbeat table, and for an exporter.
	idleRate, idleBurst = 10, 60
)

// reading is what the servers show of their load at one moment.
type reading struct {
	servers [2]activity
	// behind means that the replica lacks a transaction that the source had a moment before.
	behind bool
}

// activity is the work of others at one server.
type activity struct {
	known bool
	// commits counts the ends of statements and of transactions.
	commits uint64
	// running means that a client is in a statement.
	running bool
}

// gauge decides from the readings how hard a comparison may work. Its zero value knows no load.
type gauge struct {
	last reading
	// measured means that the last two readings were complete.
	measured bool
	// excess has the commits of each server beyond idleRate, up to idleBurst.
	excess [2]float64
	// owed is the number of calm readings that must still come.
	owed int
}

// observe takes a reading, and the time since the last one.
func (g *gauge) observe(now reading, elapsed time.Duration) {
	g.measured, g.owed = true, max(0, g.owed-1)
	for side, a := range now.servers {
		before := g.last.servers[side]
		excess := g.excess[side]
		if a.known && before.known { // a counter that was reset wraps around, and so counts as load
			excess += float64(a.commits-before.commits) - idleRate*elapsed.Seconds()
		} else {
			g.measured = false
		}
		if now.behind || a.running || excess > idleBurst {
			g.owed = calmReadings
		}
		g.excess[side] = max(0, min(excess, idleBurst))
	}
	g.last = now
}

// maxLoad returns the percentage of the time in which a statement may run.
func (g *gauge) maxLoad() int {
	if g.measured && g.owed == 0 {
		return 100
	}
	return GentleLoad
}

// followLoad gives the gauge a reading if one is due. The second one is due at once, because it ends the pauses.
func (r *run) followLoad(ctx context.Context) error {
	if r.MaxLoad > 0 || r.readings > 1 && time.Since(r.lastReading) < readEvery {
		return nil
	}
	for _, s := range r.servers {
		if !s.state.Grants.Everywhere("PROCESS") { // the process list has only the account's own sessions
			return nil
		}
	}
	began := time.Now()
	committed, err := r.servers[source].read(ctx, instance.GTIDs)
	if err != nil {
		return err
	}
	var now reading
	err = r.both(func(s *session) (err error) {
		now.servers[s.side], err = s.activity(ctx, r.Watchers)
		return err
	})
	if err != nil {
		return err
	}
	applied, err := r.servers[replica].read(ctx, instance.GTIDs)
	now.behind = !applied.Lacks(committed.Executed).IsEmpty()
	r.gauge.observe(now, began.Sub(r.lastReading))
	r.lastReading = began
	r.readings++
	return err
}

// activity leaves out this session, and the statements that the watchers run. An error of the server makes it unknown.
func (s *session) activity(ctx context.Context, watchers []string) (a activity, _ error) {
	began := time.Now()
	users, err := instance.RunningUsers(ctx, s.plain)
	a.known = true
	a.running = slices.ContainsFunc(users, func(user string) bool { return !slices.Contains(watchers, user) })
	var counts [2]uint64
	for i, scope := range []string{"GLOBAL", "SESSION"} {
		var status map[string]string
		if err == nil {
			status, err = instance.Show(ctx, s.plain, "SHOW "+scope+" STATUS LIKE 'Handler_commit'")
		}
		n, missing := strconv.ParseUint(status["handler_commit"], 10, 64)
		counts[i], a.known = n, a.known && missing == nil
	}
	a.commits = counts[0] - counts[1]
	s.busy += max(0, time.Since(began)-3*s.latency) // with thousands of sessions, these statements are a load, too
	if err != nil && !wire.Alive(err) {
		return a, fmt.Errorf("the %s: %w", s.role(), err)
	}
	return a, nil
}
