package schema

import (
	"context"
	"fmt"
	"slices"
)

// scans has the results of the searches for the foreign keys that refer to a table. Such a search reads about all
// tables of the server. So it also covers the other tables of the schema, and those with that name in other schemas.
type scans struct{ bySchema, byName map[string][]row }

type scansKey struct{}

// WithSharedScans returns a context in which calls of Read share their searches for children. The calls must be
// for one server, and must not be concurrent.
func WithSharedScans(ctx context.Context) context.Context {
	return context.WithValue(ctx, scansKey{}, &scans{map[string][]row{}, map[string][]row{}})
}

// usageOrder keeps the columns of a foreign key in their order.
const usageOrder = "TABLE_SCHEMA, TABLE_NAME, CONSTRAINT_NAME, ORDINAL_POSITION"

// referrers returns the rows of KEY_COLUMN_USAGE that refer to the table.
func (r *reader) referrers() []row {
	const schemaColumn, nameColumn = "REFERENCED_TABLE_SCHEMA", "REFERENCED_TABLE_NAME"
	t := r.table
	shared, _ := r.ctx.Value(scansKey{}).(*scans)
	if shared == nil || !t.ChildrenKnown { // the next account may see more
		return r.about("KEY_COLUMN_USAGE", schemaColumn, nameColumn, t.Schema, t.Name, usageOrder)
	}
	found, known := shared.bySchema[t.Schema]
	if !known {
		found, known = shared.byName[t.Name]
	}
	if !known {
		found = r.query(fmt.Sprintf("SELECT * FROM information_schema.KEY_COLUMN_USAGE WHERE %s = _utf8mb4 X'%x' OR "+
			"%s = _utf8mb4 X'%x' ORDER BY %s", schemaColumn, t.Schema, nameColumn, t.Name, usageOrder))
	}
	if !known && r.err == nil {
		shared.bySchema[t.Schema], shared.byName[t.Name] = found, found
	}
	return slices.DeleteFunc(slices.Clone(found), func(m row) bool {
		return !r.same(m[schemaColumn], t.Schema) || !r.same(m[nameColumn], t.Name)
	})
}
