package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/health"
)

// Problem is something that an operator should look at.
type Problem struct {
	// Code is the kind of the problem. docs/findings.md explains each one.
	Code string `json:"code"`
	// About is what has the problem: source, node, archive, replica, slot or server.
	About string `json:"about"`
	Name  string `json:"name,omitempty"`
	Text  string `json:"text"`
	// Next is the next step, if there is a certain one.
	Next string `json:"next,omitempty"`
	// Cause is set if the problem is a part or a consequence of something else. It is "verdict", or the About
	// and the Name of another problem, with a blank between them.
	Cause string `json:"cause,omitempty"`
	// Brief says it in a few words. Only the console shows it.
	Brief string `json:"-"`
}

// CauseVerdict is the Cause of a problem that the verdict explains.
const CauseVerdict = "verdict"

// Key is the Cause of the problem's consequences.
func (p Problem) Key() string { return p.About + " " + p.Name }

type problems []Problem

func (p *problems) add(f health.Finding) { *p = append(*p, problemOf(f)) }

func problemOf(f health.Finding) Problem {
	p := Problem{Code: f.ID, About: f.About, Name: f.Name, Text: f.Text, Next: f.Next, Brief: cmp.Or(f.Brief, f.Text)}
	if fix := f.Fix(); fix != "" {
		p.Next = strings.TrimSuffix(fix+"; "+f.Next, "; ")
	}
	if f.Explained {
		p.Cause = CauseVerdict
	}
	return p
}

// problemsOf lists what is wrong, from the source to the replicas. It selects the faults from the findings of
// the cluster, and adds those of the servers and clients, which a node knows only while somebody asks.
func problemsOf(findings []health.Finding, t Topology, reports map[string]NodeReport) []Problem {
	p := problems{}
	for _, f := range findings {
		if f.About == health.AboutSource {
			f.Name = cmp.Or(t.Source.Name, t.Source.Address)
		}
		if f.About != "" {
			p.add(f)
		}
	}
	p.servers(t)
	p.refusals(t, reports)
	p.readers(t.Readers)
	order := []string{
		health.AboutSource, health.AboutNode, health.AboutArchive, health.AboutServer, health.AboutSlot,
		health.AboutReplica,
	}
	slices.SortStableFunc(p, func(a, b Problem) int {
		return slices.Index(order, a.About) - slices.Index(order, b.About)
	})
	return p
}

// maxLate is how many late clients get a problem of their own.
const maxLate = 3

func (p *problems) readers(all []Reader) {
	late := slices.DeleteFunc(slices.Clone(all), func(r Reader) bool { return !r.Late() })
	if len(late) > maxLate {
		p.add(health.Finding{
			ID: "replica_lags", About: health.AboutReplica,
			Text: fmt.Sprintf("%d replicas and clients lag or wait", len(late)),
		})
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
	f := health.Finding{
		ID: "replica_lags", About: health.AboutReplica, Name: r.Name,
		Text: fmt.Sprintf("it reads the binlog %d s behind its end", r.LagSeconds),
		Next: "if the lag does not fall, check the client and the network to it",
	}
	if r.WaitsFor != "" {
		f.Text, f.Next = "it waits for "+r.WaitsFor, ""
	}
	return problemOf(f)
}

// Compare orders clients by name, and then by session.
func (r Reader) Compare(other Reader) int {
	return cmp.Or(cmp.Compare(r.Name, other.Name), cmp.Compare(r.Session, other.Session))
}
