package table

import (
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
)

// routineGrants returns the rows of mysql.procs_priv for a routine.
func (s *session) routineGrants(routine Program) []map[string]string {
	return slices.DeleteFunc(s.rows(fmt.Sprintf("SELECT User, Host, Routine_name, Proc_priv FROM mysql.procs_priv "+
		"WHERE Db = %s AND Routine_type = %s AND Proc_priv <> '' ORDER BY User, Host",
		instance.Literal(routine.name.Schema), instance.Literal(strings.ToUpper(routine.Kind)))),
		func(row map[string]string) bool { return !strings.EqualFold(row["Routine_name"], routine.name.Table) })
}

// noteGrants names the grants that a routine had, except those that the source is known to have kept. DROP PROCEDURE
// and DROP FUNCTION remove them, but so does a REVOKE since the moment. So only the operator can give them back.
func (p *Plan) noteGrants(old, now *session, routine Program) {
	had := old.routineGrants(routine)
	if len(had) == 0 {
		return
	}
	reader := *now // the account may be unable to read the table
	has := reader.routineGrants(routine)
	var lost []string
	for _, row := range had {
		kept := func(o map[string]string) bool {
			return o["User"] == row["User"] && o["Host"] == row["Host"] && o["Proc_priv"] == row["Proc_priv"]
		}
		if slices.ContainsFunc(has, kept) {
			continue
		}
		account := lexer.QuoteName(row["User"])
		if row["Host"] != "" { // a role of MariaDB has none
			account += "@" + lexer.QuoteName(row["Host"])
		}
		privileges := strings.NewReplacer("GRANT", "GRANT OPTION", ",", ", ").Replace(strings.ToUpper(row["Proc_priv"]))
		lost = append(lost, fmt.Sprintf("GRANT %s ON %s %s TO %s;", privileges, strings.ToUpper(routine.Kind),
			routine.name.Quoted(), account))
	}
	if len(lost) > 0 {
		p.warn("the %s does not get its grants back, because they may have been revoked since. For each account "+
			"that should still have them, run its statement: %s", routine, strings.Join(lost, " "))
	}
}
