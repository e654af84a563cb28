package restore

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// implicit is a trigger or a default that can give another value at each run. Only a change in statement format
// runs it again in a replay.
type implicit struct {
	table   lexer.TableName
	on      scan.Kind
	trigger bool
	why     string // it follows the words "the statement"
}

type implicits []implicit

// read adds those of a server, and reports whether any is new.
func (l *implicits) read(ctx context.Context, c instance.Querier) (grown bool, _ error) {
	for _, sql := range []string{
		"SELECT EVENT_OBJECT_SCHEMA AS db, EVENT_OBJECT_TABLE AS t, EVENT_MANIPULATION AS kind, " +
			"TRIGGER_NAME AS name, ACTION_STATEMENT AS body FROM information_schema.TRIGGERS " +
			"WHERE EVENT_OBJECT_SCHEMA NOT IN ",
		"SELECT TABLE_SCHEMA AS db, TABLE_NAME AS t, COLUMN_DEFAULT AS body FROM information_schema.COLUMNS " +
			"WHERE COLUMN_DEFAULT LIKE '%(%' AND TABLE_SCHEMA NOT IN ",
	} {
		rows, err := instance.Rows(ctx, c, sql+instance.SystemSchemas)
		if err != nil {
			return false, err
		}
		for _, row := range rows {
			x := implicit{table: lexer.TableName{Schema: row["db"], Table: row["t"]}}
			what, body := "may take a default", strings.ReplaceAll(row["body"], `\'`, "'") // as MySQL shows quotes
			if x.trigger = row["name"] != ""; x.trigger {
				what = "fires the trigger " + lexer.TableName{Schema: row["db"], Table: row["name"]}.Quoted()
				body = row["body"]
			}
			why := scan.VaryingValue(body)
			x.why = what + " that " + why
			events := cmp.Or(strings.ToLower(row["kind"]), string(scan.Insert)) // MariaDB 12 has lists of them
			for _, x.on = range []scan.Kind{scan.Insert, scan.Update, scan.Delete} {
				if why != "" && strings.Contains(events, string(x.on)) && !slices.Contains(*l, x) {
					*l, grown = append(*l, x), true
				}
			}
		}
	}
	return grown, nil
}

// of returns the first one that a statement may run, or zero.
func (l *implicits) of(s *scan.Statement) implicit {
	if len(*l) == 0 || s.Comment {
		return implicit{}
	}
	e := s.Effect()
	for _, x := range *l {
		if e.Touches(x.table.Schema, x.table.Table) && s.Fires(x.on) {
			return x
		}
	}
	return implicit{}
}
