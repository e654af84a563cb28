package search

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/scantest"
)

func binlogOf(t *testing.T, patterns ...string) *scantest.Binlog {
	b := &scantest.Binlog{Chunk: 8 << 10}
	for _, pattern := range patterns {
		for _, g := range scantest.Goldens(t, pattern) {
			b.Files = append(b.Files, g.Data)
		}
	}
	return b
}

type result struct {
	matches []*Match
	notes   []Note
	Summary
}

func (r result) text() string {
	b, _ := json.Marshal(r.matches)
	return string(b)
}

func (r result) has(code string) bool {
	return slices.ContainsFunc(r.notes, func(n Note) bool { return n.Code == code })
}

func find(t *testing.T, s *Searcher, req Request, values bool) (r result) {
	t.Helper()
	err := s.Run(t.Context(), req, values, func(l Line) error {
		switch {
		case l.Match != nil:
			r.matches = append(r.matches, l.Match)
		case l.Note != nil:
			r.notes = append(r.notes, *l.Note)
		case l.Done != nil:
			r.Summary = *l.Done
		}
		return nil
	})
	if open := s.Binlog.(*scantest.Binlog).Open; err != nil || open != 0 || r.Matches != len(r.matches) {
		t.Fatalf("%+v: %v, %d open readers, %+v", req, err, open, r.Summary)
	}
	return r
}

// TestPartsAndPages: the result does not depend on the size of the parts, or on paging.
func TestPartsAndPages(t *testing.T) {
	b := binlogOf(t, "97-xa", "97-compressed", "maria118-xa", "maria118-compressed")
	for _, f := range []Filter{{}, {Kinds: []string{"insert"}}, {MinRows: 2}, {Where: []string{"@1=1"}}} {
		req := Request{Filter: f, Rows: 2}
		want := find(t, &Searcher{Binlog: b, WithoutNode: true}, req, true) // so the range does not end at the present
		newestFirst := slices.IsSortedFunc(want.matches, func(a, b *Match) int {
			if a.Position.After(b.Position) {
				return -1
			}
			return 1
		})
		if want.Matches == 0 || !newestFirst {
			t.Fatalf("%+v: %s", f, want.text())
		}
		got := find(t, &Searcher{Binlog: b, WithoutNode: true, partSize: 900}, req, true)
		if got.text() != want.text() || got.Summary != want.Summary {
			t.Errorf("%+v: small parts give %+v, want %+v", f, got.Summary, want.Summary)
		}
		var pages result
		for req.Limit = 7; ; {
			page := find(t, &Searcher{Binlog: b}, req, true)
			pages.matches = append(pages.matches, page.matches...)
			req.Before = page.Next
			if page.Next == nil {
				break
			}
		}
		if pages.text() != want.text() {
			t.Errorf("%+v: pages have %d matches, want %d", f, len(pages.matches), want.Matches)
		}
	}
}

func TestWithoutValues(t *testing.T) {
	s := &Searcher{Binlog: binlogOf(t, "97-mixed", "maria118-compressed")}
	got := find(t, s, Request{Rows: 5}, false)
	if text := got.text(); got.Matches == 0 || strings.Contains(text, `"text"`) || strings.Contains(text, `"columns"`) {
		t.Errorf("%.2000s", text)
	}
	for _, f := range []Filter{{Statement: "%"}, {Where: []string{"id=1"}}} {
		if err := s.Run(t.Context(), Request{Filter: f}, false, nil); !errors.Is(err, ErrValues) {
			t.Errorf("%+v: %v", f, err)
		}
	}
}

