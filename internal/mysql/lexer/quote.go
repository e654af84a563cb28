package lexer

import "strings"

// QuoteName returns a name as an identifier. It is correct in every SQL mode.
func QuoteName(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

// TableName is the name of a table, or of another object in a schema. If Table is "", it means the whole schema.
type TableName struct {
	Schema string `json:"schema"`
	Table  string `json:"table"`
}

// IsDatabase reports whether the name means the whole schema.
func (n TableName) IsDatabase() bool { return n.Table == "" }

// String returns the name for messages: shop.orders, or shop.*.
func (n TableName) String() string {
	if n.IsDatabase() {
		return n.Schema + ".*"
	}
	return n.Schema + "." + n.Table
}

// Quoted returns the name for SQL: `shop`.`orders`, or `shop`.*.
func (n TableName) Quoted() string {
	if n.IsDatabase() {
		return QuoteName(n.Schema) + ".*"
	}
	return QuoteName(n.Schema) + "." + QuoteName(n.Table)
}
