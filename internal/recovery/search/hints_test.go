package search

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/scantest"
)

// TestUnknownTable: only a table that the source lacks in every letter case is said to be missing.
func TestUnknownTable(t *testing.T) {
	s := &Searcher{Binlog: binlogOf(t, "97-xa")}
	all := find(t, s, Request{Filter: Filter{Kinds: []string{"insert,"}, MinRows: 1}}, true)
	database := all.matches[0].Tables[0].Schema
	s.Define = func(_ context.Context, _, table string) (*schema.Table, error) {
		if table != "Orders" {
			return nil, schema.ErrNotFound
		}
		return &schema.Table{}, nil
	}
	s.Spell = func(context.Context, string) ([]lexer.TableName, error) {
		return []lexer.TableName{{Schema: "Store", Table: "Orders"}}, nil
	}
	for pattern, want := range map[string]string{
		"store.orders": "", "store.orders, ": "", "store.gone": "no such table now",
		"other.orders": "no such table now", database: "write " + database + ".*",
	} {
		got := ""
		for _, n := range find(t, s, Request{Filter: Filter{Tables: []string{pattern}}}, true).notes {
			if n.Code == NoteNoTable {
				got += n.Text
			}
		}
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%q: the note is %q, want %q", pattern, got, want)
		}
	}
	for _, empty := range []string{"", ",", "a,,b"} {
		if _, err := ParseTables([]string{empty}); err == nil {
			t.Errorf("%q is accepted", empty)
		}
	}
}

// TestCascades: a search of a child is incomplete exactly if its parent has lost a row or changed a key in the range.
func TestCascades(t *testing.T) {
	a, b := []byte("a"), []byte("b")
	for _, c := range []struct {
		changes, want string // the letters stand for changes of the parent, but c is one of the child
		limit         int
	}{
		{changes: "iu"},
		{changes: "ucu"},
		{changes: "kdc", limit: 1},
		{changes: "du", want: ":1 has deleted rows of d.parent"},
		{changes: "cdc", want: ":2 has deleted rows of d.parent"},
		{changes: "ku", want: ":1 has changed the column v of d.parent"},
		{changes: "ckuc", want: ":2 has changed the column v of d.parent"},
		{changes: "kcuc", limit: 2},
	} {
		w := binlogtest.Writer{UUID: gtid.UUID{1}, Time: 1}
		var files [][]byte
		for _, change := range c.changes {
			data := w.Begin([]byte(binlog.Magic))
			switch change {
			case 'i':
				data = w.Change(data, "parent", binlog.TypeWriteRows, a)
			case 'd':
				data = w.Change(data, "parent", binlog.TypeDeleteRows, a)
			case 'u':
				data = w.Update(data, "parent", a, a)
			case 'k':
				data = w.Update(data, "parent", a, b)
			case 'c':
				data = w.Update(data, "child", a, b)
			}
			files = append(files, data)
		}
		for _, frame := range []int{0, 1} {
			s := &Searcher{Binlog: &scantest.Binlog{Files: files, Frame: frame}, Define: defineBlobs}
			got := find(t, s, Request{Filter: Filter{Tables: []string{"d.child"}}, Limit: c.limit}, true)
			says := slices.ContainsFunc(got.notes, func(n Note) bool {
				return n.Code == NoteCascade && strings.Contains(n.Text, c.want)
			})
			if wanted := c.want != ""; says != wanted || got.Incomplete != wanted {
				t.Errorf("%s, frames of %d: got %+v, want %q", c.changes, frame, got.notes, c.want)
			}
		}
	}
}

// clocked is a binlog that converts times as a real one does.
type clocked struct{ *scantest.Binlog }

func (clocked) Timestamp(w stream.When) (at, now time.Time) {
	now = time.Now().AddDate(100, 0, 0)
	return w.Timestamp(now), now
}

// TestSearchedTimes: the summary claims only the time that the search has read.
func TestSearchedTimes(t *testing.T) {
	b := binlogOf(t, "97-xa")
	s := &Searcher{Binlog: clocked{b}, WithoutNode: true}
	all := find(t, &Searcher{Binlog: b}, Request{}, true).matches
	slices.Reverse(all)
	first, middle, last := all[0], all[len(all)/2], all[len(all)-1]
	cut := middle.Time.Add(time.Microsecond)
	for _, c := range []struct {
		Request
		since, until time.Time
	}{
		{Request{}, first.Time, last.Time},
		{Request{Limit: 1}, last.Time, last.Time},
		{Request{Before: &middle.End}, first.Time, middle.Time},
		{Request{Filter: Filter{Until: cut}}, first.Time, cut},
		{Request{Filter: Filter{Since: cut, Until: last.Time.Add(time.Hour)}}, cut, last.Time},
	} {
		var got *Summary
		if err := s.Run(t.Context(), c.Request, true, func(l Line) error { got = l.Done; return nil }); err != nil {
			t.Fatal(err)
		}
		if !got.Since.Equal(c.since) || !got.Until.Equal(c.until) {
			t.Errorf("%s to %s, want %s to %s for %+v", got.Since, got.Until, c.since, c.until, c.Request)
		}
	}
}
