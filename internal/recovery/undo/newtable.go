package undo

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/recovery/search"
	"kingbus/internal/storage/scan"
)

// copier writes the script for Request.NewTable. That script creates a table for each layout of the chosen
// rows, and changes no table that exists. So it works without definitions and later changes.
type copier struct {
	*job
	reader rows.Reader
	byMap  map[string]*newTable // by the TABLE_MAP event, since the last DDL
	all    []*newTable
	insert []byte
	// defined means that a present definition has named some columns.
	defined bool
}

// newTable is a table that the script creates.
type newTable struct {
	layout  *rows.Table
	columns string // as in CREATE TABLE
	options string // the same
	wants   func(*rows.Reader) (matches, known bool)
	plan    TablePlan
	// why says why the present definition is not valid. doubted has the columns that have a doubt already.
	why     string
	doubted []int
}

func (t *newTable) sql() string {
	return lexer.QuoteName(t.plan.Schema) + "." + lexer.QuoteName(t.plan.Name)
}

func (t *newTable) columnName(i int) string {
	return cmp.Or(t.layout.Columns[i].Name, fmt.Sprintf("column_%d", i+1))
}

// copyRows writes the script and the plan for Request.NewTable.
func (j *job) copyRows(ctx context.Context, beginnings *spool) error {
	j.copier = &copier{job: j, byMap: map[string]*newTable{}}
	if err := j.collect(ctx, beginnings); err != nil {
		return err
	}
	return j.copier.finish(ctx)
}

// tableFor returns the new table for the rows of an event.
func (c *copier) tableFor(ctx context.Context, tx *scan.Transaction, e *scan.Event) (*newTable, error) {
	body := e.TableMap[binlog.HeaderSize+tableIDSize : len(e.TableMap)-e.Checksum.Size()]
	if t := c.byMap[string(body)]; t != nil {
		return t, nil
	}
	named := c.names(ctx).Name(tx, e)
	layout, of := named.Table, e.Table.Schema+"."+e.Table.Name
	switch {
	case len(c.all) == maxShapes:
		return nil, c.refuse("more than %d tables take part", maxShapes)
	case !layout.Named() && c.selection.Lacks(layout) != "":
		return nil, &Refusal{
			fmt.Sprintf("the names of the columns of %s are unknown: %s", of, named.Why),
			"give the column's number in --where, like @1",
		}
	case !layout.Named():
		c.warn("the old columns of %s are named column_1, column_2 and so on, in their order at that time: the "+
			"source has not logged their names (binlog_row_metadata=FULL), and %s", of, named.Why)
	}
	c.defined = c.defined || layout.Named() && !e.Table.Named()
	t := &newTable{layout: layout, why: named.Why, wants: c.selection.Rows(layout)}
	t.plan.Schema = layout.Schema
	t.options = c.encryption(ctx, named)
	for i := range layout.Columns {
		column := &layout.Columns[i]
		t.columns += ", " + lexer.QuoteName(t.columnName(i)) + " " + columnType(column) + " NULL"
	}
	name := fmt.Sprintf("%.36s_undo_%s", layout.Name, c.plan.First.Committed.UTC().Format("20060102_150405"))
	t.plan.Name = name
	for n := 2; slices.ContainsFunc(c.all, func(o *newTable) bool { return o.sql() == t.sql() }); n++ {
		t.plan.Name = fmt.Sprintf("%s_%d", name, n)
	}
	c.byMap[string(body)], c.all = t, append(c.all, t)
	return t, nil
}

// encryption returns the options that encrypt a copy like its original. The binlog does not have them, and
// another table may have taken the name since.
func (c *copier) encryption(ctx context.Context, named search.Naming) string {
	layout, doubt := named.Table, named.Why
	def, err := c.Define(ctx, c.req.Account, layout.Schema, layout.Name)
	switch {
	case err != nil:
		doubt = err.Error()
	case def.Encryption != "":
		return def.Encryption
	}
	if doubt != "" {
		c.warn("it is unknown whether %s.%s was encrypted, so its copy gets the server's default. If it was, add "+
			"that option to CREATE TABLE in the script (%s)", layout.Schema, layout.Name, doubt)
	}
	return ""
}

// forget makes the later rows of the tables that DDL has changed go into further new tables. An equal
// TABLE_MAP event can then stand for different columns.
func (c *copier) forget(effect scan.Effect) {
	for body, t := range c.byMap {
		if effect.Kind == scan.DDL && !harmlessDDL(effect) && effect.Touches(t.layout.Schema, t.layout.Name) {
			delete(c.byMap, body)
		}
	}
}

