package health

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
)

// MissingTables is the code for a replica that lacks tables or other objects of the source.
const MissingTables = "missing_tables"

// ProgramsNotCompared is the code for a server whose routines, triggers or events an account may not list.
const ProgramsNotCompared = "programs_not_compared"

// OfDefinitions returns the findings for the result of instance.MissingAt. They are no row of rules, because only
// commands that can wait compare two servers in that way.
func OfDefinitions(name string, m instance.Missing, accepted Accepted) (all Findings) {
	compare := CompareCommand(name)
	if len(m.Names) > 0 {
		f := Finding{
			ID: MissingTables, Server: name, Goals: []Goal{Failover, Recovery}, Effects: Warning,
			Text:   "it has caught up, but lacks objects of the source: " + MissingNames(m),
			Next:   missingAdvice(name),
			Detail: strings.Join(m.Names, "\n"), Acceptable: true,
		}
		f.Accepted = accepted.Covers(f)
		all = append(all, f)
	}
	f := Finding{
		ID: "tables_not_compared", Server: name, Goals: []Goal{Failover}, Effects: Remark, Unknown: true,
		Text: "it is unknown whether it has all objects of the source, because " + m.Unknown,
		Next: "`" + compare + "` has no time limit, and also compares the rows",
	}
	if m.Hidden {
		f.Next = "run `kingbus server prepare` again, or grant that privilege. It shows no rows"
	}
	return slices.Concat(all, when(m.Unknown != "", f), when(len(m.Unseen) > 0, Finding{
		ID: ProgramsNotCompared, Server: name, Goals: []Goal{Failover}, Effects: Remark, Unknown: true,
		Text: "it is unknown whether it has all " + strings.Join(m.Unseen, " and ") + " of the source, because the " +
			"account may not list them",
		Next: "run `kingbus server prepare` again, which grants kingbus the privileges for that",
	}), when(len(m.Indexes) > 0, Finding{
		ID: "other_indexes", Server: name, Goals: []Goal{Failover}, Effects: Remark,
		Text: "its indexes differ from those of the source: " + some(m.Indexes),
		Next: "unless that is intended, give both servers the same indexes, with sql_log_bin = 0. Otherwise, queries " +
			"can be slower after a switchover",
	}))
}

// missingAdvice returns the next step for a replica that lacks objects.
func missingAdvice(name string) string {
	return "an import with sql_log_bin = 0 can cause that, or a dump without routines and events. Drop a view or a " +
		"stored program at the source, and create it again. Give both servers the same keys. For tables and " +
		"columns, `" + CompareCommand(name) + "` shows all differences, and how to go on"
}

// MissingNames returns the first objects that a replica lacks, for a sentence.
func MissingNames(m instance.Missing) string {
	if m.More {
		return strings.Join(m.Names[:min(len(m.Names), mostNames)], ", ") + MoreTables
	}
	return some(m.Names)
}
