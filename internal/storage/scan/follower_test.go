package scan

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/test/kit/need"
	"kingbus/test/kit/seed"
)

// shown is a server with some tables in the database d. A table with a varying default has the name "tokens", and
// one with a varying trigger for updates and deletions has the name "audited".
type shown map[string]instance.Order

func (s shown) Order(_ context.Context, n lexer.TableName) (instance.Order, error) {
	return s[n.Table], nil
}

func (shown) Children(context.Context) (instance.Children, error) { return nil, nil }

func (s shown) Implicits(_ context.Context, n lexer.TableName) (all []instance.Implicit, _ error) {
	all = []instance.Implicit{{On: []string{"insert"}, Text: "now()"}}
	if n.Table == "tokens" {
		all = append(all, instance.Implicit{On: []string{"insert"}, Text: "uuid()"})
	}
	if n.Table == "audited" || n.Table == "" {
		all = append(all, instance.Implicit{Trigger: lexer.TableName{Schema: "d", Table: "note"},
			On: []string{"update", "delete"}, Text: "SET @a = SYSDATE()"})
	}
	return all, nil
}

// give gives a follower a statement. "ROWS t" stands for the TABLE_MAP event of a table.
func give(f *Follower, text string) *Effect {
	e := Event{Statement: &Statement{Schema: "d", Text: text}}
	if table, found := strings.CutPrefix(text, "ROWS "); found {
		data := fmt.Appendf(make([]byte, binlog.HeaderSize+8), "\x01d\x00%c%s", len(table), table)
		e = Event{Header: binlog.Header{Type: binlog.TypeTableMap}, Data: data}
	}
	return f.Event(&Transaction{Position: binlog.Position{Pos: f.at.Pos + 1}}, &e)
}