// event writes an INSERT with the chosen rows of an event to the spool.
func (c *copier) event(ctx context.Context, tx *scan.Transaction, name string, e *scan.Event) error {
	t, err := c.tableFor(ctx, tx, e)
	if err != nil {
		return err
	}
	r, image := &c.reader, &c.reader.Before
	if e.Change == rows.Insert {
		image = &r.After
	}
	r.MaxInflated, c.insert = c.maxEvent(), c.insert[:0]
	for err = r.Reset(e.Data, e.Checksum, t.layout); err == nil && r.Next(); {
		_ = r.Resolve() // only conditions need the new value of a JSON document
		switch matches, known := t.wants(r); {
		case !known:
			err = errUncompared
		case matches:
			c.rows++
			t.plan.Insert++
			c.insert = fmt.Appendf(c.insert, ",(%d,'%s','%s'", c.rows, harmless(name), e.Change)
			err = c.appendValues(t, image)
		}
	}
	if err = cmp.Or(r.Err(), err); err != nil {
		return c.rowsError(name, &table{TableName: lexer.TableName{Schema: e.Table.Schema, Table: e.Table.Name}}, err)
	}
	if len(c.insert) == 0 {
		return nil
	}
	return c.spool.add([]byte(safe("INSERT INTO " + t.sql() + " VALUES " + string(c.insert[1:]))))
}

// appendValues completes a row of the INSERT.
func (c *copier) appendValues(t *newTable, image *rows.Image) (err error) {
	for i := 0; i < len(t.layout.Columns) && err == nil; i++ {
		column, cell := t.layout.Columns[i], image.Cell(i)
		c.insert = append(c.insert, ',')
		switch {
		case cell.Absent:
			c.doubtValue(t, i, "gets NULL where the binlog lacks the value, because binlog_row_image was not FULL")
			cell = rows.Cell{Null: true}
		case cell.Null:
		case isList(&column) && column.Members != nil:
			c.insert = append(c.insert, textLiteral(column.Value(cell).Text)...)
			continue
		case isList(&column):
			c.doubtValue(t, i, "gets the numbers of an ENUM or SET. If its members have changed since, these numbers "+
				"mean other members when they are copied back")
		case columnType(&column) == "LONGBLOB" && column.Charset == nil:
			if slices.ContainsFunc(cell.Raw, func(b byte) bool { return b >= utf8.RuneSelf }) {
				c.doubtValue(t, i, "gets bytes in an unknown character set. If the column has been converted since, "+
					"they mean other characters when they are copied back")
			}
			if column.Type == rows.TypeString {
				column.Type = rows.TypeVarchar // the bytes as they are, without padding
			}
		case integerTypes[column.Type] != "" && column.Value(cell).Inexact != "":
			c.doubtValue(t, i, fmt.Sprintf("gets negative numbers. If the column was UNSIGNED, add 2^%d to them",
				8*len(cell.Raw)))
			column.Sign = rows.Signed
		}
		c.insert, err = column.AppendLiteral(c.insert, cell)
	}
	c.insert = append(c.insert, ')')
	return err
}

// doubtValue adds a doubt about a column, once.
func (c *copier) doubtValue(t *newTable, column int, what string) {
	if slices.Contains(t.doubted, column) {
		return
	}
	t.doubted = append(t.doubted, column)
	if t.why != "" && !t.layout.Named() {
		what += ". The source has not logged more (binlog_row_metadata=FULL), and " + t.why
	}
	c.doubt(DoubtValue, "%s of %s %s", t.columnName(column), t.plan.Name, what)
}

