package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/settings/config"
)

// replicaBoxes returns the managed servers apart from the source, and the other clients. They are in
// the order of their nodes, so that no lines cross. total counts both.
func (t topology) replicaBoxes(nodes []box) (out []box, total int) {
	others := slices.Clone(t.Readers)
	for _, l := range t.Servers {
		if l.Source || l.Name == t.Source.Name {
			continue
		}
		is := func(r api.Reader) bool { return r.Server == l.Name }
		var session *api.Reader
		if i := slices.IndexFunc(t.Readers, is); i >= 0 {
			session = &t.Readers[i]
		}
		out, others = append(out, t.serverBox(l, session)), slices.DeleteFunc(others, is)
	}
	total = len(out) + len(others)
	for _, m := range t.Nodes {
		out = append(out, t.readerBoxes(m.Name, others)...)
	}
	rank := func(b box) int { // a server without a node comes first
		return slices.IndexFunc(nodes, func(node box) bool { return node.ID == b.From })
	}
	slices.SortStableFunc(out, func(a, b box) int { return cmp.Compare(rank(a), rank(b)) })
	return out, total
}

// serverBox returns the one box of a managed server. session is nil if no node has reported it.
func (t topology) serverBox(l fleet.Listed, session *api.Reader) box {
	b := t.box("server", l.Name, "")
	b.Facts = []string{l.Address()}
	if l.Priority != "" {
		b.Facts = append(b.Facts, "Failover priority: "+l.Priority.String())
	}
	if l.Compared != nil {
		differs := l.Error != "" || l.Findings.Contains(health.RowsDiffer) // a server that is down has no findings
		b.Facts = append(b.Facts, "Rows last compared: "+l.Compared.Text(differs))
	} else {
		b.Facts = append(b.Facts, "Rows not compared since it became a replica")
	}
	if l.Error != "" { // a session that it has left behind says nothing
		b.State, b.Level = l.Failure(), bad
		return b
	}
	t.judgeServer(&b, l)
	reads := t.withoutSession()
	if r := session; r != nil {
		reads, b.From, b.Edge = "reads from "+r.Node, "node-"+r.Node, config.FormatSize(r.Rate)+"/s"
		b.Facts = append(b.Facts, t.sessionFacts(*r)...)
		b.Actions = append(b.Actions, t.kill(*r))
		if r.Late() && len(b.Problems) == 0 {
			b.State, b.Level, b.Problems = "lags or waits at "+r.Node, warn, []api.Problem{r.Problem()}
		}
	}
	if l.State == nil {
		b.Detail = reads
		return b
	}
	b.Detail = join(applyLag(l), reads, l.State.Version)
	if threads := l.State.Threads; threads != nil && threads.ApplierError != "" {
		b.Detail = threads.ApplierError + "\n" + b.Detail
	}
	return b
}

// withoutSession describes a server that no report lists as a client. Nodes report only while a console
// is open, so the first page lacks their clients.
func (t topology) withoutSession() string {
	text := "reads from no node"
	for _, m := range t.Nodes {
		switch _, reported := t.Flags[m.Name]; {
		case reported:
		case m.Up:
			return "not known yet from which node it reads"
		default:
			text = "reads from no node that is up"
		}
	}
	return text
}

// applyLag returns how far the data of a server that answers is behind.
func applyLag(l fleet.Listed) string {
	if t := l.State.Threads; t != nil && t.LagSeconds != nil && l.State.Replicating {
		return "apply lag " + span(float64(*t.LagSeconds))
	}
	if l.Lacks.IsEmpty() {
		return "has all transactions"
	}
	return "lacks " + count(uint64(l.Lacks.Count()), "transaction")
}

