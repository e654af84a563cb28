package search

import (
	"context"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/scantest"
)

// appendStep appends a statement, an insert for "+TABLE", or a delete for "-TABLE".
func appendStep(w *binlogtest.Writer, data []byte, step string) []byte {
	switch step[0] {
	case '+':
		return w.Change(data, step[1:], binlog.TypeWriteRows, []byte("a"))
	case '-':
		return w.Change(data, step[1:], binlog.TypeDeleteRows, []byte("a"))
	}
	return w.Execute(data, step)
}

// story returns a binlog with one file for each step. The number of a step is that of its GTID.
func story(frame int, steps string) *scantest.Binlog {
	w, b := binlogtest.Writer{UUID: gtid.UUID{1}, Time: 1}, &scantest.Binlog{Frame: frame}
	for step := range strings.SplitSeq(steps, "; ") {
		b.Files = append(b.Files, appendStep(&w, w.Begin([]byte(binlog.Magic)), step))
	}
	b.Files = append(b.Files, w.Begin([]byte(binlog.Magic)))
	return b
}

// inOneFile is story for a search that reads all steps in one part.
func inOneFile(steps string) *scantest.Binlog {
	w := binlogtest.Writer{UUID: gtid.UUID{1}, Time: 1}
	data := w.Begin([]byte(binlog.Magic))
	for step := range strings.SplitSeq(steps, "; ") {
		data = appendStep(&w, data, step)
	}
	return &scantest.Binlog{Files: [][]byte{data}}
}

// numbers returns the steps that have matched, the newest first.
func (r result) numbers() string {
	var list []string
	for _, m := range r.matches {
		_, number, _ := strings.Cut(m.GTID, ":")
		list = append(list, number)
	}
	return strings.Join(list, " ")
}

func (r result) says(text string) bool {
	return slices.ContainsFunc(r.notes, func(n Note) bool { return strings.Contains(n.Text, text) })
}

// TestRenames: the history of a row of t is whole, or a note names the table that has the rest.
func TestRenames(t *testing.T) {
	for _, c := range []struct {
		steps, want, note string
		incomplete        bool
	}{
		{"+a; RENAME TABLE a TO t; +t", "3 1", "renamed d.a to d.t", false},
		{"+a; ALTER TABLE a RENAME TO d.t; +t", "3 1", "renamed d.a to d.t", false},
		{"+a; RENAME TABLE a TO b; +b; RENAME TABLE b TO t; +t", "5 3 1", "renamed d.a to d.b", false},
		{"+a; RENAME TABLE a TO t; +a; +t", "4 1", "", false},
		{"+a; RENAME TABLE a TO other; +a; RENAME TABLE a TO t", "3", "", false},
		{"+t; RENAME TABLE t TO a; +a; RENAME TABLE a TO t; +t", "5 3 1", "", false},
		{"+a; RENAME TABLE a TO t; ALTER TABLE t DROP x; +t", "4", "may have changed the table", true},
		{"+a; ALTER TABLE a DROP x, RENAME TO t; +t", "3", "may have changed the table", true},
		{"+a; ALTER TABLE a RENAME t, DROP x; +t", "3", "may have changed the table", true},
		{"+_t_gho; RENAME TABLE t TO _t_del, _t_gho TO t; +t", "3", "replaced d.t by d._t_gho", false},
		{"+next; RENAME TABLE t TO old, next TO t; +t", "3", "changes of d.next are not listed", true},
		{"RENAME TABLE t TO old, next TO t; +t", "2", "replaced d.t by d.next", false},
		{"RENAME TABLE t TO a; +a", "", "changes of d.a are not listed", true},
		{"RENAME TABLE t TO a; +other", "", "moved rows of d.t to d.a", false},
		{"+a; ALTER TABLE t EXCHANGE PARTITION p WITH TABLE a", "", "changes of d.a are not listed", true},
	} {
		for _, b := range []*scantest.Binlog{story(0, c.steps), story(1, c.steps), inOneFile(c.steps)} {
			s, req := &Searcher{Binlog: b, Define: defineBlobs}, Request{Filter: Filter{Tables: []string{"d.t"}}}
			req.Where = []string{"v=a"}
			got := find(t, s, req, true)
			if got.numbers() != c.want || got.Incomplete != c.incomplete || c.note != "" && !got.says(c.note) {
				t.Errorf("%s: got %q and %+v", c.steps, got.numbers(), got.notes)
			}
			var pages result
			for req.Limit = 1; pages.Matches == 0 || req.Before != nil; pages.Matches++ {
				page := find(t, s, req, true)
				pages.matches, req.Before = append(pages.matches, page.matches...), page.Next
			}
			if pages.numbers() != c.want {
				t.Errorf("%s: the pages have %q", c.steps, pages.numbers())
			}
		}
	}
}

