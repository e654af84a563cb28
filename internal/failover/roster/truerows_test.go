package roster

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/doubtmark"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/stream"
)

// This file has a site without servers. It knows the true rows of each server and each backup, and tells a Store what
// the leader and the commands would tell it.

// memorySettings are the settings of a cluster with a data format. written counts the bytes of all changes.
type memorySettings struct {
	now     meta.Settings
	format  uint16
	written int
}

func (m *memorySettings) Settings() meta.Settings { return m.now }

func (m *memorySettings) AwaitSettings(context.Context, uint64) (meta.Settings, error) {
	return m.now, nil
}

func (m *memorySettings) ChangeSettings(ctx context.Context, revision uint64, values Change) (err error) {
	for key, value := range values {
		if record, _ := formats.Find(formats.Setting, key); record.Since > m.format && value != nil {
			return fmt.Errorf("data format %d lacks the key %s", m.format, key)
		}
		m.written += len(key) + len(value)
	}
	if values, err = meta.Fit(ctx, m.format, values); err == nil {
		m.now, err = m.now.Apply(revision+1, meta.Change{Revision: revision, Values: values})
	}
	return err
}

func (m *memorySettings) Status() (st stream.Status) {
	st.Node.Format = m.format
	return st
}

// rows stands for the content of a table. Equal numbers are equal rows.
type rows int

// replayed are the rows after a replay of a statement that gives each server its own values. A restore finds that
// doubt in the binlog.
const replayed rows = -1

type tables map[string]rows

// logged is a transaction in the binlog. It renames a table, or gives one some rows.
type logged struct {
	at       time.Time
	from, to string
	rows     rows
}

func (l logged) apply(data tables) {
	data[l.to] = l.rows
	if l.from != "" {
		data[l.to] = data[l.from]
		delete(data, l.from)
	}
}

type trueBackup struct {
	backups.Backup
	data tables
}

type trueSite struct {
	*testing.T
	settings *memorySettings
	store    *Store
	// data has the tables of each server. The name of a server is also its UUID.
	data    map[string]tables
	source  string
	binlog  []logged
	backups []trueBackup
	last    rows
	// same has the rows that count as others, because an operator has accepted their difference.
	same map[rows]rows
	// original has all rows that a logged statement has given a server. It is true for those that were the source's
	// at the statement or at a comparison, which count as right even after a switch.
	original map[rows]bool
	// served is when some rows were last those of the source.
	served map[rows]time.Time
	steps  []string
}

func newTrueSite(t *testing.T, format uint16, servers ...string) *trueSite {
	s := &trueSite{
		T: t, settings: &memorySettings{format: format}, data: map[string]tables{}, source: servers[0], last: 3,
		same: map[rows]rows{}, original: map[rows]bool{}, served: map[rows]time.Time{},
	}
	s.store = NewStore(s.settings)
	for _, name := range servers {
		s.data[name] = tables{"d.a": 1, "d.b": 2, "d.c": 3}
		s.add(name)
	}
	return s
}

func (s *trueSite) must(err error) {
	s.Helper()
	if err != nil {
		s.fail("%v", err)
	}
}

func (s *trueSite) fail(format string, args ...any) {
	s.Helper()
	s.Fatalf("%s\nafter these steps:\n%s\nservers: %v\ntable: %s", fmt.Sprintf(format, args...),
		strings.Join(s.steps, "\n"), s.data, s.store.Now().Wrong.Encode(time.Now()))
}

// step lets a minute pass before a step.
func (s *trueSite) step(words ...any) {
	time.Sleep(time.Minute)
	for _, r := range s.data[s.source] {
		s.served[r] = time.Now()
	}
	s.steps = append(s.steps, time.Now().UTC().Format("15:04 ")+strings.TrimSpace(fmt.Sprintln(words...)))
}

func (s *trueSite) server(name string) mysqlctl.Server {
	return mysqlctl.Server{Name: name, UUID: name, Host: name, Port: 3306, User: "u"}
}

func (s *trueSite) fresh() rows {
	s.last++
	return s.last
}

func (s *trueSite) equal(a, b rows) bool {
	root := func(r rows) rows {
		for s.same[r] != 0 {
			r = s.same[r]
		}
		return r
	}
	return root(a) == root(b)
}

func (s *trueSite) names() []string { return slices.Sorted(maps.Keys(s.data[s.source])) }

func (s *trueSite) different(a, b tables) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(a)), func(name string) bool {
		return s.equal(a[name], b[name]) || a[name] == replayed
	})
}