// judgeServer sets the state and the commands of a managed server that answers.
func (t topology) judgeServer(b *box, l fleet.Listed) {
	rejoin := []action{t.action("Make it a replica again", "server", "rejoin", l.Name)}
	idle := l.State != nil && !l.State.Replicating
	dry := t.action("Check a switch", "switchover", l.Name, "--dry-run")
	switch {
	case t.switching():
		b.State, b.Level = "switch in progress", ""
	case l.Findings.Contains("errant_transactions"):
		b.State, b.Actions = "has errant transactions", rejoin
	case idle && l.State.Threads != nil && l.State.Threads.Applying:
		b.State, b.Level = "receiver stopped", bad
	case idle && l.State.Threads != nil:
		b.State, b.Level = "applier stopped", bad
	case l.Priority.Rank() == 0 && !idle:
		b.State = "never takes over"
		b.Actions = []action{t.action("Make it a candidate", "server", "change", l.Name, "--priority", "50")}
	case !t.hasLeader():
		b.State, b.Level = "answers", ""
	case !t.Source.Alive:
		b.State, b.Level = "answers", ""
		if l.Name == t.Failover.To {
			b.State, b.Level = "can take over", good
		}
		b.Actions = []action{t.failover("If the source is lost, replace it", "--to", l.Name)}
	case idle && l.State.ReadOnly:
		b.State, b.Actions = "is not a replica", rejoin
	case l.Obstacle != "":
		b.State, dry.Result = "cannot take over", l.Name+" cannot become the source: "+l.Obstacle
		b.Actions = []action{dry}
		if l.OnlyFailover {
			b.State = "can take over only in a failover"
		}
	default:
		b.State, dry.Result = "can take over", l.Name+" can become the source"
		if len(b.Problems) > 0 {
			b.State = gist(b.Problems[0])
		} else if t.Failover.Code == verdict.FailoverBlocked {
			b.State += ", but not automatically"
		}
		if len(l.Warnings) > 0 {
			dry.Result += ", but: " + strings.Join(l.Warnings, "; ")
		}
		b.Actions = []action{dry, t.action("Make it the source", "switchover", l.Name)}
	}
}

func (t topology) sessionFacts(r api.Reader) []string {
	return append([]string{
		fmt.Sprintf("Session from %s, account %s, server id %d", r.Address, r.User, r.ServerID),
		fmt.Sprintf("State: %s, %s not sent yet", r.State, config.FormatSize(r.LagBytes)),
	}, t.grantFacts(r.User)...)
}

// grantFacts returns the table grants of the accounts with one of some user names.
func (t topology) grantFacts(users ...string) (facts []string) {
	for _, a := range t.Partial {
		if slices.Contains(users, a.User) {
			facts = append(facts, "Account "+a.User+"@"+a.Host+" gets only "+strings.Join(a.Tables, ", "))
		}
	}
	return facts
}

func (t topology) kill(r api.Reader) action {
	return t.actionOn(r.Node, "End its session, on "+r.Node, "replica", "kill", r.Session)
}

// maxBoxes is how many clients of a node get a box each. More are one group.
const maxBoxes = 5

// readerBoxes returns those of some clients that read from a node. Their order does not follow the lag,
// because a button must not move away under the pointer.
func (t topology) readerBoxes(node string, all []api.Reader) (out []box) {
	readers := slices.DeleteFunc(slices.Clone(all), func(r api.Reader) bool { return r.Node != node })
	slices.SortFunc(readers, api.Reader.Compare)
	if len(readers) > maxBoxes {
		return []box{t.groupBox(node, readers)}
	}
	for _, r := range readers {
		b := box{
			ID: readerID(r), Name: r.Name, State: "reads from " + node, Level: good, From: "node-" + node,
			Edge: flow(r.Rate, float64(r.LagSeconds)), Facts: t.sessionFacts(r), Actions: []action{t.kill(r)},
		}
		if r.UUID != "" && r.Server == "" {
			b.Detail = "apply lag not known: not a managed server"
		}
		if r.Late() {
			b.State, b.Level, b.Problems = "lags or waits at "+node, warn, []api.Problem{r.Problem()}
		}
		out = append(out, b)
	}
	return out
}

func readerID(r api.Reader) string { return fmt.Sprintf("reader-%s-%d", r.Node, r.Session) }

// groupBox returns one box for many clients. The late ones come first.
func (t topology) groupBox(node string, readers []api.Reader) box {
	var late, others []readerRow
	var rate uint64
	var lag uint32
	var users []string
	for _, r := range readers {
		users = append(users, r.User)
		rate, lag = rate+r.Rate, max(lag, r.LagSeconds)
		row := readerRow{
			ID: readerID(r), Name: r.Name + " (" + r.User + ")", State: r.State, Late: r.Late(),
			Lag:     span(float64(r.LagSeconds)) + ", " + config.FormatSize(r.LagBytes),
			Command: t.kill(r).Command,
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
		ID: "readers-" + node, Name: fmt.Sprintf("%d at %s", len(readers), node), State: "none lags", Level: good,
		From: "node-" + node, Edge: flow(rate, float64(lag)), Rows: append(late, others...),
		Facts: append(t.grantFacts(users...), "To end a session, run its command on "+node+"."),
	}
	if len(late) > 0 {
		b.State, b.Level = fmt.Sprintf("%d lag or wait", len(late)), warn
	}
	return b
}
