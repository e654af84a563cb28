package main

import (
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
)

// TestServerOptions reads a source with and without a node. Package sysvar starts servers with the lines.
func TestServerOptions(t *testing.T) {
	db := startSource(t, mysqltest.Options{Args: []string{"--default-time-zone=+01:00", "--init-connect=DO 'hidden'"}})
	db.mustExec("CREATE USER plain IDENTIFIED BY '" + secret + "'")
	password := writeFile(t, "source.pw", secret+"\n")
	d := serveNode(t, t.TempDir(), "--source", "mysql://repl@"+db.Addr(), "--source-password-file", password)
	d.awaitStatus("the link to the source", func(st api.Status) bool { return st.Source.Connected })
	command := []string{"server", "options", "--user", "plain", "--password-file", password}
	for format, want := range map[string][]string{
		"--json=false": {"[mysqld]\n", `loose_default_time_zone = "+01:00"`, "init_connect is not copied"},
		"--json":       {"loose_max_connections", "not_copied"},
	} {
		if r := d.want(0, want, append(command, format)...); strings.Contains(r.stdout+r.stderr, "hidden") {
			t.Errorf("init_connect is shown: %+v", r)
		}
	}
	named, want := append(command, db.Addr(), "--show-secrets"), []string{`loose_init_connect = "DO 'hidden'"`}
	d.want(0, want, named...)
	d.stop()
	d.want(0, want, named...)
	mysqld := mysqltest.Installed(t, db.Server.Flavour)
	d.want(
		0,
		append(want, "left out, because it belongs to one machine"),
		append(named, "--all", "--mysqld", mysqld)...)
	d.want(cli.ExitFailed, []string{"kingbus server options HOST"}, command...)
}
