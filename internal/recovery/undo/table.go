package undo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/storage/scan"
)

// maxShapes limits the TABLE_MAP events that a job remembers.
const maxShapes = 4096

// table is a table with changes to undo, or one that a foreign key connects to such a table.
type table struct {
	lexer.TableName
	def *schema.Table // nil until a change of the table is found
	// err says why the definition could not be read.
	err    error
	chosen bool
	// key has the columns that identify a row, or is nil. unique has those of all unique keys.
	key     []int
	primary bool
	unique  [][]int
	keyAt   int // the index of key in unique
	// parents are the foreign keys of the table, and children those that refer to it.
	parents, children []*link
	shapes            map[string]*shape
	plan              TablePlan
	// common has the stored columns of the first chosen change. Later shapes can have more.
	common []int
	// identity has the columns by which a server finds a row. It is nil if updates are undone as whole rows.
	identity []int
	updated  []uint64 // for each column, the updates that the script undoes
	// written says that a chosen change is no delete, and deleted that one is.
	written, deleted bool
	// comparesAdded says that the script deletes rows that are older than some columns: see shape.filledSQL.
	comparesAdded bool
	// counted says that the guards only count rows: the script only inserts the images of the binlog.
	// A group with skipped rows compares digests all the same, to find those that are back already.
	counted bool
}

// byKey returns the table for a query that finds rows by their keys. A scan would lock the whole table.
func (t *table) byKey() string {
	if t.primary {
		return t.Quoted() + " FORCE INDEX (PRIMARY)"
	}
	return t.Quoted()
}

// related reports whether two tables are the same, or have a foreign key between them.
func (t *table) related(o *table) bool {
	return t == o || t.refersTo(o) || o.refersTo(t)
}

func (t *table) refersTo(parent *table) bool {
	return slices.ContainsFunc(t.parents, func(l *link) bool {
		return strings.EqualFold(l.ParentSchema, parent.Schema) && strings.EqualFold(l.ParentTable, parent.Table)
	})
}

// hasForeignKeys reports whether a table with changes to undo is a parent or a child.
func (j *job) hasForeignKeys() bool {
	return slices.ContainsFunc(j.chosen, func(t *table) bool { return len(t.parents)+len(t.children) > 0 })
}

// link is a foreign key, seen from one of its tables.
type link struct {
	schema.ForeignKey
	id      string // equal in both tables
	columns []int  // in this table
}

func (l *link) childSQL() string { return lexer.QuoteName(l.Schema) + "." + lexer.QuoteName(l.Table) }

func (l *link) parentSQL() string {
	return lexer.QuoteName(l.ParentSchema) + "." + lexer.QuoteName(l.ParentTable)
}

// circular reports whether the foreign key refers to its own table.
func (l *link) circular() bool { return l.Schema == l.ParentSchema && l.Table == l.ParentTable }

// acts reports whether the foreign key changes child rows when the parent has such a change.
func (l *link) acts(c rows.Change) bool {
	rule := l.OnUpdate
	if c == rows.Delete {
		rule = l.OnDelete
	}
	return c != rows.Insert && rule != "RESTRICT" && rule != "NO ACTION"
}

// shape is a table as one TABLE_MAP event describes it.
type shape struct {
	*table
	number int // in job.shapes
	layout *rows.Table
	// body is the event after the table's id, without a checksum.
	body []byte
	// unproven has the columns whose type the event describes only in part, in lower case.
	unproven []string
	// since has the later changes of the columns, if any were added.
	since schema.Since
	// stored has the columns that are not generated.
	stored []int
	// digestSQL is the expression for the digest of a row.
	digestSQL string
	// wants applies the filter for values to the present row.
	wants func(*rows.Reader) (matches, known bool)
	// covered says that the spool has the cascades of the chosen changes, and cascaded that these come from a cascade
	// themselves. marks has those variants of a shape: see job.marked.
	covered, cascaded bool
	marks             map[bool]*shape
}

// tableOf returns the entry of a table, which may be new.
func (j *job) tableOf(name lexer.TableName) *table {
	t := j.tables[name]
	if t == nil {
		t = &table{TableName: name, shapes: map[string]*shape{}, plan: TablePlan{Schema: name.Schema, Name: name.Table}}
		j.tables[name] = t
	}
	return t
}

// define reads the definition of a table once.
func (j *job) define(ctx context.Context, t *table) error {
	if t.def != nil || t.err != nil {
		return t.err
	}
	if t.def, t.err = j.readDefinition(ctx, t); t.err != nil {
		return t.err
	}
	for _, k := range t.def.Keys {
		if k.Expression || len(k.Columns) == 0 || slices.ContainsFunc(k.Columns, t.derived) {
			continue
		}
		t.unique = append(t.unique, k.Columns)
		nullable := slices.ContainsFunc(k.Columns, func(i int) bool { return t.def.Columns[i].Nullable })
		if t.key == nil && !k.Hash && !nullable {
			t.key, t.primary, t.keyAt = k.Columns, k.Primary, len(t.unique)-1
		}
	}
	for _, k := range t.def.Parents {
		t.parents = append(t.parents, t.link(k, k.Columns))
	}
	for _, k := range t.def.Children {
		t.children = append(t.children, t.link(k, k.ParentColumns))
	}
	return t.err
}

