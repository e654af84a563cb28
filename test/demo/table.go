package demo

import (
	"fmt"
	"strings"
	"time"

	"kingbus/internal/mysql/gtid"
)

// draw shows the newest sample, on a terminal as a table, and otherwise as one line every few
// seconds. what says what the demo is doing.
func (d *demo) draw(what string) {
	elapsed := d.view.elapsed()
	if d.view.live() {
		columns, _ := d.view.size()
		d.view.redraw(d.table(elapsed, what, columns))
		return
	}
	if d.lastLine.IsZero() || time.Since(d.lastLine) >= lineEvery {
		d.lastLine = time.Now()
		d.view.line("%s", d.oneLine(elapsed, what))
	}
}

// wide is the number of columns from which on the table shows more.
const wide = 110

// table returns the lines of the live view.
func (d *demo) table(elapsed time.Duration, what string, columns int) []string {
	w := d.watch
	s := w.now()
	if what == "" {
		what = fmt.Sprintf("%d applications write, at most %d transactions per second", d.cfg.Writers, d.cfg.Rate)
	}
	if d.cfg.Duration > 0 {
		elapsed = min(elapsed, d.cfg.Duration)
		what = fmt.Sprintf("of %s   %s", clock(d.cfg.Duration), what)
	}
	lines := []string{
		fmt.Sprintf("  %s %s", clock(elapsed), what), "",
		fmt.Sprintf("  %-8s %12s %10s %8s", "", "transactions", "per second", "missing"),
	}
	row := func(name string, at func(*sample) gtid.Set, lag, text string) {
		lines = append(lines, fmt.Sprintf(
			"  %-8s %12s %10.0f %8s  %s", name, number(at(&s).Count()), between(w.history[0], s, at), lag, text,
		))
	}
	row(s.source.name, atSource, "", s.source.role())
	for i := range s.nodes {
		n := &s.nodes[i]
		text := fmt.Sprintf("%-8s pid %d", n.role(), n.process.pid)
		if !n.process.alive {
			text = fmt.Sprintf(
				"%-8s back in %v",
				n.role(),
				n.process.ended.Add(d.nodes[i].delay).Sub(s.when).Round(time.Second),
			)
		}
		if columns >= wide {
			text = fmt.Sprintf("%-26s %s, %s", text, d.nodes[i].mysql, size(uint64(n.memory)))
		}
		row(n.name, atNode(i), number(s.nodeLag(i)), text)
	}
	for i, r := range s.replicas {
		row(r.name, atReplica(i), number(s.replicaLag(i)), r.link())
	}
	for _, f := range d.former {
		lines = append(lines, fmt.Sprintf("  %-8s %12s %10s %8s  %s", f.Name, "", "", "", f.state()))
	}
	return append(append(lines, ""), d.remarks(&s)...)
}

// remarks returns the lines below the table: the lag, and errors.
func (d *demo) remarks(s *sample) []string {
	current, _ := d.watch.lag.now()
	lines := []string{"  All replicas have a transaction " + milliseconds(current) + " after its commit."}
	for i := range s.nodes {
		if trouble := s.trouble(i); trouble != "" {
			lines = append(lines, "  "+s.nodes[i].name+": "+trouble)
		}
	}
	for _, r := range s.replicas {
		if r.error != "" {
			lines = append(lines, "  "+r.name+": "+r.error)
		}
	}
	return lines
}

// oneLine returns the content of the table as one line.
func (d *demo) oneLine(elapsed time.Duration, what string) string {
	s := d.watch.now()
	servers := []string{s.source.name + " " + s.source.role()}
	add := func(name, role string, lag uint64, trouble string) {
		lacks := ""
		if lag > 0 {
			lacks = "lacks " + number(lag)
		}
		servers = append(servers, strings.Join(nonEmpty(name, role, lacks, trouble), " "))
	}
	for i := range s.nodes {
		add(s.nodes[i].name, s.nodes[i].role(), s.nodeLag(i), s.trouble(i))
	}
	for i, r := range s.replicas {
		add(r.name, r.link(), s.replicaLag(i), r.error)
	}
	text := fmt.Sprintf("%s  %s, %.0f/s: %s", clock(elapsed), transactions(s.source.set.Count()),
		between(d.watch.history[0], s, atSource), strings.Join(servers, ", "))
	return strings.Join(nonEmpty(text, what), "; ")
}

func nonEmpty(texts ...string) (out []string) {
	for _, t := range texts {
		if t != "" {
			out = append(out, t)
		}
	}
	return out
}

// role returns the role or state of the source in one word.
func (s *sourceSample) role() string {
	if s.err != nil {
		return "DOWN"
	}
	return "source"
}

// role returns the role or state of a node in one word.
func (n *nodeSample) role() string {
	switch {
	case !n.process.alive:
		return "DOWN"
	case n.err != nil && n.heard == n.process.starts:
		return "SILENT"
	case n.err != nil:
		return "starting"
	case n.status.Cluster.Stale:
		return "stale"
	case len(n.status.Cluster.Members) < 2:
		return "alone"
	case n.status.Node.Leader:
		return "LEADER"
	}
	return string(n.status.Cluster.Role)
}

// trouble returns the problem of a node that answers, unless the role of the node or of the source
// already shows it.
func (s *sample) trouble(i int) string {
	n, st := &s.nodes[i], &s.nodes[i].status
	switch {
	case !n.answers() || st.Cluster.Stale || s.source.err != nil:
		return ""
	case !st.Ready:
		return strings.Join(st.Reasons, "; ")
	case st.Node.Leader && !st.Source.Connected && st.Source.Error != "":
		return st.Source.State + ": " + st.Source.Error
	}
	return ""
}

// link returns the node that a replica follows.
func (r *replicaSample) link() string {
	switch {
	case r.connected:
		return "replica of " + r.node
	case r.node == "":
		return "replica of none"
	case r.stopped:
		return "stopped at " + r.node
	}
	return "connecting to " + r.node
}
