package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/archive/upload"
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
	// Cause is set if the problem is a part or a consequence of something else. It is "verdict", or the About
	// and the Name of another problem, with a blank between them.
	Cause string `json:"cause,omitempty"`
}

// CauseVerdict is the Cause of a problem that the verdict explains.
const CauseVerdict = "verdict"

// Key is the Cause of the problem's consequences.
func (p Problem) Key() string { return p.About + " " + p.Name }

type problems []Problem

func (p *problems) add(about, name, text, next string) {
	*p = append(*p, Problem{About: about, Name: name, Text: text, Next: next})
}

// follows gives the last problem a cause, if a condition holds.
func (p problems) follows(cause string, when bool) {
	if when {
		p[len(p)-1].Cause = cause
	}
}

// problemsOf lists what is wrong, from the source to the replicas.
func problemsOf(st Status, t Topology, reports map[string]NodeReport) []Problem {
	p := problems{}
	p.source(st.Source, t)
	p.nodes(st, t)
	if st.Archive != nil {
		p.archive(st.Archive, st.Cluster.Stale)
	}
	p.servers(t)
	p.slots(st.Slots)
	p.refusals(t, reports)
	p.readers(t.Readers)
	return p
}

func (p *problems) source(s Source, t Topology) {
	add := func(text, next string) { p.add("source", cmp.Or(t.Source.Name, s.Address), text, next) }
	told := func(text, next string) {
		add(text, next)
		p.follows(CauseVerdict, true)
	}
	writes, switching := t.Verdict.Writes, t.Switch != nil && !t.Switch.Ended()
	switch {
	case t.Source.Alive || s.Address == "":
	case switching: // it stops the link, and starts it again
	case s.State == source.StateWaiting: // an error is from an earlier leadership
		told("only a leader follows it", s.NextStep)
	default:
		add(cmp.Or(s.Error, t.Source.State), s.NextStep)
		p.follows(CauseVerdict, writes.Code != verdict.WritesFree)
	}
	if switching {
		add(fmt.Sprintf("kingbus is making %s the source; step: %s", cmp.Or(t.Switch.To, "another server"),
			t.Switch.Step), "")
	} else if writes.Code == verdict.WritesBlocked {
		told(writes.Text, writes.Next)
	}
	if t.Source.Alive && t.Failover.Next != "" { // otherwise, NextStep has it
		told("failover: "+t.Failover.Text, t.Failover.Next)
	}
	if semi := semiSyncOf(s); semi != nil {
		if semi.Starved() {
			add(fmt.Sprintf("its commits wait for %d semi-sync replicas of its own, and it has %d", semi.Wanted,
				semi.Clients), semi.Advice())
			p.follows(CauseVerdict, writes.Code == verdict.WritesBlocked)
		} else if semi.Enabled && semi.Wanted > max(semi.Clients, 1) {
			add(fmt.Sprintf("it wants %d replicas to acknowledge, and has %d", semi.Wanted, semi.Clients),
				verdict.WantOne)
			p.follows(CauseVerdict, writes.Next == verdict.WantOne)
		}
		if c := semi.Chain; c != nil && c.State == semisync.ChainHolds {
			add(string(c.State), verdict.StartLagging)
			p.follows(CauseVerdict, writes.Code == verdict.WritesBlocked)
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

// NoLeader begins the reason why a node without a leader is not ready.
const NoLeader = "no leader is known"

func (p *problems) nodes(st Status, t Topology) {
	self := st.Cluster.Name
	for _, reason := range st.Reasons {
		p.add("node", self, reason, "")
		p.follows(CauseVerdict, strings.HasPrefix(reason, NoLeader))
	}
	for _, m := range st.Cluster.Members {
		switch {
		case !m.Self && !m.Up:
			p.add("node", m.Name, "it is down: "+cmp.Or(m.Error, "not heard from"), "start it, or fix the network")
			p.follows(CauseVerdict, st.Cluster.Stale && !m.Learner)
		case m.Hangs:
			p.add("node", m.Name, "its disk does not respond, or refuses a part of the log", "replace the disk")
		case m.Full:
			p.add("node", m.Name, "its disk is full", verdict.FreeSpace)
			p.follows(CauseVerdict, len(fullOf(st.Cluster)) > 0)
		}
	}
	if d := st.Disk; d.Error == "" && d.Free < d.Reserve {
		p.add("node", self, "its free space is below the reserve: kingbus receives nothing from the source",
			"free space on the disk of "+d.Dir)
		p.follows(CauseVerdict, len(fullOf(st.Cluster)) > 0)
	}
	if r := st.Reads; r != nil && r.Error != "" {
		p.add("node", self, "it cannot forward reads: "+r.Error, "")
		p.follows(CauseVerdict, r.Address == t.Source.Address && !t.Source.Alive)
	}
}

func (p *problems) archive(a *upload.Status, leaderless bool) {
	if a.Error != "" {
		p.add("archive", "", a.Error, "")
		p.follows(CauseVerdict, leaderless)
	}
	if e := a.Expiring; e != nil {
		p.add("archive", "", fmt.Sprintf("a shorter retention removes the files up to %s at %s", e.Newest,
			e.At.UTC().Format(time.RFC3339)), "to keep them, undo the change before that time")
	}
	for _, name := range a.Differs {
		p.add("archive", "", "node "+name+" has another archive or none", "give all nodes the same --archive")
	}
	for _, node := range a.Others {
		if node.Access != nil && node.Access.Error != "" && a.Error == "" {
			p.add("archive", "", "node "+node.Name+" cannot read it: "+node.Access.Error, "")
		}
	}
	for _, g := range a.Missing {
		p.add("archive", "", fmt.Sprintf("files between %s and %s are missing: no moment from %s to %s can be restored",
			g.After, g.Before, g.From.UTC().Format(time.RFC3339), g.To.UTC().Format(time.RFC3339)),
			"make a backup, if there is none from after that")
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
		p.followsServer(r.Server)
	}
}

// Problem says why a client is late.
func (r Reader) Problem() Problem {
	if r.WaitsFor != "" {
		return Problem{About: "replica", Name: r.Name, Text: "it waits for " + r.WaitsFor}
	}
	return Problem{
		About: "replica", Name: r.Name, Text: fmt.Sprintf("it reads the binlog %d s behind its end", r.LagSeconds),
		Next: "if the lag does not fall, check the client and the network to it",
	}
}

// Compare orders clients by name, and then by session.
func (r Reader) Compare(other Reader) int {
	return cmp.Or(cmp.Compare(r.Name, other.Name), cmp.Compare(r.Session, other.Session))
}
