package replication

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"kingbus/test/kit/rig"
)

// action is a kind of fault. The function do causes it, with the random numbers of one step, and
// returns a description. It passes to chaos.later how to undo the fault.
type action struct {
	name   string
	weight int
	do     func(x *chaos, r *rand.Rand) string
}

var actions = []action{
	{"kill -9 a node", 14, func(x *chaos, r *rand.Rand) string { return x.kill(r, x.any(r)) }},
	{"kill -9 the leader", 14, func(x *chaos, r *rand.Rand) string { return x.kill(r, x.c.Leader()) }},
	{"kill -9 all nodes", 2, (*chaos).killAll},
	{"freeze a node", 6, func(x *chaos, r *rand.Rand) string { return x.freeze(r, x.any(r)) }},
	{"freeze the leader", 8, func(x *chaos, r *rand.Rand) string { return x.freeze(r, x.c.Leader()) }},
	{"stop a node", 6, func(x *chaos, r *rand.Rand) string { return x.stop(r, x.any(r)) }},
	{"stop the leader", 6, func(x *chaos, r *rand.Rand) string { return x.stop(r, x.c.Leader()) }},
	{"transfer leadership", 8, (*chaos).transfer},
	{"cut a pair", 14, (*chaos).cutPair},
	{"isolate a node", 6, func(x *chaos, r *rand.Rand) string { return x.isolate(r, x.any(r)) }},
	{"isolate the leader", 8, func(x *chaos, r *rand.Rand) string { return x.isolate(r, x.c.Leader()) }},
	{"isolate every node", 2, (*chaos).isolateAll},
	{"reset connections", 3, func(x *chaos, _ *rand.Rand) string { x.c.Net.Reset(); return "all between the nodes" }},
	{"kill -9 the source", 5, func(x *chaos, r *rand.Rand) string { return x.source(r, x.c.Source.Kill) }},
	{"restart the source", 4, func(x *chaos, r *rand.Rand) string { return x.source(r, x.stopSource) }},
}

// pick returns a random action, by weight.
func pick(r *rand.Rand) action {
	total := 0
	for _, a := range actions {
		total += a.weight
	}
	n := r.IntN(total)
	for _, a := range actions {
		if n -= a.weight; n < 0 {
			return a
		}
	}
	panic("unreachable")
}

const idle = "nothing to do"

// any returns a random node, which may be down. So the same seed always selects the same nodes.
func (x *chaos) any(r *rand.Rand) *rig.Node { return x.c.Nodes[x.c.Names[r.IntN(len(x.c.Names))]] }

// spared returns why a node must have no fault now, or "". The node is already down, or the cluster
// needs it for a majority. One time in five, a fault may take the majority away.
func (x *chaos) spared(r *rand.Rand, n *rig.Node) string {
	dare := r.IntN(5) == 0
	switch {
	case n == nil:
		return "there is no leader"
	case !n.Running():
		return n.Name + " is down already"
	case n.Frozen:
		return n.Name + " is frozen already"
	case x.healthy(n) <= len(x.c.Names)/2 && !dare:
		return n.Name + " is needed for a majority"
	}
	return ""
}

// healthy counts the nodes that run and are not cut off, except one.
func (x *chaos) healthy(without *rig.Node) int {
	count := 0
	for _, n := range x.c.Fit() {
		if n != without && x.isolated[n.Name] == 0 {
			count++
		}
	}
	return count
}

func (x *chaos) kill(r *rand.Rand, n *rig.Node) string {
	down := rig.Between(r, 0, 5*time.Second)
	if why := x.spared(r, n); why != "" {
		return why
	}
	n.Kill()
	x.startLater(n, down)
	return fmt.Sprintf("%s, for %.1fs", n.Name, down.Seconds())
}

func (x *chaos) killAll(r *rand.Rand) string {
	for _, name := range x.c.Names {
		down := rig.Between(r, 0, 3*time.Second)
		if n := x.c.Nodes[name]; n.Running() {
			n.Kill()
			x.startLater(n, down)
		}
	}
	return strings.Join(x.c.Names, ", ")
}

func (x *chaos) stop(r *rand.Rand, n *rig.Node) string {
	down := rig.Between(r, 0, 4*time.Second)
	if why := x.spared(r, n); why != "" {
		return why
	}
	began := time.Now()
	n.Stop()
	x.startLater(n, down)
	return fmt.Sprintf("%s, which took %.1fs, for %.1fs", n.Name, time.Since(began).Seconds(), down.Seconds())
}

