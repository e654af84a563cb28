package variable

import (
	"fmt"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/settings/account"
)

// hiddenStatements returns the variable with the tables whose statements stop no client with table grants.
func hiddenStatements() []Definition {
	return []Definition{{
		Name: "kingbus_hidden_statement_tables", Type: sql.VarString,
		Setting: Setting{
			Key: "hidden-statement-tables", Value: "TABLES", Default: "percona.checksums", Before: "reads-connections",
			Help: "base tables without triggers, like percona.checksums,ops.heartbeat. If a change in statement " +
				"format writes only one of them, clients with table grants skip it instead of stopping, and no " +
				"replica becomes suspect",
			Set: func(v *Values, text string) (err error) {
				v.HiddenStatementTables, err = tableList(text)
				return err
			},
		},
		check: func(x sql.Value) (sql.Value, error) {
			list, err := tableList(x.Text())
			if err != nil {
				return sql.Null, sql.Errorf(1231, "42000", "Variable 'kingbus_hidden_statement_tables': %v", err)
			}
			return sql.String(list), nil
		},
		get: func(v Values) sql.Value { return sql.String(v.HiddenStatementTables) },
		set: func(v *Values, x sql.Value) { v.HiddenStatementTables = x.Text() },
	}}
}

// tableList checks a list of tables, and returns its canonical form.
func tableList(text string) (string, error) {
	const longest = 4 << 10
	if len(text) > longest {
		return "", fmt.Errorf("the list is longer than %d bytes", longest)
	}
	tables, err := account.ParseTableGrants(strings.TrimSpace(input.Unquote(text)))
	for _, t := range tables {
		if t.Table == "" {
			return "", fmt.Errorf("%.80q is a whole database: name each table", t)
		}
	}
	return strings.Join(tables.Strings(), ","), err
}
