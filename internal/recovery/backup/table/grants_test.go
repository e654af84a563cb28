package table

import "strings"

// routineGrants drops routines that have grants. The restore gives none back, but its statements do.
func routineGrants(p pair) {
	const (
		setUp = "CREATE DATABASE gr; USE gr; CREATE TABLE t (n INT);" +
			"CREATE USER app, `it's`@localhost; CREATE ROLE callers;" +
			"CREATE PROCEDURE Pay() DO 1; CREATE FUNCTION pay() RETURNS INT DETERMINISTIC RETURN 1;" +
			"GRANT EXECUTE ON PROCEDURE pay TO app, callers;" +
			"GRANT EXECUTE, ALTER ROUTINE ON FUNCTION pay TO `it's`@localhost WITH GRANT OPTION;"
		grants = "SELECT User, Host, Routine_type, Proc_priv FROM mysql.procs_priv WHERE Db = 'gr' AND " +
			"User NOT IN ('dba', 'root') ORDER BY User"
	)
	p.exec(p.old, setUp)
	p.exec(p.source, setUp+"DROP PROCEDURE gr.pay; DROP FUNCTION gr.pay; DROP DATABASE gr")
	plan := p.restore("gr.*", "")
	p.says(plan.Missing)
	p.says(plan.Warnings, "does not get its grants back", "does not get its grants back")
	p.expect(grants, "[]")
	for _, warning := range plan.Warnings {
		_, statements, _ := strings.Cut(warning, "run its statement: ")
		p.exec(p.source, statements)
	}
	p.same(grants)
}