// suspectNames returns the sorted tables of some suspects. A star stands for More.
func suspectNames(all Suspects) (names []string) {
	for _, x := range all {
		for _, n := range x.Tables {
			names = append(names, n.Table)
		}
		if x.More {
			names = append(names, "*")
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// TestFollower has the suspect tables for a server that has applied the statements.
func TestFollower(t *testing.T) {
	const number, modify = "ALTER TABLE t ADD id SERIAL", " MODIFY id INT AUTO_INCREMENT"
	server := shown{"t": instance.ByPrimaryKey, "unique_key": instance.ByUniqueKey, "keyless": instance.Unordered}
	for _, c := range [][2]string{
		{number + "; ALTER TABLE t FORCE", "t"},
		{number + ", RENAME TO u; RENAME TABLE u TO v; DROP TABLE u", "v"},
		{number + "; RENAME TABLE T TO u", "t u"},
		{number + "; DROP DATABASE d", ""},

		{"CREATE TABLE t (v INT); ROWS u; CREATE INDEX i ON t (v); " + number + "; ROWS t", ""},
		{"CREATE TABLE t (v INT) PARTITION BY RANGE (v) (PARTITION p VALUES LESS THAN (1)); " + number, ""},
		{"TRUNCATE t; ALTER IGNORE TABLE t ADD UNIQUE (v), RENAME TO u; ALTER TABLE u ADD id SERIAL", ""},
		{"CREATE TABLE t (v INT); UPDATE hidden SET v = UUID(); " + number, ""},
		{"CREATE TABLE t (v INT); ROWS T; " + number, "t"},
		{"CREATE TABLE T (v INT); " + number, "t"},
		{"CREATE TABLE t (v INT); INSERT INTO a_view VALUES (1); " + number, "t"},
		{"CREATE TABLE t (v INT); DROP DATABASE d; CREATE TABLE t SELECT UUID()", "t"},
		{"TRUNCATE t; CREATE TABLE IF NOT EXISTS t SELECT 1; " + number, "t"},

		{"ALTER TABLE keyless DROP PRIMARY KEY, MODIFY id BIGINT NOT NULL AUTO_INCREMENT, ADD PRIMARY KEY (id)", ""},
		{"ALTER TABLE keyless DROP INDEX `PRIMARY`, CHANGE a id INT AUTO_INCREMENT PRIMARY KEY", ""},
		{"ALTER TABLE t" + modify + " UNIQUE KEY, ADD (c INT, KEY (c)), ADD FOREIGN KEY (c) REFERENCES p (a)", ""},
		{"ALTER TABLE t MODIFY id SERIAL", ""},
		{"ALTER TABLE t ADD PRIMARY KEY (id); ALTER TABLE t" + modify, ""},
		{"ALTER TABLE keyless" + modify + "; DROP INDEX `PRIMARY` ON keyless", ""},
		{"ALTER TABLE keyless" + modify + "; TRUNCATE keyless", ""},
		{"ALTER TABLE unique_key" + modify + ", ADD KEY (id)", ""},
		{"ALTER IGNORE TABLE t DROP PRIMARY KEY," + modify + ", ADD PRIMARY KEY (id)", "t"},
		{"ALTER TABLE t DROP PRIMARY KEY, ADD id INT AUTO_INCREMENT PRIMARY KEY", "t"},
		{"ALTER TABLE t" + modify + " KEY", "t"},
		{"ALTER TABLE t ADD CONSTRAINT c PRIMARY KEY (id)," + modify, "t"},
		{"ALTER TABLE u" + modify + "; RENAME TABLE u TO t; ALTER TABLE t ADD PRIMARY KEY (v)", "t"},
		{"ALTER TABLE u" + modify + "; RENAME TABLE u TO keyless", "keyless"},
		{"ALTER TABLE unique_key" + modify + ", MODIFY v INT NOT NULL", "unique_key"},
		{"ALTER TABLE unique_key" + modify + "; CREATE UNIQUE INDEX i ON unique_key (v)", "unique_key"},
		{"ALTER TABLE unseen" + modify, "unseen"},

		{"UPDATE t JOIN hidden SET v = UUID()", "hidden t"},
		{"SELECT f(); DROP TABLE t", "*"},
		{"INSERT INTO t VALUES (); UPDATE tokens SET v = 1; INSERT INTO audited VALUES ()", ""},
		{"INSERT INTO u VALUES (); RENAME TABLE u TO tokens", "tokens"},
		{"INSERT INTO tokens VALUES (); DROP TABLE tokens", ""},
		{"INSERT INTO audited VALUES () ON DUPLICATE KEY UPDATE v = 1; DROP TABLE audited", "*"},
		{"REPLACE INTO audited VALUES ()", "* audited"},
		{"WITH x AS (SELECT 1) UPDATE u SET v = 1", "*"},
	} {
		f := Follower{Hidden: func(n lexer.TableName) bool { return n.Table == "hidden" }}
		for text := range strings.SplitSeq(c[0], "; ") {
			give(&f, text)
		}
		all, err := f.After(t.Context(), server)
		if got := strings.Join(suspectNames(all), " "); err != nil || got != c[1] {
			t.Errorf("%s: got %q and %v, want %q", c[0], got, err, c[1])
		}
	}
}

// TestSuspectsAreBounded: further tables share one entry, which stands for all tables.
func TestSuspectsAreBounded(t *testing.T) {
	var f Follower
	for i := range 3 * maxSuspects {
		give(&f, fmt.Sprintf("DELETE FROM t%d LIMIT 1", i))
	}
	all, err := f.After(t.Context(), shown{})
	if err != nil || len(all) != maxSuspects+1 || !all[maxSuspects].More || all[maxSuspects].Count != 2*maxSuspects {
		t.Errorf("got %d entries and %v", len(all), err)
	}
}

// modelTable is a table at a source and its replica.
type modelTable struct {
	keyed, filled bool
	// differs means that the two servers can have other rows.
	differs bool
}

type model map[string]modelTable

func (m model) server() shown {
	s := shown{}
	for name, table := range m {
		s[name] = instance.Unordered
		if table.keyed {
			s[name] = instance.ByPrimaryKey
		}
	}
	return s
}

// step applies a random statement that a server would accept, and returns it. A table that begins with rows stays
// filled until it is truncated, because the binlog does not show that it has lost its last row.
func (m model) step(r *rand.Rand) string {
	names := []string{"a", "b", "c", "e"}
	name, other := names[r.IntN(len(names))], names[r.IntN(len(names))]
	table, exists := m[name]
	its, taken := m[other]
	const modify = " MODIFY id INT AUTO_INCREMENT"
	text := "ALTER TABLE " + name
	switch n := r.IntN(14); {
	case !exists:
		text, table.keyed = "CREATE TABLE "+name+" (id INT)", n%2 == 0
	case n == 0:
		delete(m, name)
		return "DROP TABLE " + name
	case n == 1 && !taken:
		m[other] = table
		delete(m, name)
		return "RENAME TABLE " + name + " TO " + other
	case n == 1 && name != other:
		m[other], table = table, its
		text = fmt.Sprintf("RENAME TABLE %s TO x, %s TO %[1]s, x TO %[2]s", name, other)
	case n == 2:
		text, table = "TRUNCATE "+name, modelTable{keyed: table.keyed}
	case n == 3:
		text, table.differs = text+" ADD u CHAR(36) DEFAULT (UUID())", table.filled
	case n == 4, n == 5:
		text, table.differs = text+modify, table.differs || table.filled && !table.keyed
	case n == 6 && table.keyed:
		text += " DROP PRIMARY KEY," + modify + ", ADD PRIMARY KEY (id)"
	case n == 6:
		text, table.keyed, table.differs = text+modify+" PRIMARY KEY", true, table.filled
	case n == 7 && table.keyed:
		text, table.keyed = text+" DROP PRIMARY KEY", false
	case n == 7:
		text, table.keyed = text+" ADD PRIMARY KEY (id)", true
	case n == 8:
		text += " ADD c INT"
	default:
		text, table.filled = "ROWS "+name, true
	}
	m[name] = table
	return text
}

// TestFollowerModel follows random migrations. After a replay, exactly the tables that can differ are suspect. Before
// it, no other table is. A leader finds the same tables if its server is not ahead. Otherwise, it misses none.
func TestFollowerModel(t *testing.T) {
	r := rand.New(rand.NewPCG(seed.Of(t), 0))
	must := func(all Suspects, err error) Suspects {
		if err != nil {
			t.Fatal(err)
		}
		return all
	}
	for range need.Size(t, 300, 2000) {
		m := model{"a": {keyed: true, filled: true}, "b": {filled: true}}
		servers, texts := []shown{m.server()}, make([]string, 1+r.IntN(30))
		for i := range texts {
			texts[i] = m.step(r)
			servers = append(servers, m.server())
		}
		want := slices.DeleteFunc(slices.Sorted(maps.Keys(m)), func(name string) bool { return !m[name].differs })
		var replay, leader Follower
		var stored Suspects
		ahead := r.IntN(2) * r.IntN(10)
		for i, text := range texts {
			give(&replay, text)
			if ddl := give(&leader, text); ddl != nil {
				stored.Move(*ddl)
			}
			for _, x := range must(leader.Take(t.Context(), servers[min(i+1+ahead, len(texts))])) {
				stored.Add(x)
			}
		}
		before := suspectNames(must(replay.Before(t.Context(), servers[0])))
		after, led := suspectNames(must(replay.After(t.Context(), m.server()))), suspectNames(stored)
		if !slices.Equal(after, want) || len(union(want, before)) > len(want) ||
			len(union(led, want)) > len(led) || ahead == 0 && len(led) > len(want) {
			t.Fatalf("%s\nwant %q, got %q before, %q after, and %q at a leader whose server is %d ahead",
				strings.Join(texts, "\n"), want, before, after, led, ahead)
		}
	}
}
