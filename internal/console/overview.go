package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/input"
	"kingbus/internal/meter"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/settings/config"
	"kingbus/internal/switchover"
	"kingbus/internal/verdict"
)

// overview is what the first page of the console shows: a Topology as boxes, and the slowest
// commits.
type overview struct {
	admin.Topology
	SourceBox                                      box
	ServerBoxes, NodeBoxes, ReaderBoxes, SlotBoxes []box
	Slowest                                        []slowCommit
}

// box is a part of the topology. Its Name and State are always shown, and the rest after a click.
type box struct {
	ID, Name, State string
	Level           string // good, warn, bad, or "" if there is nothing to judge
	// From is the ID of the box that sends the binlog to this one. Edge has the rate and the lag.
	From, Edge string
	Child      bool // drawn below From, not beside it
	Problems   []admin.Problem
	Facts      []string
	Actions    []action
	Rows       []readerRow // the clients of a group
}

// action is a command to copy. Result is what its dry run says.
type action struct{ Label, Command, Result string }

// readerRow is a client in a group.
type readerRow struct {
	ID, Name, Lag, State, Command string
	Late                          bool
}

// topology draws the parts of an admin.Topology as boxes.
type topology admin.Topology

// action returns a command for the machine of the node that shows the page.
func (t topology) action(label string, words ...any) action {
	return t.actionOn(t.Node, label, words...)
}

// actionOn returns a command for the machine of a node, which may have several nodes.
func (t topology) actionOn(node, label string, words ...any) action {
	command := "kingbus"
	for _, word := range words {
		command += " " + input.Shell(fmt.Sprint(word))
	}
	for _, flag := range t.Flags[node] {
		command += " " + input.Shell(flag)
	}
	return action{Label: label, Command: command}
}

// flow describes an edge.
func flow(rate uint64, behind float64) string {
	return config.FormatSize(rate) + "/s, " + span(behind) + " behind"
}

func newOverview(of admin.Topology, seconds []meter.Second) overview {
	t := topology(of)
	o := overview{Topology: of, SourceBox: t.sourceBox(), Slowest: slowestOf(seconds)}
	for _, l := range t.Servers {
		if !l.Source && l.Name != t.Source.Name {
			o.ServerBoxes = append(o.ServerBoxes, t.serverBox(l))
		}
	}
	nodes := slices.Clone(t.Nodes)
	if i := slices.IndexFunc(nodes, t.leads); i > 0 {
		nodes = slices.Concat(nodes[i:i+1], nodes[:i], nodes[i+1:])
	}
	for _, m := range nodes {
		o.NodeBoxes = append(o.NodeBoxes, t.nodeBox(m))
		o.ReaderBoxes = append(o.ReaderBoxes, t.readerBoxes(m.Name)...)
	}
	if t.Archive != nil {
		o.NodeBoxes = append(o.NodeBoxes, t.archiveBox())
	}
	o.SlotBoxes = t.slotBoxes()
	return o
}

func (t topology) leads(m cluster.MemberStatus) bool { return m.Leader && m.Up }

// box returns a box with its problems.
func (t topology) box(about, name, state string) box {
	b := box{ID: about + "-" + name, Name: name, State: state, Level: "good"}
	for _, p := range t.Problems {
		if p.About == about && p.Name == name {
			b.Problems, b.Level = append(b.Problems, p), "warn"
		}
	}
	return b
}

func (t topology) sourceBox() box {
	s := t.Source
	b := t.box("source", cmp.Or(s.Name, s.Address), "connected")
	b.ID = "source"
	if s.Address == "" {
		b.Name, b.State, b.Level = "No source", s.State, ""
		return b
	}
	b.Facts = []string{s.Address, "Version: " + cmp.Or(s.Version, "not known")}
	switch {
	case s.Alive:
		if len(b.Problems) > 0 {
			b.State += ", with a problem"
		}
		b.Facts = append(b.Facts, "Semi-sync: "+s.SemiSync)
		b.Actions = []action{t.action("Stop following it", "source", "stop")}
	case s.State == admin.SourceStopped:
		b.State, b.Level = s.State, "bad"
		b.Actions = []action{t.action("Follow it again", "source", "start")}
	default:
		b.State, b.Level = "not connected", "bad"
		if len(t.Servers) > 1 {
			b.Actions = []action{t.action("If it is lost, replace it", "source", "failover")}
		}
	}
	if sw := t.Switch; sw != nil && sw.Ended() {
		text := fmt.Sprintf("Last switch, to %s: %s", cmp.Or(sw.To, "another server"), sw.Step)
		b.Facts = append(b.Facts, strings.TrimSuffix(text+". "+sw.Error, ". "))
	}
	return b
}

