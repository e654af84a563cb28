package search

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/schema"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/scantest"
)

func foreignKey(child, parent, rule string) schema.ForeignKey {
	return schema.ForeignKey{
		Name: "fk", Schema: "d", Table: child, Columns: []string{"v"},
		ParentSchema: "d", ParentTable: parent, ParentColumns: []string{"v"}, OnDelete: rule, OnUpdate: rule,
	}
}

// changedParent returns a binlog with a change of d.parent, and then deletes in 300 other tables.
func changedParent(change string, frame int) *scantest.Binlog {
	w, a := binlogtest.Writer{UUID: gtid.UUID{1}, Time: 1}, []byte("a")
	data := w.Begin([]byte(binlog.Magic))
	switch change {
	case "insert":
		data = w.Change(data, "parent", binlog.TypeWriteRows, a)
	case "delete":
		data = w.Change(data, "parent", binlog.TypeDeleteRows, a)
	case "update":
		data = w.Update(data, "parent", a, a)
	case "key":
		data = w.Update(data, "parent", a, []byte("b"))
	}
	for i := range 300 {
		data = w.Change(data, fmt.Sprint("other", i), binlog.TypeDeleteRows, a)
	}
	return &scantest.Binlog{Files: [][]byte{data, w.Begin([]byte(binlog.Magic))}, Frame: frame}
}

// TestCascadesFromParents: changes of parent reach child, and then leaf. Neither of them occurs in the binlog.
func TestCascadesFromParents(t *testing.T) {
	tables := func(pattern string, kinds ...string) Request {
		return Request{Filter: Filter{Tables: strings.Fields(pattern), Kinds: kinds}}
	}
	rows, id := Request{Rows: 1}, gtid.UUID{1}.String()
	for _, c := range []struct {
		change, rule string
		req          Request
		want         string // the table that may lack rows
	}{
		{"delete", "CASCADE", Request{}, ""},
		{"delete", "CASCADE", tables("d.*", "delete"), ""},
		{"delete", "CASCADE", tables("d.oth*"), ""},
		{"delete", "CASCADE", tables("d.ch*", "update"), ""},
		{"delete", "CASCADE", tables("d.ch*"), "d.child"},
		{"delete", "CASCADE", tables("d.le*"), "d.leaf"},
		{"delete", "CASCADE", tables("*.leaf"), "d.leaf"},
		{"delete", "CASCADE", rows, "d.child"},
		{"delete", "CASCADE", Request{AllRows: true}, "d.child"},
		{"delete", "CASCADE", Request{Filter: Filter{MinRows: 2}}, "d.child"},
		{"delete", "CASCADE", Request{Filter: Filter{Where: []string{"v=z"}}}, "d.child"},
		{"delete", "CASCADE", Request{Rows: 1, Limit: 5}, ""},
		{"delete", "CASCADE", Request{Rows: 1, GTIDs: []string{id + ":1"}}, "d.child"},
		{"delete", "CASCADE", Request{Rows: 1, GTIDs: []string{id + ":2"}}, ""},
		{"delete", "SET NULL", tables("", "update"), "d.child"},
		{"delete", "SET NULL", tables("d.ch*", "delete"), ""},
		{"delete", "RESTRICT", rows, ""},
		{"delete", "", rows, ""},
		{"insert", "CASCADE", rows, ""},
		{"update", "CASCADE", rows, ""},
		{"key", "CASCADE", Request{}, ""},
		{"key", "CASCADE", rows, "d.child"},
		{"key", "CASCADE", tables("d.le*"), "d.leaf"},
		{"key", "NO ACTION", rows, ""},
	} {
		for _, frame := range []int{0, 1} {
			s := &Searcher{Binlog: changedParent(c.change, frame), Define: defineBlobs}
			s.ForeignKeys = func(context.Context) ([]schema.ForeignKey, error) {
				return []schema.ForeignKey{
					foreignKey("child", "parent", c.rule), foreignKey("leaf", "child", "CASCADE"),
					foreignKey("leaf", "leaf", "CASCADE"),
				}, nil
			}
			got := find(t, s, c.req, true)
			says := slices.ContainsFunc(got.notes, func(n Note) bool {
				return strings.Contains(n.Text, "d.parent. That may cascade to "+c.want)
			})
			if wanted := c.want != ""; says != wanted || got.Incomplete != (wanted || c.rule == "") { // "" is hidden
				t.Errorf("%+v, frames of %d: got %+v", c, frame, got.notes)
			}
		}
	}
}

// TestCascadesWithoutSource: keys that cannot be read leave a search incomplete, but a plain listing does not ask for
// them.
func TestCascadesWithoutSource(t *testing.T) {
	s := &Searcher{Binlog: changedParent("delete", 0), Define: defineBlobs}
	if got := find(t, s, Request{Rows: 1}, true); got.Incomplete {
		t.Errorf("without a source: %+v", got.notes)
	}
	s.ForeignKeys = func(context.Context) ([]schema.ForeignKey, error) { return nil, errors.New("it is down") }
	for rows, asks := range []bool{false, true} {
		if got := find(t, s, Request{Rows: rows}, true); got.Incomplete != asks || got.has(NoteCascade) != asks {
			t.Errorf("with %d rows: %+v", rows, got.notes)
		}
	}
}

// TestUnreadDefinition: with a full name, a search is not complete either unless it knows the foreign keys.
func TestUnreadDefinition(t *testing.T) {
	down := errors.New("it is down")
	for _, c := range []struct {
		table, unread string
		err           error
		want          bool
	}{
		{"d.child", "child", down, true},
		{"d.other1", "other1", down, true}, // it has a match
		{"d.leaf", "child", down, true},
		{"d.leaf", "other1", down, false},
		{"d.other1", "other1", schema.ErrNotFound, false},
	} {
		s := &Searcher{Binlog: changedParent("insert", 0)}
		s.ForeignKeys = func(context.Context) ([]schema.ForeignKey, error) { return nil, down }
		s.Define = func(_ context.Context, _, name string) (*schema.Table, error) {
			switch name {
			case c.unread:
				return nil, c.err
			case "leaf":
				return &schema.Table{Parents: []schema.ForeignKey{foreignKey("leaf", "child", "CASCADE")}}, nil
			}
			return &schema.Table{}, nil
		}
		got := find(t, s, Request{Filter: Filter{Tables: []string{c.table}}}, true)
		if got.Incomplete != c.want || got.has(NoteCascade) != c.want {
			t.Errorf("%+v: got %+v", c, got.notes)
		}
	}
}
