package mysqltest

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"github.com/go-sql-driver/mysql"
)

// SQLError is what a server answered instead of a result.
type SQLError struct {
	Code    int    // e.g. 1146
	State   string // e.g. "42S02"
	Message string
}

func (e *SQLError) Error() string {
	return fmt.Sprintf("ERROR %d (%s): %s", e.Code, e.State, e.Message)
}

// Tool builds a run of a client program of the instance's flavour. It has the options that
// Server.Tool adds, which do not include the address of the instance.
func (i *Instance) Tool(ctx context.Context, name string, args ...string) *exec.Cmd {
	return i.Server.Tool(ctx, name, args...)
}

// Exec runs one or more statements, separated by semicolons, as root over a connection of its own.
// It stops at the first error, which is an *SQLError if it came from the server.
func (i *Instance) Exec(ctx context.Context, sql string) error {
	_, err := i.Query(ctx, sql)
	return err
}

// Query is Exec that returns the rows of all results, one after another. A NULL reads "NULL", as in
// the mysql client. To tell NULL from the string "NULL", select QUOTE(column), which quotes all
// other values.
func (i *Instance) Query(ctx context.Context, sql string) ([][]string, error) {
	c, err := i.connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", i.Name, err)
	}
	defer c.close()
	return c.query(ctx, sql)
}

// QueryRow returns the first row by the names of its columns, or nil if there is none.
func (i *Instance) QueryRow(ctx context.Context, sql string) (map[string]string, error) {
	c, err := i.connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", i.Name, err)
	}
	defer c.close()
	var first map[string]string
	err = c.each(ctx, sql, func(columns, row []string) {
		if first != nil {
			return
		}
		first = map[string]string{}
		for k, name := range columns {
			first[name] = row[k]
		}
	})
	return first, err
}

// connection is one connection. To start a mysql client for each statement would cost 30 ms
// of CPU time, more than most statements that tests run.
type connection struct {
	driver.Conn
	name   string // of the instance
	former bool   // the server is a MySQL that lacks some of today's words
}

func (i *Instance) connect(ctx context.Context) (*connection, error) {
	cfg := mysql.NewConfig()
	cfg.User, cfg.Net, cfg.Addr = "root", "unix", i.Socket
	return i.connectWith(ctx, cfg)
}

// connectWith connects with the account and the address in cfg.
func (i *Instance) connectWith(ctx context.Context, cfg *mysql.Config) (*connection, error) {
	cfg.MultiStatements = true
	cfg.MaxAllowedPacket = 1 << 30
	cfg.Logger = &mysql.NopLogger{} // the caller gets the error
	if i.Server.Flavour.Since80() {
		cfg.Collation = "utf8mb4_0900_ai_ci" // the server's default
	}
	if err := cfg.Apply(mysql.EnableCompression(i.compressed)); err != nil {
		return nil, err
	}
	connector, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, err
	}
	c, err := connector.Connect(ctx)
	if err != nil {
		return nil, asSQLError(err)
	}
	return &connection{c, i.Name, i.Server.Flavour.Since80() && !i.Server.AtLeast(8, 2)}, nil
}

// close ends the connection. An error does not matter: the server ends the session in any case.
func (c *connection) close() { _ = c.Close() }

func (c *connection) query(ctx context.Context, sql string) (rows [][]string, err error) {
	err = c.each(ctx, sql, func(_, row []string) { rows = append(rows, row) })
	return rows, err
}

// each runs statements, and calls do for each row of each result.
func (c *connection) each(ctx context.Context, sql string, do func(columns, row []string)) error {
	if c.former {
		sql = formerWords.Replace(sql)
	}
	result, err := c.Conn.(driver.QueryerContext).QueryContext(ctx, sql, nil)
	if err == nil {
		err = errors.Join(eachRow(result, do), result.Close())
	}
	if err != nil {
		return fmt.Errorf("%s: %s: %w", c.name, abbreviate(sql), asSQLError(err))
	}
	return nil
}

func eachRow(result driver.Rows, do func(columns, row []string)) error {
	for {
		columns := result.Columns()
		values := make([]driver.Value, len(columns))
		for len(columns) > 0 { // else it is not the result of a query
			if err := result.Next(values); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return err
			}
			row := make([]string, len(values))
			for k, v := range values {
				row[k] = text(v)
			}
			do(columns, row)
		}
		if err := result.(driver.RowsNextResultSet).NextResultSet(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// text prints a value as the mysql client does.
func text(v driver.Value) string {
	switch v := v.(type) {
	case nil:
		return "NULL"
	case []byte:
		return string(v)
	}
	return fmt.Sprint(v)
}

// asSQLError returns a server's error as an *SQLError, and any other as it is.
func asSQLError(err error) error {
	var e *mysql.MySQLError
	if !errors.As(err, &e) {
		return err
	}
	return &SQLError{Code: int(e.Number), State: string(e.SQLState[:]), Message: e.Message}
}

func abbreviate(sql string) string {
	sql = strings.Join(strings.Fields(sql), " ")
	if len(sql) > 200 {
		sql = sql[:200] + "…"
	}
	return sql
}

// QueryValue returns the first column of the first row.
func (i *Instance) QueryValue(ctx context.Context, sql string) (string, error) {
	rows, err := i.Query(ctx, sql)
	if err != nil {
		return "", err
	}
	if len(rows) == 0 {
		return "", fmt.Errorf("%s: %s: no rows", i.Name, abbreviate(sql))
	}
	return rows[0][0], nil
}