// derived reports whether the row images may lack the true value of a column.
func (t *table) derived(i int) bool {
	return i < 0 || i >= len(t.def.Columns) || t.def.Columns[i].Virtual || t.def.Columns[i].Hidden
}

func (t *table) link(k schema.ForeignKey, names []string) *link {
	l := &link{ForeignKey: k, id: lexer.QuoteName(k.Schema) + lexer.QuoteName(k.Table) + lexer.QuoteName(k.Name)}
	for _, name := range names {
		i := slices.IndexFunc(t.def.Columns, func(c schema.Column) bool { return strings.EqualFold(c.Name, name) })
		if i < 0 {
			t.err = fmt.Errorf("the foreign key %s names the unknown column %s", k.Name, name)
		}
		l.columns = append(l.columns, i)
	}
	return l
}

// shapeOf returns the shape of the table of a rows event.
func (j *job) shapeOf(ctx context.Context, t *table, e *scan.Event) (*shape, error) {
	body := e.TableMap[binlog.HeaderSize+tableIDSize : len(e.TableMap)-e.Checksum.Size()]
	if s := t.shapes[string(body)]; s != nil {
		return s, nil
	}
	if err := j.define(ctx, t); err != nil {
		return nil, err
	}
	if len(j.shapes) >= maxShapes {
		return nil, fmt.Errorf("more than %d tables take part", maxShapes)
	}
	s := &shape{table: t, number: len(j.shapes), body: bytes.Clone(body)}
	if err := j.fit(ctx, s, e); err != nil {
		return nil, err
	}
	layout := s.layout
	s.wants = j.selection.Rows(layout)
	for i := range layout.Columns {
		if !t.derived(i) && !t.def.Columns[i].Generated && !layout.Columns[i].Added {
			s.stored = append(s.stored, i)
		}
	}
	s.digestSQL = s.digestExpression(s.stored)
	t.shapes[string(body)], j.shapes = s, append(j.shapes, s)
	return s, nil
}

// full reports whether a bitmap has all columns that the server cannot compute. MariaDB leaves out virtual
// columns even with binlog_row_image=FULL. An image that the event lacks has no bitmap.
func (s *shape) full(bitmap []byte) bool {
	return bitmap == nil || !slices.ContainsFunc(s.stored, func(i int) bool { return bitmap[i/8]&(1<<(i%8)) == 0 })
}

// whole reports whether both images of an event are full.
func (s *shape) whole(r *rows.Reader) bool { return s.full(r.BeforeColumns) && s.full(r.AfterColumns) }

// definitionError explains an error of shapeOf.
func (j *job) definitionError(t *table, err error) error {
	switch {
	case errors.Is(err, schema.ErrMismatch):
		return j.refuseAltered("%s was altered since: %v", t, err)
	case errors.Is(err, schema.ErrNotFound):
		return &Refusal{
			fmt.Sprintf("the source has no table %s, or the account lacks REFERENCES to see its definition", t),
			j.grantReferences(),
		}
	}
	next := otherAccount
	if errors.As(err, new(net.Error)) {
		next = j.whenCaughtUp()
	}
	return &Refusal{fmt.Sprintf("cannot read the definition of %s from the source: %v", t, err), next}
}

// checkTable returns a refusal unless a script can restore rows of a table.
func (j *job) checkTable(t *table) error {
	switch d := t.def; {
	case !d.Transactional:
		return j.refuse("%s has the engine %s, which cannot roll back", t, d.Engine)
	case d.Versioned:
		return &Refusal{
			t.String() + " is system-versioned",
			"read its old rows with SELECT … FOR SYSTEM_TIME, or " + j.useBackup(),
		}
	case !d.ChildrenKnown:
		return &Refusal{
			"the account cannot see all tables of the source, so foreign keys to " + t.String() + " are unknown",
			j.grantReferences(),
		}
	case j.req.Batch > 0 && t.key == nil:
		return &Refusal{
			t.String() + " has no key, so each batch would lock and read all of it",
			"give --skip-changed instead of --batch, or select the other tables with --table",
		}
	case j.req.PlainSQL && !d.TriggersKnown:
		return &Refusal{
			"plain SQL would fire triggers, and the account cannot see whether " + t.String() + " has any",
			otherAccount,
		}
	case j.req.PlainSQL && len(d.Triggers) > 0:
		return &Refusal{
			fmt.Sprintf("plain SQL would fire the trigger %s of %s", d.Triggers[0].Name, t),
			"leave out --plain-sql, or " + j.useBackup(),
		}
	}
	return nil
}
