package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/settings/config"
)

// level is the colour of a part of a page. It is "" if there is nothing to judge.
type level string

const (
	good level = "good"
	warn level = "warn"
	bad  level = "bad"
)

// box is a part of the topology. Its Name, State and Detail are always shown, and the rest after a click.
type box struct {
	ID, Name, State, Detail string
	Level                   level
	// From is the ID of the box that sends the binlog to this one. Edge has the rate and the lag.
	From, Edge string
	Child      bool // drawn below From, not beside it
	Problems   []api.Problem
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

// topology draws the parts of an api.Topology as boxes.
type topology api.Topology

// action returns a command for the machine of the node that shows the page.
func (t topology) action(label string, words ...any) action {
	return t.actionOn(t.Node, label, words...)
}

// failover returns the command for a failover, with what the operator would have to accept.
func (t topology) failover(label string, args ...any) action {
	words := append([]any{"failover"}, args...)
	if t.Verdict.Failover.DespiteLoss {
		label, words = label+", and risk confirmed commits", append(words, "--despite", verdict.LossRefusal)
	}
	return t.action(label, words...)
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

// join returns the parts of a line that are not empty.
func join(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), " · ")
}

func (t topology) leads(m cluster.MemberStatus) bool { return m.Leader && m.Up }

func (t topology) hasLeader() bool { return slices.ContainsFunc(t.Nodes, t.leads) }

func (t topology) switching() bool { return t.Switch != nil && !t.Switch.Ended() }

// box returns a box with its problems.
func (t topology) box(about, name, state string) box {
	b := box{ID: about + "-" + name, Name: name, State: state, Level: good}
	key := api.Problem{About: about, Name: name}.Key()
	for _, p := range t.Problems {
		if p.Key() == key || p.Cause == key {
			b.Problems, b.Level = append(b.Problems, p), warn
		}
	}
	return b
}

// gist returns a problem as the state of a box.
func gist(p api.Problem) string { return short(60, p.Brief) }

func (t topology) sourceBox() box {
	s := t.Source
	b := t.box("source", cmp.Or(s.Name, s.Address), "connected")
	b.ID = "source"
	if s.Address == "" {
		b.Name, b.State, b.Level = "No source", s.State, ""
		return b
	}
	b.Detail = join(s.Address, s.Version)
	switch {
	case t.switching():
		b.State, b.Level = "switch in progress, step: "+string(t.Switch.Step), warn
	case s.Alive:
		if len(b.Problems) > 0 {
			b.State += ", " + gist(b.Problems[0])
		}
		b.Facts = []string{"Semi-sync: " + s.SemiSync}
		b.Actions = []action{t.action("Stop following it", "source", "stop")}
	case s.State == api.SourceStopped:
		b.State, b.Level = "replication is stopped", bad
		b.Actions = []action{t.action("Follow it again", "source", "start")}
	case !t.hasLeader():
		b.State, b.Level = "not followed without a leader", ""
	default:
		b.State, b.Level = "not connected", bad
		if len(t.Servers) > 1 {
			b.Actions = []action{t.failover("If it is lost, replace it")}
		}
	}
	if sw := t.Switch; sw != nil && sw.Ended() {
		b.Facts = append(b.Facts, lastSwitch(sw))
	}
	return b
}

// lastSwitch describes a switch that has ended. It leaves out the stored error, whose advice may be out of date.
func lastSwitch(sw *roster.Switch) string {
	text := fmt.Sprintf("Last switch, to %s, begun %s UTC: %s", cmp.Or(sw.To, "another server"), utc(sw.Started),
		sw.Step)
	switch {
	case sw.Step == roster.StepFailed:
		text += ". Its event has the cause"
	case sw.Error != "":
		text += ". Its event says what remained to be done at that time"
	}
	return text
}

// nodeBoxes returns the nodes, the leader first, and the archive.
func (t topology) nodeBoxes() (out []box) {
	nodes := slices.Clone(t.Nodes)
	if i := slices.IndexFunc(nodes, t.leads); i > 0 {
		nodes = slices.Concat(nodes[i:i+1], nodes[:i], nodes[i+1:])
	}
	for _, m := range nodes {
		out = append(out, t.nodeBox(m))
	}
	if t.Archive != nil {
		out = append(out, t.archiveBox())
	}
	return out
}