func (t topology) serverBox(l switchover.Listed) box {
	state := "can take over"
	if t.Failover.Code == verdict.FailoverBlocked {
		state += ", but not automatically"
	}
	b := t.box("server", l.Name, state)
	b.Facts = []string{l.Address()}
	dry := t.action("Check a switch", "source", "switch", l.Name, "--dry-run")
	switch {
	case l.Error != "":
		b.State, b.Level = "does not answer", "bad"
		return b
	case !l.Errant.IsEmpty():
		b.State = "has errant transactions"
		b.Actions = []action{t.action("Make it a replica again", "server", "rejoin", l.Name)}
		return b
	case !t.Source.Alive:
		b.State, b.Level = "answers", ""
		b.Actions = []action{t.action("If the source is lost, replace it", "source", "failover", "--to", l.Name)}
		return b
	case l.Obstacle != "":
		b.State, dry.Result = "cannot take over", l.Name+" cannot become the source: "+l.Obstacle
	case len(l.Warnings) > 0:
		dry.Result = l.Name + " can become the source, but: " + strings.Join(l.Warnings, "; ")
	default:
		dry.Result = l.Name + " can become the source"
	}
	b.Actions = []action{dry, t.action("Make it the source", "source", "switch", l.Name)}
	return b
}

func (t topology) nodeBox(m cluster.MemberStatus) box {
	b := t.box("node", m.Name, "voter")
	if m.Address != "" {
		b.Facts = []string{m.Address}
	}
	switch {
	case !m.Up:
		b.State, b.Level = "down", "bad"
	case m.Leader:
		if b.State = "leader"; t.Source.Address != "" {
			b.From = "source"
		}
		if s := t.Source; s.Alive && s.SecondsBehind != nil {
			b.Edge = flow(s.Rate, *s.SecondsBehind)
		}
	case m.Learner:
		b.State = "learner"
	default:
		b.Actions = []action{t.action("Make it the leader", "node", "transfer", m.Name)}
	}
	if !t.leads(m) && slices.ContainsFunc(t.Nodes, t.leads) {
		b.From, b.Child = "node-"+t.Leader, true
	}
	// The nodes report only twice a second. So one that has what was there a moment ago is up to date.
	switch lag := t.Applied - min(t.Applied, m.Applied); {
	case !m.Up:
	case m.Hangs:
		b.State, b.Level = b.State+", disk hangs", "bad"
	case m.Full:
		b.State, b.Level = b.State+", disk full", "bad"
	case m.Installing != nil:
		b.State, b.Level = b.State+", fetches the log", "warn"
	case m.Leader:
	case lag > 0:
		b.State += fmt.Sprintf(", %d entries behind", lag)
	default:
		b.State += ", up to date"
	}
	return b
}

func (t topology) archiveBox() box {
	a := t.Archive
	b := t.box("archive", "", config.FormatSize(a.Bytes)+", "+span(a.BehindSeconds)+" behind")
	b.Name, b.Facts = "Archive", []string{a.URL}
	b.Actions = []action{t.action("List its files", "archive", "list")}
	if slices.ContainsFunc(t.Nodes, t.leads) {
		b.From, b.Child = "node-"+t.Leader, true
	}
	if !a.Newest.IsZero() {
		b.Facts = append(b.Facts, "Restorable: "+a.Oldest.UTC().Format(time.DateTime)+" to "+
			a.Newest.UTC().Format(time.DateTime)+" UTC")
	}
	if a.Error != "" {
		b.State, b.Level = "failing, "+b.State, "bad"
	}
	return b
}

// maxBoxes is how many clients of a node get a box each. More are one group.
const maxBoxes = 5