func (s *trueSite) replicas() (names []string) {
	for _, x := range s.store.Now().Managed() {
		if x.Name != s.source {
			names = append(names, x.Name)
		}
	}
	return names
}

func (s *trueSite) add(name string) {
	s.step("add", name)
	s.must(s.store.AddServer(s.Context(), s.server(name)))
}

func (s *trueSite) remove(name string) {
	s.step("remove", name)
	s.must(s.store.RemoveServer(s.Context(), name))
}

func (s *trueSite) switchTo(name string) {
	s.step("switch to", name)
	s.source = name
}

// write gives a table of one server some rows without the binlog.
func (s *trueSite) write(server, table string, r rows) {
	s.step("unlogged", server, table, r)
	s.data[server][table] = r
}

// migrate runs a statement that gives each server its own values, or the same ones.
func (s *trueSite) migrate(table string, differs bool) {
	s.step("migrate", table, differs)
	r := s.fresh()
	s.original[r], s.data[s.source][table] = true, r
	s.binlog = append(s.binlog, logged{at: time.Now(), to: table, rows: replayed})
	for _, name := range s.replicas() {
		if differs {
			r = s.fresh()
			s.original[r] = false
		}
		s.data[name][table] = r
		s.must(s.store.Suspect(s.Context(), s.server(name), distrust.Record{
			Reason: distrust.OwnValues, Origin: fmt.Sprint(name, r), Scope: distrust.Scope{Tables: []string{table}},
		}))
	}
}

// ddl tells the store that the rows of a table have got another name, or none.
func (s *trueSite) ddl(from, to string, refilled bool) {
	d := distrust.DDL{Source: s.source, Changes: func(of distrust.Scope) (added, emptied distrust.Scope) {
		if slices.Contains(of.Tables, from) {
			added.Tables, emptied.Tables = strings.Fields(to), []string{from}
		}
		return added, emptied
	}}
	if refilled {
		d.Refilled.Tables = []string{from}
	}
	s.must(s.store.NoteDDL(s.Context(), binlog.Position{File: "b.1", Pos: uint64(len(s.steps))}, d, nil))
}

func (s *trueSite) commit(l logged) {
	l.at = time.Now()
	s.binlog = append(s.binlog, l)
	for _, data := range s.data {
		l.apply(data)
	}
}

func (s *trueSite) rename(table string) {
	to := fmt.Sprint("d.t", s.fresh())
	s.step("rename", table, to)
	s.commit(logged{from: table, to: to})
	s.ddl(table, to, false)
}

// copyTable follows "Repair one table" of docs/compare.md, up to the comparison.
func (s *trueSite) copyTable(table string) {
	s.step("copy at the source", table)
	s.commit(logged{to: table, rows: s.data[s.source][table]})
	s.ddl(table, "d.before", true)
	time.Sleep(time.Second)
	s.ddl("d.before", "", false)
}

func (s *trueSite) compare(replica string) {
	different := s.different(s.data[s.source], s.data[replica])
	s.step("compare", replica, different)
	for _, table := range different {
		if _, fromStatement := s.original[s.data[s.source][table]]; fromStatement {
			s.original[s.data[s.source][table]] = true
		}
	}
	c := Result{Source: s.source, Replica: replica, Began: time.Now(), Tables: different}
	c.Settled = map[string][]string{}
	c.Counts = Counts{Full: true, Different: len(different), Equal: len(s.names()) - len(different)}
	note := func(id string, names []string) {
		equal := distrust.Scope{Tables: names}.Without(distrust.Scope{Tables: different})
		c.Settled[id] = slices.Concat([]string{}, c.Settled[id], equal.Tables)
	}
	for _, x := range s.store.Comparisons() {
		if x.Server != replica && x.Server != s.source {
			continue
		}
		for _, d := range x.Differences {
			note(d.ID, d.Tables)
		}
		for _, r := range slices.Concat(x.Suspects, x.Unproven) {
			note(r.ID, r.Tables)
		}
	}
	time.Sleep(time.Second)
	s.must(s.store.RecordComparison(s.Context(), c, time.Now()))
}

