package restore

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// numberings follows the statements that define an AUTO_INCREMENT column again: see scan.Numbering. They are
// repeatable only in a table with a primary key. The binlog seldom shows that key, so a server is asked.
type numberings struct {
	// tables has the first such statement of each table, under its present name. The GTID is zero if the table has got
	// a primary key before any such statement.
	tables map[lexer.TableName]gtid.GTID
	// keyless are those whose table is known to have lacked the key.
	keyless suspects
}

const (
	numbersKeyless = "defines AUTO_INCREMENT in a table without a primary key"
	// maxNumbered limits the memory of numberings.
	maxNumbered = 1 << 19
)

// needs reports whether follow has to see the statements of a frame.
func (n *numberings) needs(f *scan.Frame) bool {
	for s := range f.Statements() {
		if len(n.tables)+len(n.keyless) > 0 || s.Numbering() != (scan.Numbering{}) {
			return true
		}
	}
	return false
}

// follow takes the next statement.
func (n *numberings) follow(s *scan.Statement, id gtid.GTID) {
	e := s.Effect()
	if e.Kind != scan.DDL && e.Kind != scan.Truncate || len(e.Tables) == 0 {
		return
	}
	if n.tables == nil {
		n.tables = map[lexer.TableName]gtid.GTID{}
	}
	n.keyless.move(e)
	name, k := e.Tables[0], s.Numbering()
	first, known := n.tables[name]
	k.Defines = k.Defines && s.Unrepeatable(false) == "" // otherwise, it has a doubt already
	switch {
	case e.Drops:
		isTarget := targetOf(e)
		maps.DeleteFunc(n.tables, func(name lexer.TableName, _ gtid.GTID) bool { return isTarget(name) })
	case k.DropsPrimary:
		delete(n.tables, name)
	case k.AddsPrimary && (k.Defines || !first.IsZero()):
		n.keyless.add(e, cmp.Or(first, id), numbersKeyless)
		n.tables[name] = gtid.GTID{}
	case known || len(n.tables) >= maxNumbered:
	case k.AddsPrimary:
		n.tables[name] = gtid.GTID{}
	case k.Defines:
		n.tables[name] = id
	}
	if e.Renames {
		n.rename(e.Moves)
	}
}

func (n *numberings) rename(moves []scan.Move) {
	moved := map[lexer.TableName]gtid.GTID{}
	for _, m := range moves {
		if first, known := n.tables[m.From]; known {
			moved[m.To] = first
			delete(n.tables, m.From)
		}
	}
	maps.Copy(n.tables, moved)
}

// doubts asks a server for the keys. The result is complete after the replay. Before it, the server lacks the tables
// that the replay creates or renames.
func (n *numberings) doubts(ctx context.Context, c instance.Querier) (Doubts, error) {
	byName := func(a, b lexer.TableName) int { return strings.Compare(a.Quoted(), b.Quoted()) }
	for _, name := range slices.SortedFunc(maps.Keys(n.tables), byName) {
		if n.tables[name].IsZero() {
			continue
		}
		keys, err := instance.Column(ctx, c, "SELECT index_name FROM information_schema.statistics WHERE "+
			"table_schema = "+instance.Literal(name.Schema)+" AND table_name = "+instance.Literal(name.Table))
		if err != nil {
			return nil, err
		}
		if len(keys) > 0 && !slices.Contains(keys, "PRIMARY") { // such a column has a key, unless its table is gone
			n.keyless.add(scan.Effect{Tables: []lexer.TableName{name}}, n.tables[name], numbersKeyless)
		}
	}
	return n.keyless.doubts(), nil
}
