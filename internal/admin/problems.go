package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"kingbus/internal/archive/upload"
	"kingbus/internal/input"
	"kingbus/internal/semisync"
	"kingbus/internal/source"
	"kingbus/internal/verdict"
)

// Problem is something that an operator should look at.
type Problem struct {
	// About is what has the problem: source, node, archive, replica, slot or server.
	About string `json:"about"`
	Name  string `json:"name,omitempty"`
	Text  string `json:"text"`
	// Next is the next step, if there is a certain one.
	Next string `json:"next,omitempty"`
}

type problems []Problem

func (p *problems) add(about, name, text, next string) {
	*p = append(*p, Problem{about, name, text, next})
}

// problemsOf lists what is wrong, from the source to the replicas.
func problemsOf(st Status, t Topology, reports map[string]NodeReport) []Problem {
	p := problems{}
	p.source(st.Source, t)
	p.nodes(st)
	if st.Archive != nil {
		p.archive(st.Archive)
	}
	p.servers(t)
	for _, s := range st.Slots {
		if s.Lost != "" {
			p.add("slot", s.Name, "it is lost: "+s.Lost, "")
		}
	}
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		for _, r := range reports[node].TurnedAway {
			what := "is refused by " + node + ", and reconnects: "
			if r.Final {
				what = "was stopped by " + node + " with error 1236: "
			}
			p.add("replica", cmp.Or(r.ReportHost, r.Address), "it "+what+r.Reason, "")
		}
	}
	p.readers(t.Readers)
	return p
}

func (p *problems) source(s Source, t Topology) {
	add := func(text, next string) { p.add("source", cmp.Or(t.Source.Name, s.Address), text, next) }
	switch {
	case t.Source.Alive || s.Address == "":
	case s.Error == "" || s.State == source.StateWaiting: // the error is from an earlier leadership
		add(t.Source.State, s.NextStep)
	default:
		add(s.Error, s.NextStep)
	}
	if sw := t.Switch; sw != nil && !sw.Ended() {
		add(fmt.Sprintf("kingbus is making %s the source; step: %s", cmp.Or(sw.To, "another server"), sw.Step), "")
	}
	if v := s.Verdict; v != nil && v.Writes.Code == verdict.WritesBlocked && (t.Switch == nil || t.Switch.Ended()) {
		add(v.Writes.Text, v.Writes.Next)
	}
	if t.Source.Alive && t.Failover.Next != "" { // otherwise, NextStep has it
		add("failover: "+t.Failover.Text, t.Failover.Next)
	}
	if semi := semiSyncOf(s); semi != nil {
		if semi.Starved() {
			add(fmt.Sprintf("its commits wait for %d semi-sync replicas of its own, and it has %d", semi.Wanted,
				semi.Clients), semi.Advice())
		} else if semi.Enabled && semi.Wanted > max(semi.Clients, 1) {
			add(fmt.Sprintf("it wants %d replicas to acknowledge, and has %d", semi.Wanted, semi.Clients),
				"SET GLOBAL rpl_semi_sync_source_wait_for_replica_count = 1 at the source, and "+
					"kingbus_acknowledge = 'quorum+N' here")
		}
		if c := semi.Chain; c != nil && c.State == semisync.ChainHolds {
			add(string(c.State), "start the replicas that lag, or SET GLOBAL kingbus_acknowledge = 'quorum'")
		} else if c != nil && c.State == semisync.ChainDegraded {
			add("acknowledgements wait for "+string(c.State), "start the replicas that lag")
		}
	}
	if u := s.Upstream; u != nil && u.Stale != "" {
		add(u.Text(), u.NextStep)
	}
	if s.Kept != nil && s.Kept.Warning != "" {
		add(s.Kept.Warning, s.Kept.NextStep)
	}
}

func (p *problems) nodes(st Status) {
	self := st.Cluster.Name
	for _, reason := range st.Reasons {
		p.add("node", self, reason, "")
	}
	for _, m := range st.Cluster.Members {
		switch {
		case !m.Self && !m.Up:
			p.add("node", m.Name, "it is down: "+cmp.Or(m.Error, "not heard from"), "start it, or fix the network")
		case m.Hangs:
			p.add("node", m.Name, "its disk does not respond, or refuses a part of the log", "replace the disk")
		case m.Full:
			p.add("node", m.Name, "its disk is full", "free space on the disk, or run `kingbus binlog purge`")
		}
	}
	if d := st.Disk; d.Error == "" && d.Free < d.Reserve {
		p.add("node", self, "its free space is below the reserve: kingbus receives nothing from the source",
			"free space on the disk of "+d.Dir)
	}
	if r := st.Reads; r != nil && r.Error != "" {
		p.add("node", self, "it cannot forward reads: "+r.Error, "")
	}
}

func (p *problems) archive(a *upload.Status) {
	if a.Error != "" {
		p.add("archive", "", a.Error, "")
	}
	if e := a.Expiring; e != nil {
		p.add("archive", "", fmt.Sprintf("a shorter retention removes the files up to %s at %s", e.Newest,
			e.At.UTC().Format(time.RFC3339)), "to keep them, undo the change before that time")
	}
	for _, name := range a.Differs {
		p.add("archive", "", "node "+name+" has another archive or none", "give all nodes the same --archive")
	}
	for _, g := range a.Missing {
		p.add("archive", "", fmt.Sprintf("files between %s and %s are missing: no moment from %s to %s can be restored",
			g.After, g.Before, g.From.UTC().Format(time.RFC3339), g.To.UTC().Format(time.RFC3339)),
			"make a backup, if there is none from after that")
	}
}

func (p *problems) servers(t Topology) {
	for _, l := range t.Servers {
		switch {
		case l.Source || l.Name == t.Source.Name:
		case l.Error != "":
			p.add("server", l.Name, "it does not answer: "+l.Error, "start it, or fix the network")
		case !l.Errant.IsEmpty():
			p.add("server", l.Name, fmt.Sprintf("it has %d transactions that kingbus lacks", l.Errant.Count()),
				"run `kingbus server rejoin "+input.Shell(l.Name)+"`")
		case l.Obstacle != "" && t.Source.Alive: // without a source, only a failover is possible
			p.add("server", l.Name, "it cannot become the source: "+l.Obstacle, "")
		}
	}
}

// maxLate is how many late clients get a problem of their own.
const maxLate = 3

func (p *problems) readers(all []Reader) {
	late := slices.DeleteFunc(slices.Clone(all), func(r Reader) bool { return !r.Late() })
	if len(late) > maxLate {
		p.add("replica", "", fmt.Sprintf("%d replicas and clients lag or wait", len(late)), "")
		return
	}
	slices.SortFunc(late, Reader.Compare)
	for _, r := range late {
		*p = append(*p, r.Problem())
	}
}

// Problem says why a client is late.
func (r Reader) Problem() Problem {
	if r.WaitsFor != "" {
		return Problem{"replica", r.Name, "it waits for " + r.WaitsFor, ""}
	}
	return Problem{
		"replica", r.Name, fmt.Sprintf("it reads the binlog %d s behind its end", r.LagSeconds),
		"if the lag does not fall, check the client and the network to it",
	}
}

// Compare orders clients by name, and then by session.
func (r Reader) Compare(other Reader) int {
	return cmp.Or(cmp.Compare(r.Name, other.Name), cmp.Compare(r.Session, other.Session))
}