// rebuild gives a replica a copy of the source.
func (s *trueSite) rebuild(replica string) {
	s.step("rebuild", replica)
	c := Copying{Copying: distrust.Copying{Donor: s.source, Source: true}, Rebuild: Rebuild{Copy: "copy"}}
	s.must(s.store.NoteCopying(s.Context(), s.server(replica), c))
	time.Sleep(time.Second)
	s.data[replica] = maps.Clone(s.data[s.source])
	for _, d := range s.store.Now().Differences(replica) {
		if d.UUID == replica || d.UUID == s.source {
			s.must(s.store.SwapDifference(s.Context(), d, Difference{}))
		}
	}
	s.must(s.store.EndCopying(s.Context(), s.server(replica), s.store.Now().Of(replica).Copying, true))
}

// reload restores a new backup of the source with --replica, unless that is refused.
func (s *trueSite) reload(replica string) {
	b := s.backUp(s.source)
	s.step("restore into", replica)
	doubts := s.doubts(b, backups.Latest)
	if slices.ContainsFunc(doubts, func(d backups.RowsDoubt) bool { return !d.EndsWithRepair }) {
		return
	}
	s.data[replica] = s.restore(b, backups.Latest)
	var mark doubtmark.Mark
	if len(doubts) > 0 {
		mark = doubtmark.Mark{Restored: time.Now(), Doubts: []doubtmark.Entry{{Kind: distrust.RepairKind}}}
	}
	s.must(s.store.NoteRestored(s.Context(), s.server(replica), replica, mark))
	s.compare(replica)
}

// findings returns those about the rows of a managed server.
func (s *trueSite) findings(name string) (all health.Findings) {
	now := s.store.Now()
	for _, d := range now.Differing(name, s.source) {
		all = append(all, d.Finding(name, name == s.source, false))
	}
	for _, r := range now.suspects(name) {
		all = append(all, health.Finding{ID: health.SuspectTables, Server: name, Detail: r.ID})
	}
	return all
}

// accept accepts the first finding of a server. Its operator then no longer minds how its tables differ.
func (s *trueSite) accept(name string) {
	s.step("accept", name)
	f := s.findings(name)[0]
	var accepted distrust.Scope
	if r := s.store.Now().recordOf(f); r != nil {
		accepted = r.Scope
	}
	for _, d := range s.store.Now().Differences(name) {
		if d.ID == f.Detail {
			accepted.Tables = d.Tables
		}
	}
	for _, table := range s.names() {
		for _, data := range s.data {
			if a, b := s.data[name][table], data[table]; accepted.Has(table) && !s.equal(a, b) {
				for s.same[a] != 0 {
					a = s.same[a]
				}
				s.same[a] = b
			}
		}
	}
	s.must(s.store.Accept(s.Context(), health.Findings{f}))
}

func (s *trueSite) backUp(server string) trueBackup {
	s.step("back up", server)
	b := trueBackup{data: maps.Clone(s.data[server])}
	b.ID, b.Began, b.Ended = time.Now().UTC().Format("150405-")+server, time.Now(), time.Now()
	b.Server = backups.Server{Name: server, UUID: server, Role: backups.RoleReplica}
	if server == s.source {
		b.Server.Role = backups.RoleSource
	}
	s.backups = append(s.backups, b)
	return b
}

func (s *trueSite) restore(b trueBackup, moment time.Time) tables {
	data := maps.Clone(b.data)
	for _, l := range s.binlog {
		if l.at.After(b.Began) && !l.at.After(moment) {
			l.apply(data)
		}
	}
	return data
}

// archived returns the table as the archive's state has it, which lacks the managed servers.
func (s *trueSite) archived() backups.Binlog {
	values := maps.Clone(s.settings.now.Values)
	for name := range s.data {
		delete(values, ServerPrefix+name)
	}
	return backups.Binlog{Wrong: distrust.Read(values)}
}

// doubts returns those of a restore.
func (s *trueSite) doubts(b trueBackup, moment time.Time) []backups.RowsDoubt {
	return s.doubtsIn(s.archived(), b, moment)
}

func (s *trueSite) doubtsIn(in backups.Binlog, b trueBackup, moment time.Time) []backups.RowsDoubt {
	marked, _ := in.Mark([]backups.Backup{b.Backup})
	all := marked[0].DoubtsAt(moment, "it")
	for i, d := range all {
		var moves []distrust.Move
		for _, l := range s.binlog {
			begun, ended := l.at.After(b.Began) || l.at.After(d.From), l.at.After(moment) && l.at.After(d.To)
			if l.from != "" && begun && !ended {
				moves = append(moves, distrust.Move{From: l.from, To: l.to})
			}
		}
		all[i].Scope = d.Connect(moves)
	}
	return all
}

func pick[T any](r *rand.Rand, all []T) T { return all[r.IntN(len(all))] }
