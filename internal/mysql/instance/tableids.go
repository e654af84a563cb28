package instance

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/lexer"
)

// InnoDB gives a table a new id when it is created, truncated or rebuilt. A server lists these ids without opening the
// tables, which a MariaDB would do for their times of creation.

// TableIDs returns a sum of the ids of each InnoDB table's partitions. It needs PROCESS.
func TableIDs(ctx context.Context, q Querier, maria bool) (map[lexer.TableName]uint64, error) {
	return joinedIDs(ctx, q, maria, func(sum, id uint64) uint64 { return sum + id })
}

// oldestID joins the ids of partitions so that a further partition changes nothing. MariaDB adds those for the history
// of a system-versioned table by itself, without DDL in the binlog.
func oldestID(oldest, id uint64) uint64 { return min(cmp.Or(oldest, id), id) }

// joinedIDs returns one number for each InnoDB table. join gets the number so far, which begins with 0, and the id of a
// partition.
func joinedIDs(
	ctx context.Context, q Querier, maria bool, join func(soFar, id uint64) uint64,
) (map[lexer.TableName]uint64, error) {
	sql := "SELECT /*+ MAX_EXECUTION_TIME(50000) */ name, table_id FROM information_schema.innodb_tables"
	if maria {
		sql = "SET STATEMENT max_statement_time = 50 FOR " +
			"SELECT name, table_id FROM information_schema.innodb_sys_tables"
	}
	res, err := q.Query(ctx, sql)
	if err != nil {
		return nil, err
	}
	ids := make(map[lexer.TableName]uint64, len(res.Rows))
	for _, row := range res.Rows {
		if len(row) != 2 {
			return nil, errors.New("the list of InnoDB's tables does not have two columns")
		}
		id, _ := strconv.ParseUint(string(row[1]), 10, 64) // 0 is no id
		name := innodbName(string(row[0]))
		ids[name] = join(ids[name], id)
	}
	return ids, nil
}

var (
	partitionSuffix = regexp.MustCompile(`#[pP]#.*`)
	encodedLetter   = regexp.MustCompile(`@[0-9a-f]{4}`)
)

// innodbName returns the table for a name such as "my@002dshop/orders#p#p0". It leaves the letters that servers encode
// with two characters as they are, so such a table has no id.
func innodbName(file string) lexer.TableName {
	decode := func(name string) string {
		return encodedLetter.ReplaceAllStringFunc(name, func(code string) string {
			n, _ := strconv.ParseUint(code[1:], 16, 16) // the pattern has checked it
			return string(rune(n))
		})
	}
	schema, name, _ := strings.Cut(partitionSuffix.ReplaceAllString(file, ""), "/")
	return lexer.TableName{Schema: decode(schema), Table: decode(name)}
}

// UserTableIDs returns the id of each InnoDB table, or of its oldest partition. It leaves out the server's own tables,
// and those of online schema changes.
func UserTableIDs(ctx context.Context, c Conn) (map[lexer.TableName]uint64, error) {
	all, err := joinedIDs(ctx, c, c.MariaDB(), oldestID)
	if err != nil {
		return nil, err
	}
	tables, err := listTables(ctx, c, "table_schema NOT IN "+SystemSchemas)
	ids := make(map[lexer.TableName]uint64, len(tables))
	for _, t := range tables {
		if name := (lexer.TableName{Schema: t.Schema, Table: t.Name}); all[name] != 0 {
			ids[name] = all[name]
		}
	}
	return ids, err
}

// IDCount counts the statements of a server that can give a name another id, also without the binlog.
type IDCount struct {
	// loads can put other rows under a name. rebuilds keep the rows.
	loads, rebuilds map[string]string
	started         time.Time
}

// CountIDs returns the counters of a server.
func CountIDs(ctx context.Context, c Conn) (IDCount, error) {
	loads, err := Show(ctx, c, "SHOW GLOBAL STATUS WHERE Variable_name IN ('Uptime', 'Com_create_table', "+
		"'Com_rename_table', 'Com_truncate', 'Com_import', 'Com_alter_table', 'Com_optimize', 'Com_create_index', "+
		"'Com_drop_index')")
	uptime, _ := time.ParseDuration(loads["uptime"] + "s") // without it, the server seems to restart all the time
	n := IDCount{loads: loads, rebuilds: map[string]string{}, started: time.Now().Add(-uptime)}
	for _, name := range []string{"com_alter_table", "com_optimize", "com_create_index", "com_drop_index"} {
		n.rebuilds[name] = loads[name]
		delete(loads, name)
	}
	delete(loads, "uptime")
	return n, err
}

// Restarted reports whether the server has restarted since an earlier count.
func (n IDCount) Restarted(earlier IDCount) bool {
	return n.started.Sub(earlier.started) > 5*time.Second
}

// Loaded reports whether the server may have put other rows under a name since an earlier count.
func (n IDCount) Loaded(earlier IDCount) bool { return !maps.Equal(n.loads, earlier.loads) }

// Same reports whether all names have kept their ids since an earlier count.
func (n IDCount) Same(earlier IDCount) bool {
	return !n.Restarted(earlier) && !n.Loaded(earlier) && maps.Equal(n.rebuilds, earlier.rebuilds)
}
