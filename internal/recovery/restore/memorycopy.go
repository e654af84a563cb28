package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// A statement that reads a MEMORY table finds fewer rows in a replay than at the source. The server reports no
// error for that, so only the binlog shows it.

// lackingTables are the MEMORY tables that may lack rows from before the backup.
type lackingTables []lexer.TableName

// memoryCopies returns the doubts about the statements after a backup that may copy rows from its MEMORY tables. It
// reads the binlog only if the server has such tables. indirect has the warnings for a table that a view, a trigger or
// a routine uses, if the replay has statements that could run that object.
func (g Goal) memoryCopies(
	ctx context.Context, c mysqlctl.Conn, backup gtid.Set,
) (doubts Doubts, indirect []string, _ error) {
	rows, err := instance.Rows(ctx, c, "SELECT table_schema AS db, table_name AS name FROM information_schema.tables "+
		"WHERE engine = 'MEMORY' AND table_schema NOT IN "+instance.SystemSchemas)
	if err != nil || len(rows) == 0 {
		return nil, nil, err
	}
	var lacking lackingTables
	for _, row := range rows {
		lacking = append(lacking, lexer.TableName{Schema: row["db"], Table: row["name"]})
	}
	bodies, err := instance.Column(ctx, c, objectBodies)
	if err != nil {
		return nil, nil, err
	}
	used, runs := lacking.usedIn(bodies...), false
	var reached lackingTables // all that may have got wrong rows from them
	warned := map[[2]lexer.TableName]bool{}
	err = g.eachLacking(ctx, backup, func(in *scan.Reader, tx *scan.Transaction) (bool, error) {
		err := eachEvent(in, func(e *scan.Event) {
			if e.Statement == nil || e.Statement.Comment {
				return
			}
			defines, changes := indirectUse(e.Statement)
			runs = runs || changes
			if defines {
				used, bodies = append(used, lacking.usedIn(e.Statement.Text)...), append(bodies, e.Statement.Text)
			}
			from, to, copies := lacking.follow(e.Statement)
			reached.spread(e.Statement, lacking, to)
			if copies && !warned[[2]lexer.TableName{from, to}] {
				warned[[2]lexer.TableName{from, to}] = true
				doubts.Add("memory", fmt.Sprintf("%s may lack rows, or have wrong values: %s takes them from "+
					"the MEMORY table %s, which is empty in a backup. Check the table, or use a later backup",
					to.Quoted(), tx.GTID, from.Quoted()))
			}
		})
		return len(lacking)+len(reached) > 0, err
	})
	if len(reached.usedIn(bodies...)) == 0 { // a view, a trigger or a routine could pass the rows on to any table
		for i := range doubts {
			doubts[i].Tables = slices.Clone(reached)
		}
	}
	if runs && len(used) > 0 {
		indirect = append(indirect, "the MEMORY table "+used[0].Quoted()+" is empty in a backup, but a view, a "+
			"trigger or a routine uses it, and the replay has changes in statement format. Check the tables that "+
			"get its rows, or use a later backup")
	}
	return doubts, indirect, g.r.explain(err)
}

// objectBodies selects the texts through which a statement can use a table that it does not name.
const objectBodies = "SELECT CONCAT(table_name, ' ', view_definition) FROM information_schema.views " +
	"WHERE table_schema NOT IN " + instance.SystemSchemas +
	" UNION ALL SELECT CONCAT(event_object_table, ' ', action_statement) " +
	"FROM information_schema.triggers WHERE trigger_schema NOT IN " + instance.SystemSchemas +
	" UNION ALL SELECT routine_definition FROM information_schema.routines WHERE routine_schema NOT IN " +
	instance.SystemSchemas

// indirectUse reports whether a statement defines such a text, and whether it may store rows that it reads through one.
func indirectUse(s *scan.Statement) (defines, changes bool) {
	e := s.Effect()
	selects := e.Object == scan.TableObject && strings.Contains(strings.ToUpper(s.Text), "SELECT")
	return e.Object == scan.OtherObject, e.Kind.ChangesRows() || selects
}

// usedIn returns the tables whose names are in some texts.
func (l *lackingTables) usedIn(texts ...string) (used []lexer.TableName) {
	for _, text := range texts {
		for _, t := range (lexer.Dialect{}).Tokens(text, len(text)+1) {
			for _, n := range *l {
				if strings.EqualFold(n.Table, t.Text) && !slices.Contains(used, n) {
					used = append(used, n)
				}
			}
		}
	}
	return used
}

// follow takes the next statement, and reports whether it may copy rows from one of the tables into a table that
// keeps them.
func (l *lackingTables) follow(s *scan.Statement) (from, to lexer.TableName, copies bool) {
	e := s.Effect()
	if len(e.Tables) == 0 {
		return from, to, false
	}
	tokens := lexer.Dialect{}.Tokens(s.Text, lexer.MaxTokens)
	has := func(words ...string) bool {
		return slices.ContainsFunc(tokens, func(t lexer.Token) bool {
			return slices.ContainsFunc(words, func(word string) bool { return strings.EqualFold(t.Text, word) })
		})
	}
	isLacking := func(n lexer.TableName) bool { return slices.Contains(*l, n) }
	target := slices.IndexFunc(e.Tables, isLacking)
	other := slices.IndexFunc(e.Tables, func(n lexer.TableName) bool { return !isLacking(n) })
	named := slices.IndexFunc(*l, func(n lexer.TableName) bool { return has(n.Table) })
	// Without a query or a join, the name is that of a column, or a value.
	reads := has("SELECT") && !has("VIEW") || e.Kind.ChangesRows() && (has("SELECT", "TABLE") || len(e.Tables) > 1)
	switch {
	case named >= 0 && other >= 0 && reads:
		return (*l)[named], e.Tables[other], true
	case e.Drops: // all later rows are in the binlog
		*l = slices.DeleteFunc(*l, func(n lexer.TableName) bool {
			return slices.Contains(e.Tables, n) || slices.Contains(e.Tables, lexer.TableName{Schema: n.Schema})
		})
	case target < 0 || e.Kind != scan.DDL || strings.EqualFold(tokens[0].Text, "CREATE"):
	case has("ENGINE") && !has("MEMORY", "HEAP"):
		return e.Tables[target], e.Tables[len(e.Tables)-1], true
	default: // any other name may be a new one
		*l = append(*l, slices.DeleteFunc(e.Tables, isLacking)...)
	}
	return from, to, false
}

// spread adds the tables to which a statement may bring wrong rows or values: from the tables so far, and from a MEMORY
// table if to is not zero. It also adds their new names.
func (l *lackingTables) spread(s *scan.Statement, memory lackingTables, to lexer.TableName) {
	if len(*l) == 0 && to.Table == "" {
		return
	}
	next := slices.Clone(*l)
	if _, _, copies := next.follow(s); copies || to.Table != "" { // a join can change each of its tables
		next = append(next, slices.DeleteFunc(s.Effect().Tables, func(n lexer.TableName) bool {
			return n != to && slices.Contains(memory, n)
		})...)
	}
	l.add(next...)
}

func (l *lackingTables) add(names ...lexer.TableName) {
	for _, n := range names {
		if !slices.Contains(*l, n) {
			*l = append(*l, n)
		}
	}
}

// withChildren adds to the tables of a doubt those that their foreign keys can change.
func withChildren(tables lackingTables, keys instance.Children) []lexer.TableName {
	for _, parent := range tables {
		tables.add(keys.Below(parent)...)
	}
	return tables
}
