package fleet

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/replication/source"
)

// Promoted returns the managed server that kingbus should follow in place of a source that accepts no
// writes. Another tool has promoted that server, or all members of its cluster accept writes. Promoted
// also replaces a member whose binlog begins too late.
func (f *Fleet) Promoted(ctx context.Context) (Choice, error) {
	list, err := f.Roles(ctx)
	link, now := f.Host.Link(), f.Stream.Status()
	for i := range list { // replication does not bring imported transactions, so waiting does not help
		list[i].Lacks = list[i].Lacks.Subtract(now.Imported)
	}
	var c Choice
	followed := source.NodeFollowed(now.Source)
	if stuck := f.poller.markLate(list, link, now); stuck != nil {
		other := otherMember(list, *stuck, followed)
		if !other.state.ReadOnly {
			c.member = other.Name
		}
		if other.Name != "" && link.Refusal == source.KindLostHistory { // another refusal can mean a divergence
			c.Name, c.Secondary = other.Name, other.state.ReadOnly
			return c, err
		}
	}
	c.Name, c.why = chooseWritable(list, followed, link.Followed && !link.Silent())
	if from, known := f.LastSource(); known && from.Name == c.Name {
		c.Name = "" // kingbus already tries to follow it, or it only has the server_id of the source
		if !slices.ContainsFunc(list, func(l Listed) bool { return l.Address() == f.Host.Source() }) {
			c.why = f.UnmanagedError().Error()
		}
	}
	return c, err
}

// Choice is the result of Promoted.
type Choice struct {
	// Name is the server to follow, or "" if kingbus should stay where it is.
	Name string
	// Secondary means that the server is read-only. It only supplies the binlog that its primary lacks.
	Secondary bool
	// why has the reason and the next step if servers accept writes, and kingbus follows none.
	why string
	// member is that of Alternatives.
	member string
}

// chooseWritable is the decision of Promoted. followed is the source, and linked means that its binlog
// still arrives.
func chooseWritable(list []Listed, followed source.Node, linked bool) (name, why string) {
	var writable []Listed
	var reasons []string
	for _, l := range list {
		switch {
		case !l.state.Knows(instance.Channels) && !l.Source: // it may be a replica
		case l.State == nil || l.State.ReadOnly || l.State.Replicating && !l.Source:
		case l.seen.Crash != "" && !l.Source:
			reasons = append(reasons, l.Name+": "+health.Crashed(l.Name, l.seen.Crash, l.Maria()).Line())
		case l.partial.ID != "" && !l.Source:
			reasons = append(reasons, l.Name+": "+l.partial.Finding(l.Name).Line())
		case l.Inconsistent:
		case l.state.Member.CutOff:
			reasons = append(reasons, l.Name+": it is cut off from the majority of its cluster")
		case l.Source && !l.late:
			return "", ""
		default:
			writable = append(writable, l)
		}
	}
	// That other members of a cluster accept writes says nothing about a source that does not answer.
	answers := slices.ContainsFunc(list, func(l Listed) bool { return l.Source })
	several := len(writable) > 1
	if several && linked && !answers {
		return "", ""
	}
	if several && !oneCluster(writable) {
		var names []string
		for _, l := range writable {
			names = append(names, l.Name)
		}
		return "", fmt.Sprintf("%s accept writes, and are not members of one cluster. Choose one with "+
			"`kingbus switchover NAME --promoted`", strings.Join(names, ", "))
	}
	for _, l := range writable {
		reason := l.unfit(followed, several)
		if reason == "" {
			return l.Name, ""
		}
		reasons = append(reasons, l.Name+": "+reason)
	}
	return "", strings.Join(reasons, "; ")
}

// oneCluster reports whether all servers are members of the same cluster.
func oneCluster(list []Listed) bool {
	cluster := list[0].state.Member.Cluster
	return cluster != "" && !slices.ContainsFunc(list, func(l Listed) bool { return l.state.Member.Cluster != cluster })
}

// unfit returns why kingbus does not follow a server that accepts writes, or "". several means that
// other members of its cluster accept writes, too.
func (l Listed) unfit(followed source.Node, several bool) string {
	byHand := ". `kingbus switchover " + input.Shell(l.Name) + " --promoted` follows it anyway"
	switch p := l.node.Unfit(followed); {
	case l.late:
		return "its binlog begins after the last transaction that kingbus has"
	case p != nil:
		return p.Reason + ". To go on, " + p.Action
	case !l.Lacks.IsEmpty() && l.node.Cluster != "":
		return "it lacks transactions that kingbus has: " + l.Lacks.Line() + ". To go on, " + source.GaleraBehind
	case !l.Lacks.IsEmpty():
		return "it lacks transactions that kingbus has: " + l.Lacks.Line() + ". Wait until it has applied them, " +
			"or let it replicate them from kingbus"
	case several && followed.Cluster != "" && l.state.Member.Cluster != followed.Cluster:
		return "it is not in the Galera cluster of the source. `kingbus switchover " + input.Shell(l.Name) +
			" --promoted` chooses it"
	case several && l.state.Member.Unsynced != "":
		return l.state.Member.Unsynced + byHand
	}
	return ""
}
