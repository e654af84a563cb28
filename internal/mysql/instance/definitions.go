package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/wire"
)

// This file finds the tables and columns of a source that a replica lacks. It reads no rows. A first pass over both
// servers gives suspects, which lag or DDL may explain. A suspect counts only if the replica still differs after it
// has caught up, while the source shows the same definition before and after.

// Missing is what a replica lacks although it has caught up.
type Missing struct {
	// Names are tables as "db.table", and columns as "db.table.column type". More means that there may be others.
	Names []string
	More  bool
	// Unknown is why not everything was compared, or "". Hidden means that the cause is a missing privilege.
	Unknown string
	Hidden  bool
}

const (
	// mostTables bounds the memory. tablesAtOnce is the size of a query for columns, and the limit for suspects.
	mostTables   = 100_000
	tablesAtOnce = 200
	// A table that is dropped and created in a loop can look stable at the source, so DDL there costs more rounds.
	quietRounds, busyRounds = 2, 12
	roundPause              = 50 * time.Millisecond
)

// MissingAt compares the definitions of the source's tables with those at a replica, within a time limit. Names come
// first, because columns take much longer. The connections may be unusable afterwards.
func MissingAt(ctx context.Context, source, replica Conn, limit time.Duration) Missing {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	d := &definitions{source: source, replica: replica}
	suspects, err := d.suspects(ctx, time.Now().Add(limit/2))
	if err == nil && len(suspects) > 0 {
		err = d.confirm(ctx, suspects)
	}
	if err != nil {
		d.giveUp(ctx, err)
	} else if d.More && len(d.Names) == 0 {
		d.Unknown = "too many tables have changed meanwhile"
	}
	return d.Missing
}

// giveUp sets Unknown after an error.
func (d *definitions) giveUp(ctx context.Context, err error) {
	const erQueryTimeout, erStatementTimeout = 3024, 1969
	d.Unknown = err.Error()
	if !errors.Is(err, errBehind) && (ctx.Err() != nil || wire.IsCode(err, erQueryTimeout, erStatementTimeout)) {
		d.Unknown = "the servers have not listed them in time"
	}
}

var errBehind = errors.New("some differ, but it has not caught up with the source")

// definitions is one run of MissingAt.
type definitions struct {
	source, replica Conn
	// fold means that a server ignores the case of names.
	fold bool
	Missing
}

// tableColumns has the plainType of each column, by table and lower-case name.
type tableColumns map[Table]map[string]string

func (d *definitions) key(t Table) Table {
	if d.fold {
		return Table{Schema: strings.ToLower(t.Schema), Name: strings.ToLower(t.Name)}
	}
	return t
}

// suspects returns tables that differ now. It begins no query for columns after a time.
func (d *definitions) suspects(ctx context.Context, until time.Time) (suspects []Table, err error) {
	var lists [2][]Table
	for i, c := range []Conn{d.source, d.replica} {
		s, err := Read(ctx, c, Settings|Privileges)
		if err != nil {
			return nil, err
		}
		if d.Hidden = !s.Grants.SeesTables(); d.Hidden { // its lists would be incomplete, without an error
			return nil, fmt.Errorf("the account %s lacks REFERENCES ON *.* at the %s", s.Account,
				[]string{"source", "replica"}[i])
		}
		d.fold = d.fold || s.Variables["lower_case_table_names"] != "0"
		if lists[i], err = listTables(ctx, c, "table_schema NOT IN "+SystemSchemas); err != nil {
			return nil, err
		}
	}
	has := make(map[Table]bool, len(lists[1]))
	for _, t := range lists[1] {
		has[d.key(t)] = true
	}
	both := slices.DeleteFunc(lists[0], func(t Table) bool {
		if !has[d.key(t)] {
			suspects = append(suspects, t)
		}
		return !has[d.key(t)]
	})
	for done := 0; done < len(both) && len(suspects) <= tablesAtOnce; done += tablesAtOnce {
		if time.Now().After(until) {
			d.Unknown = fmt.Sprintf("the time was enough for all names, but only for the columns of %d of %d tables",
				done, len(both))
			break
		}
		differing, err := d.differing(ctx, both[done:min(done+tablesAtOnce, len(both))])
		if err != nil { // the suspects so far still count
			d.giveUp(ctx, err)
			break
		}
		suspects = append(suspects, differing...)
	}
	d.More = len(suspects) > tablesAtOnce
	return suspects[:min(len(suspects), tablesAtOnce)], nil
}

// differing returns the tables of which the replica lacks a column now. It omits views, because each version derives
// their types in its own way.
func (d *definitions) differing(ctx context.Context, tables []Table) ([]Table, error) {
	want, err := d.columns(ctx, d.source, tables)
	if err != nil {
		return nil, err
	}
	got, err := d.columns(ctx, d.replica, tables)
	tables = slices.DeleteFunc(slices.Clone(tables), func(t Table) bool { return d.lacks(t, want, got) == nil })
	if err != nil || len(tables) == 0 {
		return nil, err
	}
	views, err := listTables(ctx, d.source, among(tables)+" AND table_type = 'VIEW'")
	return slices.DeleteFunc(tables, func(t Table) bool { return slices.Contains(views, t) }), err
}

