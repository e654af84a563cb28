package table

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/sysvar"
	"kingbus/internal/mysql/wire"
)

// session runs statements at a server. After the first error, it runs none, and its queries return no rows.
type session struct {
	ctx context.Context
	c   mysqlctl.Conn
	err error
}

// open applies sysvar.ForCopy, and returns the previous values of all variables. It sets only those that differ,
// because some need a privilege.
func (s *session) open() (variables map[string]string) {
	variables, s.err = instance.Show(s.ctx, s.c, "SHOW SESSION VARIABLES")
	want := sysvar.ForCopy()
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if now, has := variables[name]; has && now != want[name] {
			s.exec("SET SESSION " + name + " = " + want[name])
		}
	}
	return variables
}

func (s *session) fail(sql string, err error) {
	if err != nil {
		sql, _, _ = strings.Cut(sql, " (") // values and columns follow
		s.err = fmt.Errorf("%.120s: %w", sql, err)
	}
}

// A statement that gets no lock is repeated for about 10 minutes. Applications run during the pauses.
const (
	lockPause    = 2 * time.Second
	lockAttempts = 200
)

func (s *session) exec(statements ...string) {
	for _, sql := range statements {
		if s.err != nil {
			return
		}
		err := s.try(sql)
		for n := 1; n < lockAttempts && wire.IsCode(err, wire.ErLockWaitTimeout); n++ {
			select {
			case <-s.ctx.Done():
				err = s.ctx.Err()
			case <-time.After(lockPause):
				err = s.try(sql)
			}
		}
		if wire.IsCode(err, wire.ErLockWaitTimeout) {
			err = fmt.Errorf("%w. A backup or a long transaction has the lock: see SHOW PROCESSLIST", err)
		}
		s.fail(sql, err)
	}
}

// try runs a statement once. MariaDB has no super_read_only, which would stop the copy after a switchover.
func (s *session) try(sql string) error {
	if s.c.MariaDB() && !strings.HasPrefix(sql, "SET ") {
		s.needWritable()
	}
	if s.err != nil {
		return s.err
	}
	_, err := s.c.Exec(s.ctx, sql)
	return err
}

func (s *session) rows(sql string) []map[string]string {
	if s.err != nil {
		return nil
	}
	rows, err := instance.Rows(s.ctx, s.c, sql)
	s.fail(sql, err)
	return rows
}

// row returns the first row, or nil.
func (s *session) row(sql string) map[string]string { return append(s.rows(sql), nil)[0] }

// about returns the rows of a view of information_schema in which a column names a database. Some views ignore
// case, so it compares the name again.
func (s *session) about(view, column, schema, rest string) []map[string]string {
	rows := s.rows(fmt.Sprintf("SELECT * FROM information_schema.%s WHERE %s = %s %s", view, column,
		instance.Literal(schema), rest))
	return slices.DeleteFunc(rows, func(row map[string]string) bool { return row[column] != schema })
}

// aboutTable is about for a view with TABLE_SCHEMA and TABLE_NAME.
func (s *session) aboutTable(view string, n lexer.TableName) []map[string]string {
	return slices.DeleteFunc(s.about(view, "TABLE_SCHEMA", n.Schema, "AND TABLE_NAME = "+instance.Literal(n.Table)),
		func(row map[string]string) bool { return row["TABLE_NAME"] != n.Table })
}

// tables returns the tables and views of a database by name, except temporary copies.
func (s *session) tables(schema string) map[string]map[string]string {
	all := map[string]map[string]string{}
	for _, row := range s.about("TABLES", "TABLE_SCHEMA", schema, "") {
		if name := row["TABLE_NAME"]; !isTemporary(name) {
			all[name] = row
		}
	}
	return all
}

func (s *session) grants() (g instance.Grants) {
	if s.err == nil {
		g, s.err = instance.ReadGrants(s.ctx, s.c)
	}
	return g
}

// need fails unless the account has a list of privileges on a database.
func (s *session) need(schema, list string) {
	g := s.grants()
	missing := slices.DeleteFunc(strings.Split(list, ", "), func(p string) bool { return g.OnTable(p, schema, "") })
	if s.err == nil && len(missing) > 0 {
		s.err = fmt.Errorf("the account lacks %s ON %s.*: grant that, or name another account with --user",
			strings.Join(missing, ", "), lexer.QuoteName(schema))
	}
}

// needWritable fails at a read-only server. An administrator could write there, and cause errant transactions.
func (s *session) needWritable() {
	if instance.IsOn(s.row("SELECT @@GLOBAL.read_only AS v")["v"]) {
		s.err = errors.New("it is read-only, so it may not be the source any more: see `kingbus status`")
	}
}
