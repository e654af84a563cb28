package compare

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
)

// A verdict is about a table, but it is reported by name. If two tables swap their names, one can be read twice, and
// the other never. Their definitions and their times of creation may well be equal, so only InnoDB's ids tell them
// apart. To read all ids takes time, so a session does that only after a statement that can rename a table.

const replacedReason = "another table may have taken its name during the comparison"

// identities is what a server has last shown about the names of its tables.
type identities struct {
	// counters has the numbers of the statements that can rename a table.
	counters map[string]string
	// ids has a sum of the ids of each table's partitions. It lacks the tables of other engines, and all tables if the
	// account lacks PROCESS.
	ids map[lexer.TableName]uint64
}

// noteRenames adds to r.replaced the tables that were read, and whose names may now belong to other tables.
func (r *run) noteRenames(ctx context.Context) error {
	for _, s := range r.servers {
		before := s.identities
		counters, err := instance.Show(ctx, s.plain,
			"SHOW GLOBAL STATUS WHERE Variable_name IN ('Com_rename_table', 'Com_alter_table')")
		if err == nil && before.counters != nil && maps.Equal(counters, before.counters) {
			continue
		}
		if err == nil {
			s.identities.ids, err = s.tableIDs(ctx)
		}
		if err != nil {
			return fmt.Errorf("the %s: %w", s.role(), err)
		}
		s.identities.counters, r.renamed = counters, r.renamed || before.counters != nil
		for name := range r.replaced {
			if id := before.ids[name]; id == 0 || id != s.identities.ids[name] {
				r.replaced[name] = true
			}
		}
	}
	return nil
}

// tableIDs returns identities.ids.
func (s *session) tableIDs(ctx context.Context) (map[lexer.TableName]uint64, error) {
	ids, err := instance.TableIDs(ctx, s, s.plain.MariaDB())
	if errors.As(err, new(unverifiedError)) {
		return nil, nil // without ids, each table counts as replaced
	}
	return ids, err
}

// isStale reports whether a table has a verdict that may belong to another table.
func (r *run) isStale(t table) bool {
	return r.replaced[t.TableName] && t.finished && t.doubt == ""
}

// repeat compares the tables that have got a name during the first pass, and returns all tables.
func (r *run) repeat(ctx context.Context, first []table) (all []table, err error) {
	var again []table
	for _, t := range first {
		if r.isStale(t) {
			again = append(again, table{Table: Table{TableName: t.TableName}})
			delete(r.replaced, t.TableName)
		} else {
			all = append(all, t)
		}
	}
	added, err := r.list(ctx)
	again = append(again, added...)
	if err == nil {
		err = r.compare(ctx, again)
	}
	return append(all, again...), err
}