func (t topology) nodeBox(m cluster.MemberStatus) box {
	b := t.box("node", m.Name, "voter")
	if m.Address != "" {
		b.Facts = []string{m.Address}
	}
	if !t.leads(m) && t.hasLeader() {
		b.From, b.Child = "node-"+t.Leader, true
	}
	switch {
	case !m.Up:
		b.State, b.Level = "down", bad
		return b
	case m.Leader:
		b.State = "leader"
		if t.Source.Address != "" {
			b.From = "source"
		}
		if s := t.Source; s.Alive && s.SecondsBehind != nil {
			b.Edge = flow(s.Rate, *s.SecondsBehind)
		}
	case m.Learner:
		b.State = "learner"
	case t.hasLeader():
		b.Actions = []action{t.action("Make it the leader", "node", "transfer", m.Name)}
	}
	if !m.Self {
		b.Actions = append(b.Actions, t.actionOn(m.Name, "Get the address of its console, on "+m.Name, "console"))
	}
	if p, known := t.Processes[m.Name]; known {
		b.Detail = join(p.Version, "up "+span(t.Now.Sub(p.Started).Seconds()), free(p))
	}
	// The nodes report only twice a second. So one that has what was there a moment ago is up to date.
	switch lag := t.Applied - min(t.Applied, m.Applied); {
	case m.Hangs:
		b.State, b.Level = b.State+", disk hangs", bad
	case m.Full:
		b.State, b.Level = b.State+", disk full", bad
	case m.Installing != nil:
		b.State, b.Level = b.State+", fetches the log", warn
	case len(b.Problems) > 0:
		b.State += ", " + gist(b.Problems[0])
	case m.Leader || !t.hasLeader():
	case lag > 0:
		b.State += fmt.Sprintf(", %d entries behind", lag)
	default:
		b.State += ", up to date"
	}
	return b
}

// free returns the free space of a node's disk, or "" if it is not known.
func free(p api.Process) string {
	if p.Total == 0 {
		return ""
	}
	return config.FormatSize(p.Free) + " free"
}

func (t topology) archiveBox() box {
	a := t.Archive
	b := t.box("archive", "", span(a.BehindSeconds)+" behind")
	b.Name, b.Facts = "Archive", []string{a.URL}
	b.Actions = []action{t.action("List its files", "archive", "list")}
	if !t.hasLeader() {
		b.State, b.Level = "not known without a leader", ""
		return b
	}
	b.From, b.Child = "node-"+t.Leader, true
	if a.Files > 0 {
		b.Detail = config.FormatSize(a.Bytes) + " in " + count(uint64(a.Files), "whole file")
	}
	if s := a.Backups; s.Any() {
		b.Facts = append(b.Facts, config.FormatSize(s.Bytes)+" in "+count(uint64(s.Count), "backup"), s.Tested())
	}
	switch {
	case a.Error != "":
		b.State, b.Level = "failing", bad
	case len(b.Problems) > 0:
		b.State = gist(b.Problems[0])
	}
	return b
}

func (t topology) slotBoxes() (out []box) {
	for _, s := range t.Slots {
		b := t.box("slot", s.Name, s.State())
		b.Facts = []string{"Account " + s.User + ", keeps the binlog from " + s.File + " on"}
		b.Facts = append(b.Facts, t.grantFacts(s.User)...)
		b.Actions = []action{t.action("Drop it", "slot", "drop", s.Name)}
		switch {
		case s.Lost != "":
			b.Level, b.Facts = bad, nil
		case !s.Connected:
			b.State = "consumer not connected"
			if len(b.Problems) == 0 {
				b.Level = ""
			}
			b.Facts = append(b.Facts, "The slot is lost at "+
				config.FormatSize(s.MaxBytes)+" or "+span(float64(s.MaxSeconds)))
		}
		if s.HeldBytes > 0 {
			b.State += ", keeps " + config.FormatSize(s.HeldBytes)
		}
		out = append(out, b)
	}
	return out
}