func (x *chaos) startLater(n *rig.Node, after time.Duration) {
	x.later(after, "start "+n.Name, n.Start)
}

// freeze freezes a node for longer than the election timeout.
func (x *chaos) freeze(r *rand.Rand, n *rig.Node) string {
	d := rig.Between(r, electionTimeout*3/2, 10*electionTimeout)
	if why := x.spared(r, n); why != "" {
		return why
	}
	n.Freeze()
	x.later(d, "thaw "+n.Name, n.Thaw)
	return fmt.Sprintf("%s, for %.1fs", n.Name, d.Seconds())
}

func (x *chaos) transfer(r *rand.Rand) string {
	to, asked := x.any(r), x.any(r)
	if !asked.Running() || asked.Frozen {
		return idle
	}
	out, err := asked.Run("node", "transfer", to.Name)
	if err != nil { // there may be no leader now
		out = fmt.Sprintf("%v: %s", err, out)
	}
	return fmt.Sprintf("to %s, command sent to %s: %s", to.Name, asked.Name, out)
}

// cutPair cuts the network between two nodes, in one direction or both.
func (x *chaos) cutPair(r *rand.Rand) string {
	order := r.Perm(len(x.c.Names))
	a, b := x.c.Names[order[0]], x.c.Names[order[1]]
	h, d := rig.Stall+rig.How(r.IntN(3)), rig.Between(r, electionTimeout/2, 12*electionTimeout)
	ways, arrow := []rig.Way{{From: a, To: b}}, "→"
	if r.IntN(2) == 0 || h == rig.Refuse {
		ways, arrow = append(ways, rig.Way{From: b, To: a}), "↔"
	}
	heal := x.c.Net.Cut(h, ways...)
	x.later(d, fmt.Sprintf("heal %s %s %s", a, arrow, b), heal)
	return fmt.Sprintf("%s %s %s: %v, for %.1fs", a, arrow, b, h, d.Seconds())
}

// isolate cuts off a node: the data that it sends, the data that it receives, or both.
func (x *chaos) isolate(r *rand.Rand, n *rig.Node) string {
	h, d, part := rig.Stall+rig.How(r.IntN(3)), rig.Between(r, electionTimeout, 12*electionTimeout), r.IntN(4)
	if why := x.spared(r, n); why != "" {
		return why
	}
	var ways []rig.Way
	for _, other := range x.c.Names {
		if other != n.Name && part != 0 {
			ways = append(ways, rig.Way{From: n.Name, To: other})
		}
		if other != n.Name && part != 1 {
			ways = append(ways, rig.Way{From: other, To: n.Name})
		}
	}
	heal := x.c.Net.Cut(h, ways...)
	x.isolated[n.Name]++
	x.later(d, "heal "+n.Name, func() {
		heal()
		x.isolated[n.Name]--
	})
	return fmt.Sprintf(
		"%s: %s %v, for %.1fs", n.Name,
		[...]string{"what it hears is", "what it sends is", "it is", "it is"}[part], h, d.Seconds(),
	)
}

func (x *chaos) isolateAll(r *rand.Rand) string {
	h, d := rig.Stall+rig.How(r.IntN(3)), rig.Between(r, electionTimeout, 8*electionTimeout)
	var ways []rig.Way
	for _, a := range x.c.Names {
		for _, b := range x.c.Names {
			if a != b {
				ways = append(ways, rig.Way{From: a, To: b})
			}
		}
	}
	x.later(d, "heal all", x.c.Net.Cut(h, ways...))
	return fmt.Sprintf("%v, for %.1fs", h, d.Seconds())
}

// source ends the source with the function end, and starts it again later. While writers write, a
// clean stop of MySQL takes seconds. Other faults continue in the meantime.
func (x *chaos) source(r *rand.Rand, end func()) string {
	down := rig.Between(r, 0, 3*time.Second)
	if x.sourceDown {
		return "it is already down"
	}
	x.sourceDown = true
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		end()
	}()
	x.later(down, "start the source", func() {
		<-ended
		if err := x.c.Source.Start(context.Background()); err != nil {
			x.t.Fatal(err)
		}
		x.sourceDown = false
	})
	return fmt.Sprintf("for %.1fs at least", down.Seconds())
}

func (x *chaos) stopSource() {
	if err := x.c.Source.Stop(); err != nil { // the stop took so long that the process was killed: this is a fault, too
		x.note("stop the source: %v", err)
	}
}