func TestByName(t *testing.T) {
	req := Request{Filter: Filter{Tables: []string{"d.t"}, Kinds: []string{"insert"}}, ByName: true}
	got := find(t, &Searcher{Binlog: inOneFile("+a; RENAME TABLE a TO t; +t")}, req, true)
	if got.numbers() != "3" || len(got.notes) > 0 {
		t.Errorf("got %q and %+v", got.numbers(), got.notes)
	}
}

func TestSwapMayRemoveRows(t *testing.T) {
	req := Request{Filter: Filter{Tables: []string{"d.t"}, Kinds: []string{"delete"}}}
	got := find(t, &Searcher{Binlog: inOneFile("+t; RENAME TABLE t TO old, next TO t")}, req, true)
	if !got.has(NoteRemoved) || got.Incomplete {
		t.Errorf("%+v", got.notes)
	}
}

// TestDroppedKey: only a constraint that was dropped after a delete hides cascades, also after the range.
func TestDroppedKey(t *testing.T) {
	for steps, want := range map[string]bool{
		"-p; ALTER TABLE t DROP FOREIGN KEY k":                      true,
		"-p; ALTER TABLE t DROP CONSTRAINT k; -p":                   true,
		"-p; ALTER TABLE a DROP FOREIGN KEY k; RENAME TABLE a TO t": true,
		"ALTER TABLE t DROP FOREIGN KEY k; -p":                      false,
		"+p; ALTER TABLE t DROP FOREIGN KEY k":                      false,
		"-p; ALTER TABLE unrelated DROP FOREIGN KEY k":              false,
	} {
		for _, b := range []*scantest.Binlog{story(0, steps), story(1, steps), inOneFile(steps)} {
			s := &Searcher{Binlog: b, Define: defineBlobs}
			req := Request{Filter: Filter{Tables: []string{"d.t"}, Kinds: []string{"delete"}}}
			if got := find(t, s, req, true); got.Incomplete != want || got.has(NoteCascade) != want {
				t.Errorf("%s: %+v", steps, got.notes)
			}
			req.Before = &binlog.Position{File: scantest.Name(1), Pos: binlog.MagicSize}
			if len(b.Files) > 1 && find(t, s, req, true).Incomplete != want {
				t.Errorf("%s: the DDL after the range is judged differently", steps)
			}
		}
	}
}

// TestFormerParents: t now refers to p, which had another name, or is gone with its own foreign keys.
func TestFormerParents(t *testing.T) {
	keys := []schema.ForeignKey{foreignKey("t", "p", "CASCADE")}
	for _, c := range []struct {
		table, steps string
		want         bool
	}{
		{"d.t", "-a; RENAME TABLE a TO p", true},
		{"d.t*", "-a; RENAME TABLE a TO b; ALTER TABLE b RENAME p", true},
		{"d.t", "-a; RENAME TABLE a TO b", false},
		{"d.t", "-a; DROP TABLE p", true},
		{"d.t", "DROP TABLE p; -a", false},
		{"d.t", "-a; DROP TABLE b", false},
	} {
		for _, b := range []*scantest.Binlog{story(0, c.steps), story(1, c.steps), inOneFile(c.steps)} {
			s := &Searcher{Binlog: b}
			s.ForeignKeys = func(context.Context) ([]schema.ForeignKey, error) { return keys, nil }
			s.Define = func(_ context.Context, _, name string) (*schema.Table, error) {
				if name != "t" {
					return nil, schema.ErrNotFound
				}
				return &schema.Table{Parents: keys}, nil
			}
			req := Request{Filter: Filter{Tables: []string{c.table}, Kinds: []string{"delete"}}}
			if got := find(t, s, req, true); got.Incomplete != c.want {
				t.Errorf("%+v: %+v", c, got.notes)
			}
		}
	}
}

