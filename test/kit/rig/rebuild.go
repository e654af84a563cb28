package rig

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// highestGTIDs is the part of that script which prints the highest GTID of each domain.
const highestGTIDs = `echo "$1" | tr , '\n' | sort -t- -k3,3nr | awk -F- 'NF && !seen[$1]++' | paste -sd,`

// RebuildMaria replaces the data of a MariaDB with the statements of docs/mariadb.md, and restarts it.
func RebuildMaria(t testing.TB, from, to *mysqltest.Instance) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
	defer cancel()
	applied, err := from.QueryValue(ctx, "SELECT @@gtid_slave_pos")
	if err != nil {
		t.Fatal(err)
	}
	dump, err := from.Tool(ctx, "mysqldump", "--socket="+from.Socket, "--user=root", "--all-databases",
		"--add-drop-database", "--single-transaction", "--master-data", "--gtid", "--events").Output()
	if err != nil {
		t.Fatalf("dump %s: %v", from.Name, err)
	}
	load := to.Tool(ctx, "mysql", "--socket="+to.Socket, "--user=root")
	load.Stdin = bytes.NewReader(fmt.Appendf(nil, `SET sql_log_bin = 0, autocommit = 1, sql_safe_updates = 0;
SET SESSION TRANSACTION READ WRITE;
SET GLOBAL event_scheduler = OFF; STOP ALL SLAVES; RESET SLAVE ALL; RESET MASTER;
%s
UPDATE mysql.event SET status = 'SLAVESIDE_DISABLED' WHERE status = 'ENABLED';`, dump))
	if out, err := load.CombinedOutput(); err != nil {
		t.Fatalf("load the dump into %s: %v\n%s", to.Name, err, out)
	}
	dumped, err := to.QueryValue(ctx, "SELECT @@gtid_slave_pos")
	if err != nil {
		t.Fatal(err)
	}
	highest, err := exec.CommandContext(ctx, "sh", "-c", highestGTIDs, "sh", applied+","+dumped).Output()
	if err != nil {
		t.Fatal(err)
	}
	if err := to.Exec(ctx, fmt.Sprintf("SET GLOBAL gtid_slave_pos = '%s'", bytes.TrimSpace(highest))); err != nil {
		t.Fatal(err)
	}
	if err := to.Restart(ctx); err != nil {
		t.Fatal(err)
	}
}
