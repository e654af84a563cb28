package instance

import (
	"context"
	"slices"

	"kingbus/internal/mysql/lexer"
)

// Children has the tables whose rows change when a row of their parent is deleted, by parent.
type Children map[lexer.TableName][]lexer.TableName

// Read adds the foreign keys that the account may see at a server.
func (c Children) Read(ctx context.Context, q Querier) error {
	keys, err := Rows(ctx, q, "SELECT constraint_schema AS db, table_name AS name, "+
		"unique_constraint_schema AS parent_db, referenced_table_name AS parent "+
		"FROM information_schema.referential_constraints WHERE delete_rule IN ('CASCADE', 'SET NULL')")
	for _, k := range keys {
		parent := lexer.TableName{Schema: k["parent_db"], Table: k["parent"]}
		c[parent] = append(c[parent], lexer.TableName{Schema: k["db"], Table: k["name"]})
	}
	return err
}

// Below returns all tables that the deletion of a parent can reach.
func (c Children) Below(parent lexer.TableName) (all []lexer.TableName) {
	for next := slices.Clone(c[parent]); len(next) > 0; next = next[1:] {
		if !slices.Contains(all, next[0]) {
			all, next = append(all, next[0]), append(next, c[next[0]]...)
		}
	}
	return all
}
