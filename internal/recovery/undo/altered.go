package undo

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/recovery/search"
	"kingbus/internal/storage/scan"
)

// refuseAltered returns the refusal for rows that the binlog has, but that no longer fit their table.
func (j *job) refuseAltered(format string, args ...any) error {
	return offerNewTable(fmt.Sprintf(format, args...), "Otherwise, "+j.useBackup())
}

// names returns what knows the DDL after the chosen transactions. It reads that part of the binlog once more.
func (j *job) names(ctx context.Context) *search.Namer {
	if j.namer == nil {
		j.namer = j.searcher().Namer(ctx, j.oldest)
	}
	return j.namer
}

func (j *job) closeNamer() {
	if j.namer != nil {
		j.namer.Close()
	}
}

// fit sets the layout and the body of a new shape. Columns that were added after the event become part of
// both, and the row images lack them. So a server keeps their values, or fills in their defaults.
func (j *job) fit(ctx context.Context, s *shape, e *scan.Event) (err error) {
	if s.layout, err = rows.ParseTable(e.TableMap, e.Checksum, e.Table.MariaDB); err != nil {
		return err
	}
	if len(s.layout.Columns) < len(s.def.Columns) {
		if s.since, err = j.names(ctx).Since(e); err == nil {
			err = s.def.Widen(s.layout, s.since.Added)
		}
		if err != nil {
			return err
		}
		const flagsSize = 2
		s.body = s.layout.AppendMap(s.body[:flagsSize])
	}
	for i := range min(len(s.layout.Columns), len(s.def.Columns)) {
		if c, logged := &s.def.Columns[i], &s.layout.Columns[i]; !logged.Added && !c.Proven(logged) {
			s.unproven = append(s.unproven, strings.ToLower(c.Name))
		}
	}
	return s.def.Complete(s.layout)
}

// checkAdded returns a refusal if a change cannot be undone without the values of columns that were added since.
func (j *job) checkAdded(s *shape, kind rows.Change) error {
	for i := range s.layout.Columns {
		if !s.layout.Columns[i].Added {
			continue
		}
		c, inserts := &s.def.Columns[i], kind == rows.Delete
		uses := func(l *link) bool { return slices.Contains(l.columns, i) }
		switch {
		case slices.Contains(s.key, i), kind == rows.Insert && slices.ContainsFunc(s.children, uses),
			inserts && c.Default != schema.DefaultNull && slices.ContainsFunc(s.parents, uses):
			return j.refuseAltered("%s has got the column %s since. A key needs its values, which the old rows lack",
				s.table, c.Name)
		case !j.req.PlainSQL && j.miscomputes(s, c, kind):
			why := fmt.Sprintf("%s has got the column %s since, and BINLOG statements may compute wrong values",
				s.table, c.Name)
			return newOffer(why, "to write ordinary statements", "--plain-sql",
				"If the table has triggers, give --new-table instead, to get the old rows as a new table")
		}
		if kind == rows.Insert && !c.Generated {
			j.compareAdded(s, c)
		}
		if inserts && !c.Generated {
			j.warn("%s has got the column %s since. The rows that come back get its default", s.table, c.Name)
		}
	}
	return nil
}

// compareAdded handles a column that was added to rows which the script deletes. The binlog lacks the values that
// these rows have got there.
func (j *job) compareAdded(s *shape, c *schema.Column) {
	t := s.table
	if hasDefaultSQL(c) == "" || !s.since.KeptDefault(c) || slices.Contains(j.req.Despite, DoubtAdded) {
		j.doubt(DoubtAdded, "%s has got the column %s since. The script cannot compare it, so it also deletes rows in "+
			"which only that column is written from now on", t, c.Name)
		return
	}
	t.comparesAdded = true
	j.warn("%s has got the column %s since, so the script takes a row for changed unless it has the default there",
		t, c.Name)
}

// hasDefaultSQL returns the condition that a column has the value which ADD COLUMN gives it, or "" if that is unknown.
func hasDefaultSQL(c *schema.Column) string {
	name := lexer.QuoteName(c.Name)
	isText := c.DataType != "enum" && (c.Collation != "" || strings.HasSuffix(c.DataType, "blob"))
	switch {
	case c.AutoIncrement:
	case c.Default == schema.DefaultPlain:
		return fmt.Sprintf("CAST(%s AS BINARY) <=> CAST(DEFAULT(%[1]s) AS BINARY)", name)
	case c.Default == schema.DefaultNull, c.Default == schema.DefaultZero && isText:
		return "IFNULL(LENGTH(" + name + "), 0) = 0" // MySQL's default may also be the empty string
	case c.Default == schema.DefaultZero && slices.Contains(integerNames, c.DataType):
		return name + " = 0"
	}
	return ""
}

// filledSQL returns the condition that a row has a value in a column which the shape lacks, or "" if the script need
// not ask. The script must not delete such a row.
func (s *shape) filledSQL() string {
	if !s.comparesAdded {
		return ""
	}
	var defaults []string
	for i := range s.layout.Columns {
		if c := &s.def.Columns[i]; s.layout.Columns[i].Added && !c.Generated && hasDefaultSQL(c) != "" {
			defaults = append(defaults, hasDefaultSQL(c))
		}
	}
	if defaults == nil {
		return ""
	}
	return "(NOT (" + strings.Join(defaults, " AND ") + "))"
}

// miscomputes reports whether a server may store a wrong value in a column that the events lack which undo a
// change. MySQL computes a default before it knows the other columns. MariaDB 10.11 leaves generated columns
// as they are.
func (j *job) miscomputes(s *shape, c *schema.Column, kind rows.Change) bool {
	computes := !s.layout.MariaDB && !strings.HasPrefix(j.Search.Binlog.Brief().Source.Version, "5.")
	if c.Generated {
		return kind != rows.Insert && !computes
	}
	return kind == rows.Delete &&
		(c.AutoIncrement || c.Default == schema.DefaultComputed || c.Default == schema.DefaultNow && !computes)
}

// harmlessDDL reports whether a statement is DDL that loses no value.
func harmlessDDL(e scan.Effect) bool {
	return e.Alter != nil && !e.Removes && len(e.Alter.Redefined) == 0
}

// altered handles DDL or TRUNCATE for a table with earlier changes to undo.
func (c *collector) altered(t *table, s *scan.Statement, effect scan.Effect) error {
	if effect.Alter == nil {
		return c.refuseAltered("%s was altered since, by %s: %.100q", t, c.txName(), s.Masked())
	}
	for _, name := range effect.Alter.Redefined {
		proven := len(t.shapes) > 0 || t.err != nil // t.err is the better explanation
		for _, earlier := range t.shapes {
			proven = proven && !slices.Contains(earlier.unproven, strings.ToLower(name))
		}
		if !proven {
			return c.refuseAltered("%s was altered since, and its column %s may have had a different type before "+
				"%s: %.100q", t, name, c.txName(), s.Masked())
		}
	}
	if c.mariaDB && !c.req.PlainSQL && effect.AddsCheck {
		c.doubt(DoubtCheck, "%s has added a CHECK constraint to %s since: %.100q. The old rows may violate it, and "+
			"MariaDB checks them only with --plain-sql", c.txName(), t, s.Masked())
	}
	if effect.Removes && t.deleted { // the script notices if a row of another change is gone
		c.doubt(DoubtRemoved, "%s may have removed rows of %s since: %.100q. The script also brings back deleted "+
			"rows that this statement would have removed", c.txName(), t, s.Masked())
	}
	return nil
}
