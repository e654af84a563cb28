package demo

import (
	"fmt"
	"strings"
	"time"
)

// printHeader prints what will happen, or what a user can try. It fits a terminal of 80 columns.
func (d *demo) printHeader() {
	var b strings.Builder
	fmt.Fprintf(&b, "kingbus %s, MySQL %s\n\n", d.nodes[0].version, d.source.Server.Version)
	if d.cfg.Duration == 0 {
		d.suggest(&b)
	} else {
		d.tell(&b)
	}
	d.view.line("%s", b.String())
}

// tell writes what the servers are for, and what the demo will do to them.
func (d *demo) tell(b *strings.Builder) {
	var nodes, replicas, victims []string
	for _, k := range d.nodes {
		nodes = append(nodes, k.name)
	}
	for _, inst := range d.replicas {
		replicas = append(replicas, inst.Name)
	}
	fmt.Fprintf(b, "Applications write to the MySQL server %s, the source.\n", d.source.Name)
	if len(nodes) > 1 {
		fmt.Fprintf(b, "The kingbus nodes %s store its binlog.\n", list(nodes))
	}
	fmt.Fprintf(b, "Replicating from kingbus: %s.\n", list(replicas))
	for _, v := range d.plan(0) {
		victims = append(victims, v.name)
	}
	if len(victims) > 0 && d.cfg.KillEvery == 0 {
		fmt.Fprintf(b, "The demo kills %s.\n", strings.Join(victims, ", and then "))
	}
	fmt.Fprintf(b, "After %v, it undoes a DELETE without WHERE, and compares all servers.\n", d.cfg.Duration)
	d.showConsole(b)
}

// showConsole writes how to open the console.
func (d *demo) showConsole(b *strings.Builder) {
	if d.console != "" {
		fmt.Fprintf(b, "See it in a browser: %s\n", d.console)
		fmt.Fprintf(b, "That address works once, within a minute. This prints a new one:\n  %s\n", d.newConsole)
	}
}

// suggest writes where everything runs, and what a user can try.
func (d *demo) suggest(b *strings.Builder) {
	server := func(name, addr, what string) { fmt.Fprintf(b, "  %-4s %-16s %s\n", name, addr, what) }
	server(d.source.Name, d.source.Addr(), "MySQL, the source")
	for _, k := range d.nodes {
		server(k.name, k.mysql, "kingbus, http://"+k.admin+"/")
	}
	for _, inst := range d.replicas {
		server(inst.Name, inst.Addr(), "MySQL, a replica")
	}
	b.WriteString("\n")
	d.showConsole(b)
	fmt.Fprintf(b, "\nCtrl-C ends the demo. Try in another terminal:\n  cd %s\n", d.folder.Path)
	try := func(command, what string) { fmt.Fprintf(b, "  %-38s %s\n", command, what) }
	first := d.nodes[0]
	for _, k := range d.nodes {
		try("kill -9 "+fmt.Sprint(k.process().pid), "kill "+k.name+"; it restarts after "+k.delay.String())
	}
	try("kill -9 $(cat "+d.source.Name+".pid)", "kill the source; a replica takes over")
	try("./"+first.name+"-status", "the status of a node")
	try("./"+first.name+" -e 'SHOW BINARY LOGS'", "the mysql client; also ./"+d.source.Name)
	try("./"+first.name+"-binlog binlog.000001 | less", "the binlog, as mysqlbinlog gets it")
	try("tail -f "+first.name+".log", "the logs; also "+d.source.Name+".log …")
}

// list returns names in the form of a sentence.
func list(names []string) string {
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// printSummary prints the result. equal means that all servers were compared.
func (d *demo) printSummary(equal bool) {
	w := d.watch
	if len(w.history) == 0 {
		return
	}
	if d.view.live() {
		d.draw("")
		d.view.settle()
	}
	confirmed := uint64(0)
	for _, w := range d.writers {
		confirmed += uint64(w.confirmed)
	}
	_, worst := w.lag.now()
	d.view.line("\n  written    %s in %.0f s", transactions(confirmed), d.written.when.Sub(w.first.when).Seconds())
	d.view.line("  lag        at most %s, until all replicas had a transaction", seconds(worst))
	if d.pauses.leader > 0 {
		d.view.line("  no writes  for %s when %s was killed", seconds(d.pauses.leader), d.leaderName())
	}
	if d.pauses.source > 0 {
		d.view.line("  no writes  for %s when the source was killed", seconds(d.pauses.source))
	}
	if !equal {
		return
	}
	var names []string
	for _, inst := range d.servers() {
		names = append(names, inst.Name)
	}
	for _, k := range d.nodes {
		names = append(names, k.name)
	}
	d.view.line("\nEQUAL: %s have each confirmed transaction exactly once.", list(names))
}

func transactions(n uint64) string {
	if n == 1 {
		return "1 transaction"
	}
	return number(n) + " transactions"
}

func milliseconds(d time.Duration) string { return number(uint64(d.Milliseconds())) + " ms" }

func seconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }

func size(n uint64) string { return fmt.Sprintf("%.1f MB", float64(n)/1e6) }
