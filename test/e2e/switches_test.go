package e2e

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"kingbus/test/kit/mysqltest"
)

// move makes another server the source, with a command to a node.
func (x *losses) move(r *rand.Rand, round int) {
	x.t.Helper()
	others := slices.DeleteFunc(slices.Clone(x.servers), func(s *mysqltest.Instance) bool { return s == x.source })
	to := others[r.IntN(2)]
	leader := x.c.awaitLeader()
	asked, other := x.c.nodes[x.c.names[round%3]], x.c.nodes[x.c.names[(round+1)%3]]
	moment, what, done := time.Duration(r.IntN(600))*time.Millisecond, "nothing", make(chan struct{})
	kill := func(n *node) func() {
		return func() {
			n.kill()
			x.undo = append(x.undo, n.start)
		}
	}
	fault := func() {}
	switch r.IntN(5) {
	case 0:
		what, fault = "a node, "+other.name, kill(other)
	case 1:
		what, fault = "the leader, "+leader.name, kill(leader)
		if asked == leader {
			asked = other
		}
	case 2:
		what, fault = "the new source", func() {
			to.Kill()
			pause(x.t.Context(), time.Second)
			restart(x.t, to)
		}
	}
	pause(x.t.Context(), time.Duration(r.IntN(300))*time.Millisecond)
	go func() {
		defer close(done)
		pause(x.t.Context(), moment)
		fault()
	}()
	began := time.Now()
	out, err := asked.run("source", "switch", to.Name)
	took := time.Since(began).Round(time.Millisecond)
	<-done
	next := x.c.awaitSource(x.servers)
	if err == nil && next != to {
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