// readerBoxes returns the clients of a node. Their order does not follow the lag, because a button
// must not move away under the pointer.
func (t topology) readerBoxes(node string) (out []box) {
	readers := slices.DeleteFunc(slices.Clone(t.Readers), func(r admin.Reader) bool { return r.Node != node })
	slices.SortFunc(readers, admin.Reader.Compare)
	if len(readers) > maxBoxes {
		return []box{t.groupBox(node, readers)}
	}
	for _, r := range readers {
		b := box{
			ID: readerID(r), Name: r.Name, State: "reads from " + node, Level: "good", From: "node-" + node,
			Edge: flow(r.Rate, float64(r.LagSeconds)),
			Facts: []string{
				fmt.Sprintf("%s, account %s, server id %d", r.Address, r.User, r.ServerID),
				fmt.Sprintf("State: %s, %s behind", r.State, config.FormatSize(r.LagBytes)),
			},
			Actions: []action{t.actionOn(node, "End its session, on "+node, "replica", "kill", r.Session)},
		}
		if r.Late() {
			b.State, b.Level, b.Problems = "lags or waits at "+node, "warn", []admin.Problem{r.Problem()}
		}
		out = append(out, b)
	}
	return out
}

func readerID(r admin.Reader) string { return fmt.Sprintf("reader-%s-%d", r.Node, r.Session) }

// groupBox returns one box for many clients. The late ones come first.
func (t topology) groupBox(node string, readers []admin.Reader) box {
	var late, others []readerRow
	var rate uint64
	var lag uint32
	for _, r := range readers {
		rate, lag = rate+r.Rate, max(lag, r.LagSeconds)
		row := readerRow{
			ID: readerID(r), Name: r.Name + " (" + r.User + ")", State: r.State, Late: r.Late(),
			Lag:     span(float64(r.LagSeconds)) + ", " + config.FormatSize(r.LagBytes),
			Command: t.actionOn(node, "", "replica", "kill", r.Session).Command,
		}
		if r.WaitsFor != "" {
			row.State = "waits for " + r.WaitsFor
		}
		if row.Late {
			late = append(late, row)
		} else {
			others = append(others, row)
		}
	}
	b := box{
		ID: "readers-" + node, Name: fmt.Sprintf("%d at %s", len(readers), node), State: "none lags", Level: "good",
		From: "node-" + node, Edge: flow(rate, float64(lag)), Rows: append(late, others...),
		Facts: []string{"To end a session, run its command on " + node + "."},
	}
	if len(late) > 0 {
		b.State, b.Level = fmt.Sprintf("%d lag or wait", len(late)), "warn"
	}
	return b
}

func (t topology) slotBoxes() (out []box) {
	for _, s := range t.Slots {
		b := t.box("slot", s.Name, s.State())
		b.Facts = []string{"Account " + s.User + ", keeps the binlog from " + s.File + " on"}
		b.Actions = []action{t.action("Drop it", "slot", "drop", s.Name)}
		switch {
		case s.Lost != "":
			b.Level, b.Facts = "bad", nil
		case !s.Connected:
			b.Level = "warn"
			b.Facts = append(b.Facts, "Its consumer is not connected. The slot is lost at "+
				config.FormatSize(s.MaxBytes)+" or "+span(float64(s.MaxSeconds)))
		}
		if s.HeldBytes > 0 {
			b.State += ", holds back " + config.FormatSize(s.HeldBytes)
		}
		out = append(out, b)
	}
	return out
}

// slowCommit is one of the slowest commits.
type slowCommit struct {
	Time string
	meter.Commit
	// Slow is false if the commit is only among the slowest because all were fast.
	Slow bool
	Why  string
}

const (
	// maxSlowest is how many of the slowest commits are shown.
	maxSlowest = 10
	// slowTime is the time from which a commit is marked as slow, in microseconds.
	slowTime = 100_000
)

func slowestOf(seconds []meter.Second) (out []slowCommit) {
	worst := slices.Clone(seconds)
	slices.SortStableFunc(worst, func(a, b meter.Second) int {
		return cmp.Compare(b.Slowest.Steps.Sum(), a.Slowest.Steps.Sum())
	})
	for _, s := range worst[:min(len(worst), maxSlowest)] {
		steps := s.Slowest.Steps
		out = append(out, slowCommit{
			time.Unix(s.At, 0).UTC().Format(time.TimeOnly), s.Slowest, steps.Sum() >= slowTime, why(steps),
		})
	}
	return out
}

// why says what took most of a commit's time.
func why(s meter.Steps) string {
	took := func(us uint64, text string) string { return fmt.Sprintf("%.1f ms %s", float64(us)/1000, text) }
	switch s.Longest() {
	case "sync":
		return took(s.Sync, "writing to the leader's disk")
	case "quorum":
		return took(s.Quorum, "waiting for the other nodes: their disks, or the network")
	case "acknowledge":
		return took(s.Acknowledge, "until the acknowledgement: a busy leader, or replicas with quorum+N")
	}
	return took(s.Propose, "waiting for a place in the leader's log")
}
