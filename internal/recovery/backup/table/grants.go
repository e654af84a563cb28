package table

import (
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
)

// DROP PROCEDURE and DROP FUNCTION remove the grants on a routine. DROP DATABASE may keep them, like those on tables.

// grantKind is Program.Kind for the privileges of one account on a routine.
const grantKind = "grant"

// routineGrants returns the rows of mysql.procs_priv for a routine.
func (s *session) routineGrants(routine Program) []map[string]string {
	return slices.DeleteFunc(s.rows(fmt.Sprintf("SELECT User, Host, Routine_name, Proc_priv FROM mysql.procs_priv "+
		"WHERE Db = %s AND Routine_type = %s AND Proc_priv <> '' ORDER BY User, Host",
		instance.Literal(routine.name.Schema), instance.Literal(strings.ToUpper(routine.Kind)))),
		func(row map[string]string) bool { return !strings.EqualFold(row["Routine_name"], routine.name.Table) })
}

// grantsOn returns the grants that a routine had, except those that the source is known to have kept.
func (p *Plan) grantsOn(old, now *session, routine Program) (grants []Program) {
	had := old.routineGrants(routine)
	if len(had) == 0 {
		return nil
	}
	mode := "NO_AUTO_CREATE_USER" // otherwise, a dropped account would come back without a password
	if v := now.version(p.defaults["version"]); !v.MariaDB && v.AtLeast(8, 0, 0) {
		mode = ""
	}
	reader := *now // the account may be unable to read the table
	has := reader.routineGrants(routine)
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
		grants = append(grants, Program{
			Kind: grantKind, Name: fmt.Sprintf("%s on the %s to %s", privileges, routine, account),
			name: lexer.TableName{Schema: routine.name.Schema}, shown: map[string]string{"sql_mode": mode},
			create: fmt.Sprintf("GRANT %s ON %s %s TO %s", privileges, strings.ToUpper(routine.Kind),
				routine.name.Quoted(), account),
		})
	}
	return grants
}

// lacksAccount reports whether a GRANT has failed because its account or role does not exist.
func lacksAccount(err error) bool {
	const noMatch, invalidRole = 1133, 1959
	return wire.IsCode(err, noMatch, invalidRole, wire.ErCantCreateUserWithGrant)
}
