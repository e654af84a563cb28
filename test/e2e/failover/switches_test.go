package failover

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// move makes another server the source, with a command to a node.
func (x *losses) move(r *rand.Rand, round int) {
	x.t.Helper()
	others := slices.DeleteFunc(slices.Clone(x.servers), func(s *mysqltest.Instance) bool { return s == x.source })
	to := others[r.IntN(2)]
	leader := x.c.AwaitLeader()
	asked, other := x.c.Nodes[x.c.Names[round%3]], x.c.Nodes[x.c.Names[(round+1)%3]]
	moment, what, done := time.Duration(r.IntN(600))*time.Millisecond, "nothing", make(chan struct{})
	kill := func(n *rig.Node) func() {
		return func() {
			n.Kill()
			x.undo = append(x.undo, n.Start)
		}
	}
	const newSource = "the new source"
	fault := func() {}
	switch round % 5 { // four rounds have all kinds of faults, and none, with any seed
	case 0:
		what, fault = "a node, "+other.Name, kill(other)
	case 1:
		what, fault = "the leader, "+leader.Name, kill(leader)
		if asked == leader {
			asked = other
		}
	case 2:
		what, fault = newSource, func() {
			to.Kill()
			rig.Pause(x.t.Context(), time.Second)
			rig.Restart(x.t, to)
		}
	}
	rig.Pause(x.t.Context(), time.Duration(r.IntN(300))*time.Millisecond)
	go func() {
		defer close(done)
		rig.Pause(x.t.Context(), moment)
		fault()
	}()
	began := time.Now()
	out, err := asked.Run("source", "switch", to.Name)
	took := time.Since(began).Round(time.Millisecond)
	<-done
	next := x.c.AwaitSource(x.servers)
	// If the new source dies after the switch has completed, a failover may replace it.
	if err == nil && next != to && what != newSource {
		x.t.Errorf("%s should be the source, not %s: %s", to.Name, next.Name, out)
	}
	result := "completed"
	if err != nil {
		if what == "nothing" {
			x.t.Errorf("the switch failed: %v\n%s", err, out)
		}
		result = fmt.Sprintf("failed: %s", out)
	}
	x.t.Logf("round %d: %s to %s; %s dies after %s; %s in %s. %s is the source", round, x.source.Name, to.Name, what,
		moment, result, took, next.Name)
	x.mu.Lock()
	x.source = next
	x.mu.Unlock()
}
