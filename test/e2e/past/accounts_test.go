package past

import (
	"regexp"
	"slices"
	"strings"

	"kingbus/internal/admin/check"
	"kingbus/internal/health"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// This file has the traits that concern what applications need: accounts, limits and settings.

const shutOut = `the account app@% is (missing|locked)`

var accountTraits = []trait{
	{name: "missing-account", on: replica, uses: "account write", named: shutOut, later: unlogged("DROP USER app")},
	{name: "never-had-account", on: replica, uses: "account", named: shutOut, before: unlogged("DROP USER app")},
	{name: "locked-account", on: replica, uses: "account write", named: shutOut,
		later: unlogged("ALTER USER app ACCOUNT LOCK")},
	{name: "other-host", on: replica, uses: "account", warned: "missing there: app@%",
		before: unlogged("RENAME USER app TO app@'127.%'")},
	{name: "other-grants", on: source, uses: "account", warned: "other privileges there: app@%",
		local: "GRANT SELECT ON shop.* TO app"},
	{name: "role", on: source, uses: "account", warned: "other roles there: app@%",
		local: "CREATE ROLE clerk; GRANT clerk TO app"},
	{name: "account-limit", on: replica, uses: "account", warned: "other limits there: app@%",
		local: "ALTER USER app WITH MAX_USER_CONNECTIONS 50"},
	{name: "few-connections", on: replica, warned: "max_connections", args: "--max-connections=100"},
	{name: "other-precision", on: replica, warned: "div_precision_increment", args: "--div-precision-increment=6"},
}

func unlogged(sql string) func(*server) {
	return func(s *server) { s.despiteReadOnly("SET sql_log_bin = 0; " + sql) }
}

// expectWarnings checks that the dry run of a switchover and the check name each trait that only warns.
func (x *site) expectWarnings(o opinion) {
	x.t.Helper()
	for _, tr := range x.past {
		if tr.warned == "" {
			continue
		}
		if !strings.Contains(health.Findings(o.check.Warnings).Line(), tr.warned) {
			x.t.Errorf("check does not warn of %s: %+v", tr, o.check.Warnings)
		}
		if o.refusal == nil && !strings.Contains(o.dryRun, tr.warned) {
			x.t.Errorf("the dry run does not warn of %s: %s", tr, o.dryRun)
		}
	}
	for _, remark := range o.check.Remarks {
		if len(x.past) > 0 && (remark.ID == "other_variables" || remark.ID == "other_installed") {
			continue // many traits are such differences
		}
		if remark.ID == "shared_file_system" || remark.ID == "never_compared" || remark.ID == "machine_unknown" {
			continue // the node and the servers use one temporary directory and no systemd, and no test compares them
		}
		// These servers keep the configuration of 0.6.0.
		if remark.ID != health.StartsApplier && remark.ID != "no_column_names" {
			x.t.Errorf("prepare has left out grants: %+v", remark)
		}
	}
}

// logIn logs in at a new source with the account of the application. That may fail only if the status has named
// the account beforehand. logIn then follows the advice of the check. old is the former source.
func (x *site) logIn(before opinion, old *server) {
	x.t.Helper()
	logIn := func() error { return x.connected(x.t.Context(), "d.t", func(func() error) error { return nil }) }
	err := logIn()
	if err == nil {
		return
	}
	if said := before.status.Verdict.Failover.Text; !regexp.MustCompile(shutOut).MatchString(said) {
		x.t.Fatalf("the application cannot log in to %s: %v. The status has said %q", x.source().Name, err, said)
	}
	var found []health.Finding
	wait.For(x.t, "the finding of the new source", rig.Paced(opinionPause, func() error {
		var r check.Report
		err := x.decode(&r, "check")
		found = slices.DeleteFunc(r.Warnings, func(f health.Finding) bool { return f.ID != health.NoAccount })
		return wait.That(len(found) == 1, "check has %+v, %v", r, err)
	}))
	advice := rig.AdviceOf(x.t, found[0])
	if len(found[0].SQL) == 0 {
		output := strings.Join(slices.Concat(old.query(advice.Commands[0])...), "; ")
		advice = advice.Choose("OUTPUT").Fill("OUTPUT", output)
	}
	x.source().query(advice.First().Commands[0])
	must(x.t, logIn())
	x.note("account repaired")
}
