package table

import "strings"

// routineGrants drops routines that have grants. One account is dropped, too, and another one has the name of a table.
func routineGrants(p pair) {
	const (
		setUp = "CREATE DATABASE gr; USE gr; CREATE TABLE t (n INT); CREATE TABLE app (n INT);" +
			"CREATE USER app, `it's`@localhost, gone; CREATE ROLE callers, former;" +
			"CREATE PROCEDURE Pay() DO 1; CREATE FUNCTION pay() RETURNS INT DETERMINISTIC RETURN 1;" +
			"GRANT EXECUTE ON PROCEDURE pay TO app, callers, gone, former;" +
			"GRANT EXECUTE, ALTER ROUTINE ON FUNCTION pay TO `it's`@localhost WITH GRANT OPTION;"
		drop   = "DROP PROCEDURE gr.pay; DROP FUNCTION gr.pay; DROP DATABASE gr;"
		grants = "SELECT User, Host, Routine_type, Proc_priv FROM mysql.procs_priv WHERE Db = 'gr' AND " +
			"User NOT IN ('gone', 'former', 'granter', 'root') ORDER BY User"
	)
	p.exec(p.old, setUp)
	p.exec(p.source, setUp+drop+"DROP USER gone; DROP ROLE former; CREATE USER granter IDENTIFIED BY 'secret';"+
		"GRANT ALL ON *.* TO granter")
	p.user, p.exclude = "granter", []string{"gr.app"}
	plan := p.restore("gr.*", "")
	refused := "grant EXECUTE on the procedure gr.Pay to `app`@`%`, because the source refuses it"
	if missing := strings.Join(plan.Missing, "\n"); !strings.Contains(missing, refused) ||
		!strings.Contains(plan.Script(), "GRANT EXECUTE ON PROCEDURE `gr`.`Pay` TO `app`@`%`") {
		p.Errorf("without GRANT OPTION: %s\n%s", missing, plan.Script())
	}

	p.exec(p.source, drop+"GRANT GRANT OPTION ON *.* TO granter")
	plan = p.restore("gr.*", "")
	p.says(plan.Missing)
	p.says(plan.Doubts.Texts())
	p.says(plan.Warnings, "to `former`", "to `gone`@`%` is left out, because the source has no such account")
	p.same(grants)
	p.expect("SELECT User FROM mysql.user WHERE User IN ('gone', 'former')", "[]")
}