// finish writes the script. Each packet checks that those before it have succeeded. So no row goes into a
// table that existed before, and the script commits all rows or none.
func (c *copier) finish(ctx context.Context) error {
	w, packets := bufio.NewWriterSize(pieces{c.job}, pieceSize), 0
	packet := func(statements string) {
		fmt.Fprintf(w, "%s;\n%s;\nSET @kingbus_copy = %d//\n",
			c.failUnless(fmt.Sprintf("@kingbus_copy = %d", packets), "an earlier statement has failed"),
			statements, packets+1)
		packets++
		c.plan.Packet = max(c.plan.Packet, len(statements)+packetMargin)
	}
	fmt.Fprint(w, "-- Written by kingbus undo --new-table. It creates tables with old rows, and changes no other.\n"+
		"-- It has row data, so keep it private.\nDELIMITER //\n"+
		"SET @kingbus_copy = 0, @kingbus_sql_mode = @@sql_mode, @kingbus_time_zone = @@time_zone//\n")
	packet("ROLLBACK AND NO CHAIN NO RELEASE; SET NAMES utf8mb4; SET time_zone = '+00:00', sql_mode = " + sqlMode)
	packet(c.failUnless("CAST(@@read_only AS CHAR) IN ('0', 'OFF')", "this server is read-only"))
	packet(c.failUnless(fmt.Sprintf("@kingbus_any_server OR @@global.server_id IN (%d,%d)",
		c.writer, c.Search.Binlog.Brief().Source.ServerID),
		"this is not the source. To run the script here: SET @kingbus_any_server=1"))
	for _, t := range c.all {
		if t.plan.Insert > 0 {
			c.plan.Tables = append(c.plan.Tables, t.plan)
			packet(safe("CREATE TABLE " + t.sql() + " (kingbus_number BIGINT PRIMARY KEY, " +
				"kingbus_transaction TEXT, kingbus_kind CHAR(6)" + t.columns + ") ENGINE = InnoDB" + t.options))
		}
	}
	packet("START TRANSACTION")
	err := c.spool.backwards(ctx, func(insert []byte) error {
		packet(string(insert))
		return nil
	})
	if err != nil {
		return err
	}
	packet(fmt.Sprintf("COMMIT AND NO CHAIN NO RELEASE;\nSELECT 'COMMITTED: the new tables have %d rows' "+
		"AS `kingbus undo`", c.rows))
	fmt.Fprint(w, "ROLLBACK AND NO CHAIN NO RELEASE;\n"+
		"SET sql_mode = @kingbus_sql_mode, time_zone = @kingbus_time_zone//\nDELIMITER ;\n")
	if err := w.Flush(); err != nil {
		return err
	}
	c.warn("the script undoes nothing: it creates new tables. They have each row as it was before an update or " +
		"a delete, or after an insert")
	c.plan.Complete = len(c.plan.Doubts) == 0
	return c.emit(Line{Plan: &c.plan})
}

func isList(c *rows.Column) bool { return c.Type == rows.TypeEnum || c.Type == rows.TypeSet }

var integerTypes = map[rows.Type]string{
	rows.TypeTiny: "TINYINT", rows.TypeShort: "SMALLINT", rows.TypeInt24: "MEDIUMINT", rows.TypeLong: "INT",
	rows.TypeLongLong: "BIGINT",
}

// otherTypes has the SQL for the types that are neither integers nor strings. ? stands for Column.Meta.
var otherTypes = map[rows.Type]string{
	rows.TypeFloat: "FLOAT", rows.TypeDouble: "DOUBLE", rows.TypeYear: "YEAR", rows.TypeJSON: "JSON",
	rows.TypeDate: "DATE", rows.TypeNewDate: "DATE", rows.TypeGeometry: "GEOMETRY",
	rows.TypeTime: "TIME(?)", rows.TypeDateTime: "DATETIME(?)", rows.TypeTimestamp: "TIMESTAMP(?)",
	rows.TypeTime2: "TIME(?)", rows.TypeDateTime2: "DATETIME(?)", rows.TypeTimestamp2: "TIMESTAMP(?)",
	rows.TypeEnum: "SMALLINT UNSIGNED", rows.TypeSet: "BIGINT UNSIGNED",
}

// columnType returns a type that holds each value of a column. Strings of an unknown character set are binary.
func columnType(c *rows.Column) string {
	switch {
	case integerTypes[c.Type] != "" && c.Sign == rows.Unsigned:
		return integerTypes[c.Type] + " UNSIGNED"
	case integerTypes[c.Type] != "":
		return integerTypes[c.Type]
	case c.Type == rows.TypeNewDecimal:
		return fmt.Sprintf("DECIMAL(%d,%d)", c.Meta>>8, c.Meta&0xff)
	case c.Type == rows.TypeBit:
		return fmt.Sprintf("BIT(%d)", c.Meta>>8*8+c.Meta&0xff)
	case isList(c) && c.Members != nil:
		return "TEXT CHARACTER SET utf8mb4"
	case otherTypes[c.Type] != "":
		return strings.Replace(otherTypes[c.Type], "?", fmt.Sprint(c.Meta), 1)
	case c.Charset == nil || c.Charset.Binary():
		return "LONGBLOB"
	case c.Collation != "":
		return "LONGTEXT COLLATE " + lexer.QuoteName(c.Collation)
	}
	return "LONGTEXT CHARACTER SET " + c.Charset.Name
}
