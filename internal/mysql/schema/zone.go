package schema

import (
	"context"
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
)

// UsesZone reports whether an expression may depend on the time zone of the session. timestamps has the names of
// the table's TIMESTAMP columns.
func UsesZone(expression string, timestamps []string) bool {
	return slices.ContainsFunc(lexer.Dialect{}.Tokens(expression, len(expression)), func(t lexer.Token) bool {
		is := func(name string) bool { return strings.EqualFold(name, t.Text) }
		return t.Kind == lexer.Quoted && slices.ContainsFunc(timestamps, is) ||
			t.Kind == lexer.Word && (is("from_unixtime") || is("unix_timestamp"))
	})
}

// ZonedIndexes returns the quoted names of the tables that may have an index whose entries depend on the time zone
// of the session that writes a row. It reads about all tables of the server.
func ZonedIndexes(ctx context.Context, q instance.Querier) (tables []string, _ error) {
	r := reader{ctx: ctx, q: q}
	const users = " TABLE_SCHEMA NOT IN " + instance.SystemSchemas
	name := func(m row) string { return lexer.QuoteName(m["TABLE_SCHEMA"]) + "." + lexer.QuoteName(m["TABLE_NAME"]) }
	timestamps, expressions, virtual := map[string][]string{}, map[string]string{}, map[[2]string]bool{}
	for _, m := range r.query("SELECT * FROM information_schema.COLUMNS WHERE" + users +
		" AND (DATA_TYPE = 'timestamp' OR EXTRA LIKE '%VIRTUAL%')") {
		c, table := columnOf(m), name(m)
		if c.DataType == "timestamp" {
			timestamps[table] = append(timestamps[table], c.Name)
		}
		if c.Virtual { // it may use another virtual column. MySQL shows each quote with a backslash
			virtual[[2]string{table, c.Name}] = true
			expressions[table] += " " + strings.ReplaceAll(m["GENERATION_EXPRESSION"], `\'`, "'")
		}
	}
	for _, m := range r.query("SELECT * FROM information_schema.STATISTICS WHERE" + users) {
		table, own := name(m), strings.ReplaceAll(m["EXPRESSION"], `\'`, "'")
		computed := own != "" || virtual[[2]string{table, m["COLUMN_NAME"]}]
		if computed && !slices.Contains(tables, table) && UsesZone(own+expressions[table], timestamps[table]) {
			tables = append(tables, table)
		}
	}
	return tables, r.err
}
