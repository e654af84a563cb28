package past

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// rows has the ids of rows, and a description of each.
type rows map[int]string

// lack returns an error if some of the wanted rows are missing.
func (r rows) lack(wanted rows) error {
	missing := slices.DeleteFunc(slices.Sorted(maps.Keys(wanted)), func(id int) bool { return r[id] != "" })
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%d of %d rows are missing, first %d (%s)",
		len(missing), len(wanted), missing[0], wanted[missing[0]])
}

func (s *server) read(table string) (rows, error) {
	result, err := s.try("SELECT id FROM " + table)
	there := rows{}
	for _, row := range result {
		id, _ := strconv.Atoi(row[0])
		if there[id] != "" {
			return nil, wait.Abort(fmt.Errorf("row %d is there twice", id))
		}
		there[id] = "seen at " + s.Name
	}
	return there, err
}

// mayLack reports whether a server need not have the rows of a table. A replica may lack what it would also
// lack without kingbus. For the source, only a claim counts.
func (x *site) mayLack(s *server, table string) bool {
	return x.exempt[table] || s != x.source() && (s.stalled ||
		slices.ContainsFunc(s.past, func(tr trait) bool { return tr.unapplied == table }) ||
		slices.ContainsFunc(x.source().past, func(tr trait) bool { return tr.unlogged == table }))
}

// verify waits for another commit of each application, and compares the servers with the ledger.
func (x *site) verify(after string) {
	x.t.Helper()
	before := map[string]int{}
	for _, table := range x.busy {
		before[table] = len(x.book.Confirmed(table))
	}
	for _, table := range x.busy {
		wait.For(x.t, "writes after "+after, rig.Paced(pace, func() error {
			return wait.That(len(x.book.Confirmed(table)) > before[table], "%s confirms none", x.source().Name)
		}))
	}
	x.compare(after)
}

// compare waits until the running servers have the rows that are confirmed now.
func (x *site) compare(after string) {
	x.t.Helper()
	for _, table := range x.tables {
		confirmed := x.book.Confirmed(table)
		for _, s := range x.servers {
			if s.Running() {
				what := fmt.Sprintf("%s at %s after %s", table, s.Name, after)
				wait.For(x.t, what, rig.Paced(2*pace, func() error { return x.has(s, table, confirmed) }))
			}
		}
	}
}

func (x *site) has(s *server, table string, wanted rows) error {
	there, err := s.read(table)
	if err != nil {
		return err
	}
	if err := there.lack(s.had[table]); err != nil {
		return wait.Abort(fmt.Errorf("rows have vanished: %w", err))
	}
	s.had[table] = there
	switch err = there.lack(wanted); {
	case err == nil || x.mayLack(s, table):
		return nil
	case s == x.source():
		return wait.Abort(fmt.Errorf("the source has lost commits, and no claim has said so: %w", err))
	}
	ch := s.channel()
	return fmt.Errorf("%w; it replicates as %q, receiver: %s %s, applier: %s %s%s", err, ch["Source_User"],
		ch["Replica_IO_Running"], ch["Last_IO_Error"], ch["Replica_SQL_Running"], ch["Replica_SQL_Running_State"],
		ch["Last_SQL_Error"])
}

// finish ends the applications. The servers must then also agree on the rows without a confirmation.
func (x *site) finish() {
	x.book.Stop()
	x.compare("the last commit")
	for _, table := range x.tables {
		want := x.source().had[table]
		if want.lack(x.book.Confirmed(table)) != nil {
			x.note("rows lost as announced")
		}
		for _, s := range x.servers {
			if !x.mayLack(s, table) && (s.had[table].lack(want) != nil || want.lack(s.had[table]) != nil) {
				x.t.Errorf("%s differs: %s has %d rows, and the source %d", table, s.Name, len(s.had[table]), len(want))
			}
		}
	}
}
