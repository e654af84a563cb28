package switchover

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/health/verdict"
)

// watchScenes are those of guards in which nodes are stopped, or sessions of their watchdogs are killed.
func (w *world) watchScenes() []func(context.Context, *machine) {
	scenes := []func(context.Context, *machine){
		w.orderlyReboot, w.blindSurvivor, w.lateSurvivor, w.rollingRestart, w.laterPowerLoss,
	}
	if w.maria {
		return append(scenes, w.stopLikeCrash)
	}
	return append(scenes, w.killedSession, w.quietRestart, w.loginInShutdown)
}

// others returns the members that do not lead.
func (w *world) others() (list []*member) {
	w.locked(func() {
		list = slices.DeleteFunc(slices.Clone(w.members), func(n *member) bool { return n == w.leader })
	})
	return list
}

// stopNodes ends the Monitors of members, in any way. member.boot starts them again.
func (w *world) stopNodes(members ...*member) {
	w.locked(func() {
		for _, n := range members {
			n.halt()
		}
	})
}

// expectUnwatched checks that the source keeps its role, and that the leader leaves the failover to an operator.
func (w *world) expectUnwatched(source *machine) {
	time.Sleep(2 * decideTime)
	w.expectSource(source, "although no node has watched it")
	said := fmt.Sprint(w.leading().monitor.Objection())
	w.expect(strings.Contains(said, "no node has watched") && strings.Contains(said, "failover --despite loss`"),
		"the objection is %s", said)
}

// stopUnread ends the source with a confirmed commit that kingbus lacks. No automatic failover may lose it.
// The watchdogs that reach the source see an ending.
func (m *machine) stopUnread(ending verdict.Ending) {
	if m.w.stored.ContainsSet(m.waiting) {
		m.finish()
		m.write()
	}
	m.confirmAlone(&m.alone.stopped)
	m.tell(ending)
	m.crash()
}

// crashUnread starts the source, and lets it crash before the link has read anything. It must stay the source.
func (w *world) crashUnread(source *machine) {
	w.locked(func() { source.slowUntil = time.Now().Add(decideTime) })
	w.heal()
	time.Sleep(decideTime - time.Second)
	w.locked(source.crash)
	time.Sleep(decideTime)
}

// orderlyReboot: the nodes stop before the source, and start before it.
func (w *world) orderlyReboot(ctx context.Context, source *machine) {
	w.stopNodes(w.members...)
	w.locked(func() {
		w.boot(ctx)
		source.stopUnread(verdict.EndUnknown)
	})
	w.expectUnwatched(source)
	w.crashUnread(source)
}

// blindSurvivor: one node runs during the reboot of the others, but has long lost its watchdog.
func (w *world) blindSurvivor(ctx context.Context, source *machine) {
	others := w.others()
	w.locked(func() { source.cut[others[0]] = true })
	time.Sleep(answerTime + crashAge + decideTime)
	w.stopNodes(w.leader, others[1])
	w.locked(func() {
		w.leader.boot(ctx)
		others[1].boot(ctx)
		source.stopUnread(verdict.EndUnknown)
	})
	time.Sleep(decideTime)
}

// lateSurvivor: one node runs during the reboot of the others, and misses the restart of the source. Its old
// watchdog does not count for the next link, and its new one does not count before that link has caught up.
func (w *world) lateSurvivor(ctx context.Context, source *machine) {
	others := w.others()
	w.stopNodes(w.leader, others[1])
	w.locked(func() {
		w.leader.boot(ctx)
		others[1].boot(ctx)
		source.stopUnread(verdict.EndUnknown)
		source.start()
		w.leader.linked, source.slowUntil = nil, time.Now().Add(decideTime)
		source.cut[others[0]] = w.seed%2 == 0
	})
	time.Sleep(decideTime - time.Second)
	w.locked(source.crash)
	time.Sleep(decideTime)
}

// stopLikeCrash: MariaDB and the nodes stop together, and the nodes still see what looks like a crash.
func (w *world) stopLikeCrash(ctx context.Context, source *machine) {
	w.locked(func() { source.stopUnread(verdict.EndCrash) })
	time.Sleep(closedAfter / 2)
	w.stopNodes(w.members...)
	w.locked(func() { w.boot(ctx) })
	time.Sleep(decideTime)
}

// rollingRestart: the source vanishes while the last node restarts.
func (w *world) rollingRestart(ctx context.Context, source *machine) {
	for i, n := range w.members {
		if i > 0 {
			time.Sleep(decideTime)
		}
		w.stopNodes(n)
		w.locked(func() { n.boot(ctx) })
	}
	w.locked(func() {
		source.tell(verdict.EndUnknown)
		source.crash()
	})
	w.replaced(source, "in a rolling restart")
}

// laterPowerLoss: an earlier restart of all nodes does not prevent the failover after the loss of one machine, even
// if one node does not reach the source.
func (w *world) laterPowerLoss(ctx context.Context, source *machine) {
	blind := w.others()[0]
	w.locked(func() {
		source.cut[blind] = true
		w.boot(ctx)
	})
	time.Sleep(fleet.SlowTime + decideTime)
	w.losePowerWithNode(ctx, source)
}

// losePowerWithNode: the node of the source's machine is back before the failover has passed its hook.
func (w *world) losePowerWithNode(ctx context.Context, source *machine) {
	n := w.others()[1]
	w.locked(func() {
		w.hook = func() { time.Sleep(2 * decideTime) }
		source.tell(verdict.EndUnknown)
		source.crash()
		n.boot(ctx)
	})
	w.replaced(source, "after the power loss of one machine")
	w.locked(func() { w.hook = nil })
}

// killedSession: a killer ends one session of each watchdog, and the source crashes soon.
func (w *world) killedSession(_ context.Context, source *machine) {
	w.locked(func() { source.tell(verdict.EndSession) })
	time.Sleep(holdTime / 2)
	w.locked(source.crash)
	w.replaced(source, "after killed sessions and a crash")
}

// quietRestart: a shutdown closes a session without an error, and the next process accepts the login.
func (w *world) quietRestart(_ context.Context, source *machine) {
	w.locked(func() { source.stopUnread(verdict.EndSession) })
	w.crashUnread(source)
}

// loginInShutdown: the source has sent error 1053, and still accepts logins.
func (w *world) loginInShutdown(_ context.Context, source *machine) {
	w.locked(func() { source.tell(verdict.EndShutdown) })
	time.Sleep(holdTime / 2)
	w.locked(func() { source.stopUnread(verdict.EndCrash) })
	time.Sleep(decideTime)
}