// confirm sets Names to what lag and DDL do not explain.
func (d *definitions) confirm(ctx context.Context, suspects []Table) error {
	ddl, err := countDDL(ctx, d.source)
	if err != nil {
		return err
	}
	want, err := d.columns(ctx, d.source, suspects)
	if err != nil {
		return err
	}
	var got tableColumns
	for round, rounds := 1, quietRounds; round <= rounds; round++ {
		if err := d.catchUp(ctx); err != nil {
			return err
		}
		if got, err = d.columns(ctx, d.replica, suspects); err != nil {
			return err
		}
		notify.Pause(ctx, roundPause) // with semi-sync, a replica can show DDL before the source does
		after, err := d.columns(ctx, d.source, suspects)
		if err != nil {
			return err
		}
		suspects = slices.DeleteFunc(suspects, func(t Table) bool {
			return d.lacks(t, want, got) == nil || !maps.Equal(want[d.key(t)], after[d.key(t)])
		})
		now, err := countDDL(ctx, d.source)
		if err != nil || len(suspects) == 0 {
			return err
		}
		if !maps.Equal(ddl, now) {
			rounds = busyRounds
		}
	}
	for _, t := range suspects {
		d.Names = append(d.Names, d.lacks(t, want, got)...)
	}
	return nil
}

// lacks returns the Missing.Names of a table.
func (d *definitions) lacks(t Table, want, got tableColumns) (names []string) {
	name, wanted, has := t.Schema+"."+t.Name, want[d.key(t)], got[d.key(t)]
	if wanted != nil && has == nil {
		return []string{name}
	}
	for column, typ := range wanted {
		if has[column] != typ {
			names = append(names, name+"."+column+" "+typ)
		}
	}
	slices.Sort(names)
	return names
}

// catchUp waits until the replica has the transactions that the source has now.
func (d *definitions) catchUp(ctx context.Context) error {
	source, err := Read(ctx, d.source, GTIDs)
	if err == nil && source.Executed.IsEmpty() {
		return errBehind // without GTIDs, nothing shows that
	}
	for err == nil {
		var replica State
		if replica, err = Read(ctx, d.replica, GTIDs); err == nil && replica.Lacks(source.Executed).IsEmpty() {
			return nil
		}
		if !notify.Pause(ctx, roundPause/2) {
			return errBehind
		}
	}
	return err
}

// countDDL returns the counters of the statements that can create, change or remove a table.
func countDDL(ctx context.Context, c Conn) (map[string]string, error) {
	return Show(ctx, c, "SHOW GLOBAL STATUS WHERE Variable_name IN ('Com_create_table', 'Com_alter_table', "+
		"'Com_rename_table', 'Com_create_view', 'Com_create_sequence')")
}

// listTables returns sorted tables and views, without the transient ones. It asks for nothing but names, for which a
// MariaDB opens no file.
func listTables(ctx context.Context, c Conn, where string) ([]Table, error) {
	res, err := c.Query(ctx, fmt.Sprintf("%stable_schema, table_name FROM information_schema.tables WHERE %s LIMIT %d",
		timedSelect(ctx, c), where, mostTables+1))
	if err != nil {
		return nil, err
	}
	if len(res.Rows) > mostTables {
		return nil, fmt.Errorf("a server has more than %d tables", mostTables)
	}
	tables := make([]Table, 0, len(res.Rows))
	for _, row := range res.Rows {
		if len(row) == 2 && !transient.Match(row[1]) {
			tables = append(tables, Table{Schema: string(row[0]), Name: string(row[1])})
		}
	}
	slices.SortFunc(tables, func(a, b Table) int {
		return cmp.Or(strings.Compare(a.Schema, b.Schema), strings.Compare(a.Name, b.Name))
	})
	return tables, nil
}

// among returns a condition that holds for some tables, and perhaps for others with their names. Both flavours
// evaluate this form before they open a table.
func among(tables []Table) string {
	var schemas, names []string
	for _, t := range tables {
		schemas, names = append(schemas, Literal(t.Schema)), append(names, Literal(t.Name))
	}
	return "table_schema IN (" + strings.Join(slices.Compact(schemas), ", ") + ") AND table_name IN (" +
		strings.Join(names, ", ") + ")"
}

func (d *definitions) columns(ctx context.Context, c Conn, tables []Table) (tableColumns, error) {
	res, err := c.Query(ctx, timedSelect(ctx, c)+"table_schema, table_name, column_name, LEFT(column_type, 64) "+
		"FROM information_schema.columns WHERE "+among(tables))
	if err != nil {
		return nil, err
	}
	all := tableColumns{}
	for _, row := range res.Rows {
		if len(row) != 4 || string(row[2]) == "my_row_id" { // a variable can hide MySQL's generated primary key
			continue
		}
		t := d.key(Table{Schema: string(row[0]), Name: string(row[1])})
		if all[t] == nil {
			all[t] = map[string]string{}
		}
		all[t][strings.ToLower(string(row[2]))] = plainType(string(row[3]))
	}
	return all, nil
}

var (
	// transient matches the tables of gh-ost, pt-online-schema-change, Spirit, LHM, Facebook's tool and Vitess, and
	// those of a running ALTER TABLE. Some tools work on one server at a time, without the binlog.
	transient = regexp.MustCompile(`^(_.+_(gho|ghc|ghk|del|new|old|chkpnt)$|_spirit_|lhm[an]_|__osc_|_vt_|#sql)`)
	// sizedType matches the types whose size limits their values, and then any other type without its display width.
	sizedType = regexp.MustCompile(`^((var)?(char|binary)|decimal|bit|datetime|time(stamp)?)\([\d,]+\)|^\w*`)
)

// plainType returns a column_type in a form that is the same on all versions. It omits the values of an ENUM or a SET.
func plainType(typ string) string {
	plain := strings.Replace(sizedType.FindString(typ), "geomcollection", "geometrycollection", 1)
	if plain != "enum" && plain != "set" && strings.Contains(typ, " unsigned") {
		plain += " unsigned"
	}
	return plain
}
