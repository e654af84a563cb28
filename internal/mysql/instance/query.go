package instance

import (
	"context"
	"fmt"
	"strings"

	"kingbus/internal/mysql/wire"
)

// Querier is a connection to a server.
type Querier interface {
	Query(ctx context.Context, sql string) (*wire.Result, error)
}

// Conn is a connection that knows its dialect from the login.
type Conn interface {
	Querier
	MariaDB() bool
}

// Rows returns the rows of a result as text by column name.
func Rows(ctx context.Context, c Querier, sql string) ([]map[string]string, error) {
	res, err := c.Query(ctx, sql)
	if err != nil {
		return nil, err
	}
	rows := make([]map[string]string, len(res.Rows))
	for i, row := range res.Rows {
		rows[i] = map[string]string{}
		for j, column := range res.Columns[:min(len(res.Columns), len(row))] {
			rows[i][column.Name] = string(row[j])
		}
	}
	return rows, nil
}

// Row returns the first row of a result, or nil.
func Row(ctx context.Context, c Querier, sql string) (map[string]string, error) {
	rows, err := Rows(ctx, c, sql)
	if len(rows) == 0 {
		return nil, err
	}
	return rows[0], nil
}

// Column returns the first column of a result.
func Column(ctx context.Context, c Querier, sql string) (values []string, err error) {
	res, err := c.Query(ctx, sql)
	if err != nil {
		return nil, err
	}
	for _, row := range res.Rows {
		if len(row) > 0 {
			values = append(values, string(row[0]))
		}
	}
	return values, nil
}

// Show returns the result of SHOW VARIABLES or SHOW STATUS by lower-case name.
func Show(ctx context.Context, c Querier, sql string) (map[string]string, error) {
	res, err := c.Query(ctx, sql)
	if err != nil {
		return nil, err
	}
	return ByName(res.Rows), nil
}

// ByName returns the rows of SHOW VARIABLES or SHOW STATUS by lower-case name.
func ByName(rows [][][]byte) map[string]string {
	values := make(map[string]string, len(rows))
	for _, row := range rows {
		if len(row) >= 2 {
			values[strings.ToLower(string(row[0]))] = string(row[1])
		}
	}
	return values
}

// Denied reports whether a statement has failed because the account lacks a privilege.
func Denied(err error) bool {
	const erColumnAccessDenied = 1143
	return wire.IsCode(err, wire.ErSpecificAccessDenied, wire.ErTableAccessDenied, wire.ErDBAccessDenied,
		erColumnAccessDenied)
}

// deniedError is an error of the server, because callers take that as a sign of life.
func deniedError(grant string) error {
	return fmt.Errorf("%w: GRANT %s TO the account of kingbus. %s",
		wire.Errorf(wire.ErSpecificAccessDenied, "Access denied"), grant, UnloggedFirst)
}
