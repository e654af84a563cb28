package compare

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
)

var errDDL = doubtf("its definition has changed during the comparison")

// definitions has what the two servers say about a table.
type definitions struct {
	// tables has nil for a server without the table.
	tables [2]*schema.Table
	// created shows that another table has taken the name, as at the end of an online migration.
	created [2]string
	// texts are those of SHOW CREATE TABLE from before the tables were read, or "".
	texts [2]string
	// rows is the source's estimate.
	rows uint64
}

// about is the condition for a table in information_schema.
func about(n lexer.TableName) string {
	return " WHERE table_schema = " + instance.Literal(n.Schema) + " AND table_name = " + instance.Literal(n.Table)
}

// define reads the definitions of a table. before may be nil. Otherwise, define takes a table from there if its text
// is the same, because to read a definition takes longer than to compare a small table.
func (r *run) define(ctx context.Context, n lexer.TableName, before *definitions) (*definitions, error) {
	d := &definitions{}
	return d, r.both(func(s *session) (err error) {
		if !s.state.Grants.OnTable("SELECT", n.Schema, n.Table) { // the server would hide the table, or columns
			return doubtf("%s lacks SELECT on the whole table at the %s", s.state.Account, s.role())
		}
		switch res, err := s.Query(ctx, "SHOW CREATE TABLE "+n.Quoted()); {
		case err == nil && len(res.Rows) == 1 && len(res.Rows[0]) == 2:
			d.texts[s.side] = string(res.Rows[0][1])
		case err != nil && !errors.As(err, new(unverifiedError)): // the server may lack the table
			return err
		}
		if text := d.texts[s.side]; before != nil && text != "" && text == before.texts[s.side] {
			d.tables[s.side] = before.tables[s.side]
		} else {
			d.tables[s.side], err = schema.ReadColumns(ctx, s, n.Schema, n.Table)
		}
		if errors.Is(err, schema.ErrNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		rows, err := s.rows(ctx, 2, "SELECT create_time, table_rows FROM information_schema.tables"+about(n))
		for _, row := range rows {
			d.created[s.side] = string(row[0])
			if s.side == source {
				d.rows, _ = strconv.ParseUint(string(row[1]), 10, 64) // NULL is 0
			}
		}
		return err
	})
}

func (d *definitions) same(later *definitions) bool {
	return d.created == later.created && reflect.DeepEqual(d.tables, later.tables)
}

// rowless has the engines whose tables lose their rows at a restart, or read them from elsewhere.
var rowless = []string{"MEMORY", "BLACKHOLE", "MRG_MYISAM", "FEDERATED", "SPIDER", "CONNECT", "SPHINX"}

// Gone is why a table is skipped that neither server has any more.
const Gone = "it was dropped or renamed during the comparison"

// skipped returns why the table has no rows to compare, or "".
func (d *definitions) skipped() string {
	switch a, b := d.tables[source], d.tables[replica]; {
	case a == nil && b == nil:
		return Gone
	case a != nil && b != nil && a.Engine == b.Engine && slices.Contains(rowless, strings.ToUpper(a.Engine)):
		return "the engine " + a.Engine + " keeps no lasting rows of its own"
	}
	return ""
}

// lacks says which data one server cannot have, or returns "".
func (d *definitions) lacks() string {
	for side, t := range d.tables {
		if t == nil {
			return "only the " + roles[1-side] + " has this table"
		}
	}
	for _, c := range stored(d.tables[source]) {
		if !slices.ContainsFunc(d.tables[replica].Columns, func(o schema.Column) bool {
			return strings.EqualFold(o.Name, c.Name)
		}) {
			return "the replica lacks the column " + shortName(c.Name)
		}
	}
	return ""
}

// mismatch returns a doubt if equal rows would not have equal hashes, or not the same order.
func (d *definitions) mismatch() error {
	a, b := outline(d.tables[source]), outline(d.tables[replica])
	for i := range min(len(a), len(b)) { // only the last line is about the key
		if a[i] != b[i] {
			return doubtf("the definitions differ: the source has %.200s where the replica has %.200s", a[i], b[i])
		}
	}
	return nil
}

// displayWidth matches what MySQL shows only for tables that were created before 8.0.19.
var displayWidth = regexp.MustCompile(`^(\w*int|year)\(\d+\)( unsigned)?$`)

// outline describes the parts of a definition that a comparison depends on.
func outline(t *schema.Table) (lines []string) {
	for _, c := range stored(t) {
		lines = append(lines, strings.TrimSpace(fmt.Sprintf("the column %s %s %s", shortName(strings.ToLower(c.Name)),
			displayWidth.ReplaceAllString(c.Type, "$1$2"), c.Collation)))
	}
	index, columns := keyOf(t)
	if index == "" {
		return append(lines, "no key")
	}
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = shortName(strings.ToLower(c.Name))
	}
	return append(lines, fmt.Sprintf("the key %s (%s)", shortName(index), strings.Join(names, ", ")))
}

// stored returns the columns that are compared. The ids of transactions in a system-versioned table are those of
// each server.
func stored(t *schema.Table) []schema.Column {
	return slices.DeleteFunc(slices.Clone(t.Columns), func(c schema.Column) bool {
		return c.Virtual || c.Generated && c.DataType == "bigint" && byTransaction(t)
	})
}

// hasHistory reports whether a table is system-versioned by time. Its old rows are then the same at each server.
func hasHistory(t *schema.Table) bool { return t.Versioned && slices.ContainsFunc(t.Columns, isPeriod) }

// byTransaction reports whether a table is system-versioned by the ids of transactions.
func byTransaction(t *schema.Table) bool { return t.Versioned && !hasHistory(t) }

func isPeriod(c schema.Column) bool { return c.Generated && !c.Virtual && c.DataType == "timestamp" }

// cascades reports whether a foreign key may change the rows of a table. MariaDB hides the rules from an account that
// has only SELECT.
func cascades(t *schema.Table) bool {
	refuses := func(rule string) bool { return rule == "RESTRICT" || rule == "NO ACTION" }
	return slices.ContainsFunc(t.Parents, func(k schema.ForeignKey) bool {
		return !refuses(k.OnDelete) || !refuses(k.OnUpdate)
	})
}

// maxKeyBytes limits the values of a key. Only a key on the beginning of a long column can have more.
const maxKeyBytes = 16 << 10

// keyOf returns the index by which a table is walked, or "". In a system-versioned table, all versions of a row have
// the same key.
func keyOf(t *schema.Table) (index string, columns []schema.Column) {
	places := t.RowKey()
	if places == nil {
		return "", nil
	}
	for _, i := range places {
		columns = append(columns, t.Columns[i])
	}
	if last := len(columns) - 1; t.Versioned && columns[last].Generated {
		columns = columns[:last]
	}
	if len(columns) == 0 || keyBytes(columns) > maxKeyBytes ||
		slices.ContainsFunc(columns, func(c schema.Column) bool { return kindOf(c) == opaque }) {
		return "", nil
	}
	i := slices.IndexFunc(t.Keys, func(k schema.Key) bool {
		return slices.Equal(k.Columns, places) && !k.Hash && !k.Expression
	})
	return t.Keys[i].Name, columns
}

// keyBytes returns the most memory that a key takes.
func keyBytes(key []schema.Column) (n int) {
	for _, c := range key {
		n += 100 + int(min(c.Length, maxKeyBytes))
	}
	return n
}
