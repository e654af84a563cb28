package operations

import (
	"cmp"
	"slices"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/rig"
)

// serverAs returns the server with a role. It returns nil if there is none.
func (r *round) serverAs(at role) *server {
	if at == source {
		return r.source
	}
	if at == replica {
		return r.candidate
	}
	i := slices.IndexFunc(r.servers, func(s *server) bool { return s != r.source && s != r.candidate })
	if at == otherReplica && i >= 0 {
		return r.servers[i]
	}
	return nil
}

// roll restarts one process at a time, and the source after a switchover. Writes must work after each step.
func (r *round) roll() {
	repeating := rig.Repeating{TLS: 1, Plain: 2, Addresses: r.cluster.Ports(), Dial: r.hosts.All[goodHost].Dial}
	check := func(string) {}
	disturbs := func(w work) bool { return w != accounts && w != ddl } // it blocks statements, or kills them
	if !slices.ContainsFunc(r.plan.work, disturbs) {
		repeaters := repeating.Start(r.t)
		defer repeaters.Stop()
		check = func(after string) { repeaters.Check(r.current.Instance, after) }
	}
	for _, step := range r.plan.stops {
		if step.at.isNode() {
			r.restartNode(r.nodes[step.at])
		} else if s := r.serverAs(step.at); s != nil && s != r.source {
			r.restartServer(s)
		}
		check("a restart")
	}
	if r.current == r.source { // otherwise, checkDecision judges the failover
		line := "switchover " + r.candidate.Name
		if r.plan.does(ddl) { // the developers never pause
			line += " --despite migration"
		}
		r.command(line)
		r.result("switchover")
		r.restartServer(r.source)
		check("a switchover")
	}
}

func (r *round) restartNode(n *rig.Node) {
	if r.plan.acts && n == r.lastLeader {
		others := slices.DeleteFunc(r.cluster.Fit(), func(other *rig.Node) bool { return other == n })
		r.command("node transfer " + others[0].Name)
	}
	r.note("restart of %s", n.Name)
	n.Stop()
	n.Start()
	n.Await("readiness", func(s api.Status) bool { return s.Ready })
	r.awaitRestart(n.Name)
}

func (r *round) restartServer(s *server) {
	r.note("restart of %s", s.Name)
	if err := s.Restart(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
	r.awaitRestart(s.Name)
}

func (r *round) awaitRestart(name string) {
	since := time.Now()
	r.await("writes after the restart of "+name, func(s api.Status) error {
		return cmp.Or(allFit(s), r.writable(s, since))
	})
}

// reboot ends all processes, and starts them in another order. Nobody prepares kingbus for that.
func (r *round) reboot() {
	for _, step := range r.plan.stops {
		if step.at == source {
			r.nodesFirst = len(r.cluster.Fit()) == 0
		}
		if step.at.isNode() || r.serverAs(step.at) != nil {
			r.apply(fault{r.plan.event.signal(), step.at})
			rig.Pause(r.t.Context(), step.pause)
		}
	}
	r.ledger.setPace(slowPace)
	r.repair(endNodes, endServers)
	for _, step := range r.plan.starts {
		if n := r.nodes[step.at]; n != nil {
			r.note("start of %s", n.Name)
			n.Start()
		} else if s := r.serverAs(step.at); s != nil {
			if s == r.source { // kingbus gets time for a wrong decision
				r.watch(r.plan.duration)
			}
			r.note("start of %s", s.Name)
			r.boot(s)
		}
		r.watch(step.pause)
	}
}