func TestNotes(t *testing.T) {
	set, _ := gtid.ParseAnySet("0-1-5")
	imports := stream.Imports{{GTIDs: set, Noticed: time.Now().AddDate(99, 0, 0)}}
	for _, c := range []struct {
		file       string
		filter     Filter
		base       stream.Status
		code       string
		incomplete bool
	}{
		{"97-statement", Filter{MinRows: 1}, stream.Status{}, NoteNoRows, true},
		{"97-statement", Filter{Tables: []string{"nothing"}}, stream.Status{}, NoteNoRows, false},
		{"56-row", Filter{Where: []string{"id=1"}}, stream.Status{}, NoteNumbers, true},
		{"97-xa", Filter{Statement: "delete%"}, stream.Status{}, NoteNoStatement, true},
		{"97-xa", Filter{}, stream.Status{Purged: set}, NoteOldest, false},
		{"97-xa", Filter{}, stream.Status{Imports: imports}, NoteGap, true},
		{"97-xa", Filter{}, stream.Status{Histories: history.List{
			{Number: 2, End: binlog.Position{File: scantest.Name(0), Pos: 200}, Missing: set},
		}}, NoteHistory, true},
	} {
		b := binlogOf(t, c.file)
		b.Base = c.base
		if got := find(t, &Searcher{Binlog: b}, Request{Filter: c.filter}, true); !got.has(c.code) ||
			got.Incomplete != c.incomplete {
			t.Errorf("%s, %+v: %+v, want %s", c.file, c.filter, got.notes, c.code)
		}
	}
	for _, err := range []error{ErrBehind, errors.New("the source is down")} {
		behind := &Searcher{Binlog: binlogOf(t, "97-xa"), CatchUp: func(context.Context) error { return err }}
		if got := find(t, behind, Request{}, true); !got.has(NoteBehind) || !got.Incomplete {
			t.Errorf("%+v", got.notes)
		}
	}
}

// TestSinceBeforeOldestFile: such a search reads the files that are left, and says what it lacks.
func TestSinceBeforeOldestFile(t *testing.T) {
	b := binlogOf(t, "97-xa")
	b.Base.Purged, _ = gtid.ParseAnySet("0-1-5")
	got := find(t, &Searcher{Binlog: b}, Request{Filter: Filter{Since: time.Unix(1e9, 0)}}, true)
	if !got.has(NoteOldest) || !got.Incomplete {
		t.Errorf("%+v", got.notes)
	}
}

func TestCancel(t *testing.T) {
	b := binlogOf(t, "97-xa", "97-xa")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := (&Searcher{Binlog: b}).Run(ctx, Request{}, true, func(l Line) error {
		cancel()
		if l.Done != nil || l.Match != nil && l.Match.Position.File == scantest.Name(0) {
			t.Errorf("the search went on: %+v", l)
		}
		return nil
	})
	if !errors.Is(err, context.Canceled) || b.Open != 0 {
		t.Errorf("%v, %d open readers", err, b.Open)
	}
}

func TestPartKeepsTheNewest(t *testing.T) {
	p := part{room: 1 << 20}
	for i := range uint64(100) {
		it := item{found: &found{text: p.room / 10}}
		it.tx.Position.Pos, it.tx.End.Pos = i, i+1
		p.add(it, 0)
	}
	if len(p.items) != 9 || p.From.Pos != 91 {
		t.Errorf("%d items from %d", len(p.items), p.From.Pos)
	}
}

func TestPatterns(t *testing.T) {
	for pattern, want := range map[string]bool{
		"my.db.a_b": false, "`my.db`.a_b": true, "A_B": true, "a?b": true, "ax*": false, "my%.*": true, "x, a*": true,
		"`a*`": false, "a_": false, "*.": false,
	} {
		tables, err := ParseTables([]string{pattern})
		if got := err == nil && tables.Match("my.db", "a_b"); got != want {
			t.Errorf("%s: %v, %v", pattern, got, err)
		}
	}
	for pattern, want := range map[string]bool{
		"drop%": true, "DROP TABLE a_b": true, `%a\_b`: true, "DROP": false, "%app%": true,
		"TABLE%": false, "%.%": false,
	} {
		like, err := parseLike(pattern)
		if err != nil || like.matches(&scan.Statement{Text: " /* app **/ DROP\n TABLE a_b"}) != want {
			t.Errorf("%s: %v, want %v", pattern, err, want)
		}
	}
	drop, _ := parseLike("DROP%")
	for _, text := range []string{"/*!40000 DROP DATABASE IF EXISTS d*/", "SET STATEMENT a=1 FOR DROP VIEW v"} {
		if !drop.matches(&scan.Statement{Text: text}) {
			t.Errorf("%s does not match", text)
		}
	}
}

func FuzzFilter(f *testing.F) {
	f.Add("shop.*,`a`", `DROP\_%`, "id='1'")
	f.Fuzz(func(t *testing.T, table, statement, where string) {
		err := Filter{Tables: []string{table}, Statement: statement, Where: []string{where}}.Check()
		if err != nil && !errors.Is(err, ErrRequest) {
			t.Error(err)
		}
	})
}
