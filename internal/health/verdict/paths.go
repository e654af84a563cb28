package verdict

import (
	"fmt"
	"slices"
	"strings"
)

// Path is the way of applications through the primary-listen of one node.
type Path struct {
	Node string
	// Fault is why new connections fail, as the rest of a sentence about the node. It is "" if none is known.
	Fault string
	// Withdrawn means that the node is not ready, so load balancers avoid it. Down means that it stops or is silent.
	Withdrawn, Down bool
	// Unsure means that some applications may get through despite the fault.
	Unsure bool
	// Starting means that new connections wait until kingbus has made the restarted source writable.
	Starting bool
}

// PathNext is the next step for a Path with a fault.
const PathNext = "check the disk of the node, and its network path to the source. Its log has the errors"

// Orphans are the sessions that one node may have left at the source, and that the leader does not end. The leader
// reports them, so the names in JSON must not change.
type Orphans struct {
	Node string `json:"node"`
	// Why is the reason why they stay.
	Why string `json:"why"`
	// IDs has the first of Count sessions, beginning with those that hold row locks. There are none if the leader
	// cannot see the sessions.
	Count int      `json:"count,omitempty"`
	IDs   []uint64 `json:"ids,omitempty"`
	// Harm says how they block writers, or is "".
	Harm string `json:"harm,omitempty"`
}

// Text describes the sessions.
func (o Orphans) Text() string {
	if o.Count == 0 {
		return fmt.Sprintf("the source may keep sessions from %s, with their locks: %s", o.Node, o.Why)
	}
	text := fmt.Sprintf(
		"the source keeps sessions from %s (%d), which kingbus does not end: %s",
		o.Node,
		o.Count,
		o.Why,
	)
	if o.Harm != "" {
		text += ". " + o.Harm
	}
	return text
}

// withStarting corrects a summary while the ports wait for a restarted source. Nobody should make it writable by hand
// then, because kingbus is about to do that.
func withStarting(out Summary, f Facts, s Situation) Summary {
	starting := slices.ContainsFunc(f.Paths, func(p Path) bool { return p.Starting })
	otherCause := out.Writes.Code == WritesBlocked && f.ClosedBy == ""
	if !starting || otherCause || !f.Linked || s.Leaderless != nil {
		return out
	}
	out.Headline = "applications cannot write"
	out.Writes = Writes{
		Code: WritesBlocked, Text: "the source has restarted, and kingbus has not made it writable yet",
		Since: out.Writes.Since, Next: "wait a few seconds. If it stays so, the log of the leader says why",
	}
	return out
}

// withPaths corrects a summary by what applications meet while kingbus receives the binlog.
func withPaths(out Summary, f Facts, s Situation) Summary {
	if out.Writes.Code == WritesBlocked || !f.Linked || f.Ending != EndUnknown || s.Leaderless != nil {
		return out
	}
	for _, o := range f.Orphans {
		if o.Harm != "" {
			out.Headline = "some applications cannot write to the source"
			out.Writes = Writes{Code: WritesBlocked, Text: o.Text(), Next: "`kingbus check` prints the KILL statements"}
			return out
		}
	}
	var faults, ready []string
	var unsure, up bool
	for _, p := range f.Paths {
		if p.Fault == "" {
			continue
		}
		faults, unsure, up = append(faults, p.Node+" "+p.Fault), unsure || p.Unsure, up || !p.Down
		if !p.Withdrawn && !p.Down && !p.Unsure {
			ready = append(ready, p.Node)
		}
	}
	text, all := strings.Join(faults, "; "), len(faults) > 0 && len(faults) == len(f.Paths)
	switch {
	case all && !unsure:
		out.Headline = "applications cannot connect through any node"
		out.Writes = Writes{Code: WritesBlocked, Text: "no node forwards applications: " + text, Next: PathNext}
	case len(ready) > 0: // load balancers still choose these nodes
		out.Headline = "applications cannot connect through " + list(ready)
		out.Writes = Writes{Code: WritesBlocked, Text: text, Next: PathNext}
	case all:
		out.Headline = unknownHeadline
		out.Writes = Writes{Code: WritesUnknown, Text: "new connections may fail at all nodes: " + text, Next: PathNext}
	case up && out.Writes.Code == WritesFree:
		out.Headline += ", but not through each node"
		out.Writes.Text += ". But " + text
	}
	return out
}
