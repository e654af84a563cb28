package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestCrashes: MySQL 8.4 crashes if its applier cascades into a table with a virtual index that nobody has opened.
// Another crash must name its transaction, and the way past it. At the end, the servers leave kingbus.
func TestCrashes(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	u := newUndoer(t, string(mysqltest.MySQL84))
	const replayGrants = mysqlctl.ReplayGrants + ", " + mysqlctl.ReplayCheckGrants
	const key = ", FOREIGN KEY (p) REFERENCES d.p (id) ON DELETE CASCADE ON UPDATE CASCADE);"
	u.query(u.source, `USE d; CREATE TABLE p (id INT PRIMARY KEY); INSERT INTO p VALUES (1), (2), (3), (4);
		CREATE TABLE c (p INT, s CHAR(9), KEY ((LOWER(s)))`+key+`
		CREATE TABLE v (p INT, s CHAR(9), l CHAR(9) AS (LOWER(s)), KEY (l)`+key+`
		INSERT INTO c SELECT id, 'A' FROM p; INSERT INTO v (p, s) SELECT id, 'A' FROM p;
		CREATE USER replayer IDENTIFIED BY '`+rig.Password+`'; GRANT `+replayGrants+` ON *.* TO replayer`)
	u.create(u.source)
	u.query(u.source, "USE d; FLUSH TABLES; RENAME TABLE v TO w; DELETE FROM p WHERE id = 1; ALTER TABLE c FORCE")
	u.query(u.source, "INSERT INTO d.p VALUES (5)")
	fatal := u.commit("CREATE TABLE d.large (id INT) AUTOEXTEND_SIZE = 128M")
	u.query(u.source, "UPDATE d.p SET id = 9 WHERE id = 2")
	u.awaitArchive()

	// The kernel ends a process whose file grows beyond this limit. Shells count it in blocks of 512 or 1024 bytes.
	limited := filepath.Join(mysqltest.OpenDir(t), "mysqld")
	u.must(os.WriteFile(limited, fmt.Appendf(nil, "#!/bin/sh\nulimit -f 120000\nexec %s \"$@\"\n", u.mysqld), 0o755))
	u.mysqld = limited
	out := u.site.refused()
	rig.Wants(t, out, "crashes each time that it applies "+fatal)
	advice := rig.ReadAdvice(t, out).Fill("DIR", u.target()).Fill("USER", "replayer").Fill("MOMENT", "latest")
	with := func(flags ...string) rig.Runner {
		return func(args ...string) (string, error) { return u.kingbus(slices.Concat(args, flags)...) }
	}
	advice.Choose("restore into").Follow(with("--mysqld", limited), nil)
	restored := u.start("restored", u.target())
	advice.Choose("restore replay").Fill("HOST", restored.Addr()).Follow(with(u.login[2:]...), nil)
	const all = "SELECT p FROM d.c UNION ALL SELECT p FROM d.w UNION ALL SELECT COUNT(*) FROM d.large ORDER BY 1"
	if got := fmt.Sprint(u.query(restored, all)); got != "[[0] [3] [3] [4] [4] [9] [9]]" {
		t.Errorf("the restored server has %s", got)
	}

	u.ask(append([]string{"server", "leave", "--yes", "--replication-password-file", u.login[3]}, u.login...)...)
	u.node.Kill()
	rig.Wants(t, u.run(0, nil, "restore", "into", u.target(), "--to", "latest", "--dry-run", "--strict"),
		"where the servers have left kingbus")
}
