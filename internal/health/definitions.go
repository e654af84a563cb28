package health

import (
	"strings"

	"kingbus/internal/mysql/instance"
)

// MissingTables is the code for a replica that lacks tables or columns of the source.
const MissingTables = "missing_tables"

// OfDefinitions returns the findings for the result of instance.MissingAt. They are no row of rules, because only
// commands that can wait compare two servers in that way.
func OfDefinitions(name string, m instance.Missing, accepted Accepted) (all Findings) {
	compare := CompareCommand(name)
	if len(m.Names) > 0 {
		names := some(m.Names)
		if m.More {
			names = strings.Join(m.Names[:min(len(m.Names), mostNames)], ", ") + MoreTables
		}
		f := Finding{
			ID: MissingTables, Server: name, Goals: []Goal{Failover, Recovery}, Effects: Warning,
			Text: "it has caught up, but lacks tables or columns of the source: " + names,
			Next: "an import with sql_log_bin = 0 can cause that. `" + compare + "` shows all differences, " +
				"and how to go on",
			Detail: strings.Join(m.Names, "\n"), Acceptable: true,
		}
		f.Accepted = accepted.Covers(f)
		all = append(all, f)
	}
	f := Finding{
		ID: "tables_not_compared", Server: name, Goals: []Goal{Failover}, Effects: Remark, Unknown: true,
		Text: "it is unknown whether it has all tables and columns of the source, because " + m.Unknown,
		Next: "`" + compare + "` has no time limit, and also compares the rows",
	}
	if m.Hidden {
		f.Next = "run `kingbus server prepare` again, or grant that privilege. It shows no rows"
	}
	return append(all, when(m.Unknown != "", f)...)
}