// TestCaseOfTables: case matters only if the source has both tables.
func TestCaseOfTables(t *testing.T) {
	for _, c := range []struct{ pattern, source, want string }{
		{"d.Orders", "Orders orders", "1"},
		{`"d"."orders"`, "Orders orders", "2"},
		{"d.ORDERS", "Orders orders", "2 1"},
		{"d.Orders", "Orders", "2 1"},
	} {
		s := &Searcher{Binlog: inOneFile("+Orders; +orders")}
		s.Spell = func(context.Context, string) (names []lexer.TableName, _ error) {
			for name := range strings.FieldsSeq(c.source) {
				names = append(names, lexer.TableName{Schema: "d", Table: name})
			}
			return names, nil
		}
		got := find(t, s, Request{Filter: Filter{Tables: []string{c.pattern}}}, true)
		if got.numbers() != c.want || got.has(NoteCase) != (len(c.want) == 1) {
			t.Errorf("%+v: got %q and %+v", c, got.numbers(), got.notes)
		}
	}
}

func TestDroppedDatabaseIsNoTable(t *testing.T) {
	s := &Searcher{Binlog: inOneFile("-p; DROP DATABASE z")}
	s.Define = func(_ context.Context, database, name string) (*schema.Table, error) {
		if name == "" {
			t.Errorf("the search asks for the definition of %s.", database)
		}
		return nil, schema.ErrNotFound
	}
	find(t, s, Request{Filter: Filter{Tables: []string{"orders"}, Kinds: []string{"delete"}}}, true)
}

// TestOmissions: a search is complete only if nothing that the server or the copy lacks can concern it.
func TestOmissions(t *testing.T) {
	inserts := func(table string) Request {
		return Request{Filter: Filter{Tables: []string{table}, Kinds: []string{"insert"}}}
	}
	named := inserts("d.t")
	named.Rows = 1
	for name, c := range map[string]struct {
		omits  Omissions
		unseen string
		req    Request
		want   bool
	}{
		"a logged schema":    {omits: Omissions{Filter: "binlog_do_db = c,d"}, req: inserts("d.t")},
		"another schema":     {omits: Omissions{Filter: "binlog_do_db = c,d"}, req: inserts("e.t"), want: true},
		"an ignored schema":  {omits: Omissions{Filter: "binlog_ignore_db = d"}, req: inserts("d.t"), want: true},
		"DDL under a filter": {omits: Omissions{Filter: "binlog_do_db = d"}, req: named, want: true},
		"a replica":          {omits: Omissions{Replicated: true}, req: inserts("d.t"), want: true},
		"a removed file":     {omits: Omissions{Removed: "binlog.000000"}, req: inserts("d.t"), want: true},
		"an old copy":        {unseen: "it ends early", req: inserts("d.t")},
		"names for its rows": {unseen: "it ends early", req: named, want: true},
	} {
		s := &Searcher{Binlog: inOneFile("+t"), Define: defineBlobs, Omits: func() Omissions { return c.omits }}
		s.Unseen = func(context.Context) string { return c.unseen }
		if got := find(t, s, c.req, true); got.Incomplete != c.want {
			t.Errorf("%s: %+v", name, got.notes)
		}
	}
}

func TestPurgeGap(t *testing.T) {
	b := story(0, "+t; +t")
	at := binlog.Position{File: scantest.Name(0), Pos: uint64(len(b.Files[0]))}
	b.Base.Gaps = stream.PurgeGaps{{From: at, At: at, Noticed: b.Status().Now.AddDate(3000, 0, 0)}}
	if got := find(t, &Searcher{Binlog: b}, Request{}, true); !got.has(NoteGap) || !got.Incomplete {
		t.Errorf("%+v", got.notes)
	}
	before := Request{Before: &binlog.Position{File: at.File, Pos: binlog.MagicSize}}
	if got := find(t, &Searcher{Binlog: b}, before, true); got.Incomplete {
		t.Errorf("before the gap: %+v", got.notes)
	}
}
