package cdc

import (
	"bytes"
	"context"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestMariaDumpThroughKingbus: mariadb-dump copies a database through kingbus while others write, with and
// without a lock. The dump has a GTID position. A replica that begins there follows kingbus, and ends with
// the source's data. kingbus has followed another server before, so its files differ from those of the source.
func TestMariaDumpThroughKingbus(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for _, flavour := range mysqltest.MariaDBs(t) {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			dir := rig.Dir(t)
			old := rig.StartSource(t, dir, mysqltest.Options{Name: "old", Flavour: flavour})
			src := rig.StartSource(t, dir, mysqltest.Options{
				Name: "source", Flavour: flavour, Args: []string{"--log-slave-updates=ON"},
			})
			rig.ReadsAccounts(t, dir, src)
			p := rig.NewProcess(t, dir, "kingbus", old, rig.ReadsAccounts(t, dir, old)...)
			p.Start()
			n := &rig.Node{Process: p}
			p.Await("the first file", func(s api.Status) bool { return s.Stream.End.File != "" })
			n.FollowMaria(t.Context(), src)
			rig.Execute(t, old, "CREATE DATABASE d; DROP DATABASE d")
			rig.AwaitPosition(t, old, src)
			rig.Execute(t, src, "STOP SLAVE; RESET SLAVE ALL")
			n.Insist("source", "stop")
			n.Insist("source", "change", "--host=127.0.0.1", "--port", strconv.Itoa(src.Port), "--user=repl",
				"--password-file", rig.PasswordFile(t, dir))
			n.Insist("source", "start")
			rig.Execute(t, src, "CREATE DATABASE d; DROP DATABASE d")
			p.Await("it follows the source", func(s api.Status) bool {
				return s.Source.Connected && s.Source.ServerID == src.ServerID
			})
			if out, err := p.Run("user", "add", rig.LegacyUser, "--native", "--require-tls=false",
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
				cmd := rig.Tool(
					src.Server, p.MySQLPort, "mysqldump", mode, "--master-data", "--gtid", "--databases", "diary",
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
				n.FollowMaria(ctx, rep)
				replicas = append(replicas, rep)
			}
			cancel()
			writers.Wait()
			for _, rep := range replicas {
				rig.AwaitPosition(t, src, rep)
				if diff, err := mysqltest.CompareTables(context.Background(), src, rep); err != nil || diff != "" {
					t.Errorf("source and %s differ: %s %v", rep.Name, diff, err)
				}
			}
		})
	}
}
