package e2e

import (
	"bytes"
	"context"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/admin"
	"kingbus/test/kit/mysqltest"
)

// TestMariaDumpThroughKingbus: mariadb-dump copies a database through kingbus while others write, with and
// without a lock. The dump has a GTID position. A replica that begins there follows kingbus, and ends with
// the source's data. kingbus has followed another server before, so its files differ from those of the source.
func TestMariaDumpThroughKingbus(t *testing.T) {
	declare(t)
	t.Parallel()
	for _, flavour := range []mysqltest.Flavour{mysqltest.MariaDB1011, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			dir := evidence(t)
			old := startSource(t, dir, mysqltest.Options{Name: "old", Flavour: flavour})
			src := startSource(t, dir, mysqltest.Options{
				Name: "source", Flavour: flavour, Args: []string{"--log-slave-updates=ON"},
			})
			readsAccounts(t, dir, src)
			p := newProcess(t, dir, "kingbus", old, readsAccounts(t, dir, old)...)
			p.start()
			n := &node{process: p}
			p.await("the first file", func(s admin.Status) bool { return s.Stream.End.File != "" })
			n.followMaria(t.Context(), src)
			execute(t, old, "CREATE DATABASE d; DROP DATABASE d")
			awaitPosition(t, old, src)
			execute(t, src, "STOP SLAVE; RESET SLAVE ALL")
			n.insist("source", "stop")
			n.insist("source", "change", "--host=127.0.0.1", "--port", strconv.Itoa(src.Port), "--user=repl",
				"--password-file", passwordFile(t, dir))
			n.insist("source", "start")
			execute(t, src, "CREATE DATABASE d; DROP DATABASE d")
			p.await("it follows the source", func(s admin.Status) bool {
				return s.Source.Connected && s.Source.ServerID == src.ServerID
			})
			if out, err := p.run("user", "add", legacyUser, "--native",
				"--privileges", "select,reload,lock tables,replication client",
				"--password-file", filepath.Join(dir, "kingbus.password")); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			writers := keepDiary(ctx, t, src, 2)
			flushes := func() string { // the source counts its read locks
				rows, err := src.Query(ctx, "SHOW GLOBAL STATUS LIKE 'Com_flush'")
				if err != nil {
					t.Fatal(err)
				}
				return rows[0][1]
			}
			var replicas []*mysqltest.Instance
			for _, mode := range []string{"--single-transaction", "--lock-all-tables"} {
				cmd := tool(
					src.Server, p.mysqlPort, "mysqldump", mode, "--master-data", "--gtid", "--databases", "diary",
				)
				before := flushes()
				var dump, problems bytes.Buffer
				cmd.Stdout, cmd.Stderr = &dump, &problems
				if err := writers.hurry(cmd.Run); err != nil || problems.Len() > 0 {
					t.Fatalf("mariadb-dump %s: %v: %s", mode, err, &problems)
				}
				if locked := flushes() != before; locked != (mode == "--lock-all-tables") {
					t.Errorf("mariadb-dump %s has locked the source: %v", mode, locked)
				}
				if at := regexp.MustCompile(`(?m)^SET GLOBAL gtid_slave_pos='0-\d+-\d+';`); !at.Match(dump.Bytes()) {
					t.Fatalf("the dump has no position:\n%.3000s", &dump)
				}
				rep := mysqltest.Start(t, mysqltest.Options{Name: "replica" + mode, Flavour: flavour})
				load := rep.Tool(ctx, "mysql", "--socket="+rep.Socket, "--user=root")
				load.Stdin = strings.NewReader("RESET MASTER;\n" + dump.String())
				if out, err := load.CombinedOutput(); err != nil {
					t.Fatalf("load the dump: %v\n%s", err, out)
				}
				n.followMaria(ctx, rep)
				replicas = append(replicas, rep)
			}
			cancel()
			writers.Wait()
			for _, rep := range replicas {
				awaitPosition(t, src, rep)
				if diff, err := mysqltest.CompareTables(context.Background(), src, rep); err != nil || diff != "" {
					t.Errorf("source and %s differ: %s %v", rep.Name, diff, err)
				}
			}
		})
	}
}
