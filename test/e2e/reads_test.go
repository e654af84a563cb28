package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/admin"
	mysql "kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
)

// cdcUser may read everything from the MySQL server to which kingbus forwards reads.
const cdcUser = "cdc"

// readsAccounts creates the account of --reads-user on the source, and returns the settings for it.
func readsAccounts(t *testing.T, dir string, src *mysqltest.Instance, grants ...string) []string {
	t.Helper()
	if len(grants) == 0 {
		grants = []string{"SELECT, RELOAD, LOCK TABLES"}
	}
	user := mysqltest.User{Name: "reads", Password: password, Grants: strings.Join(grants, ", ")}
	if src.Server.Flavour.MariaDB() {
		user.Grants += ", REPLICATION CLIENT" // for SHOW MASTER STATUS
	}
	if err := src.CreateUser(context.Background(), user); err != nil {
		t.Fatal(err)
	}
	pw := filepath.Join(dir, "reads.password")
	if err := os.WriteFile(pw, []byte(password), 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{"--reads-user", "reads", "--reads-password-file", pw}
}

// TestDumpThroughKingbus: mysqldump copies a database through kingbus while others write. A replica
// is created from the dump, follows kingbus, and ends with the source's data.
func TestDumpThroughKingbus(t *testing.T) {
	declare(t)
	t.Parallel()
	dir := evidence(t)
	src := startSource(t, dir, mysqltest.Options{Name: "source"})
	p := newProcess(t, dir, "kingbus", src, readsAccounts(t, dir, src)...)
	p.start()
	p.await("it follows the source", func(s admin.Status) bool { return s.Source.Connected })
	if out, err := p.run(
		"user",
		"add",
		opsUser,
		"--super",
		"--password-file",
		filepath.Join(dir, "kingbus.password"),
	); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	writers := keepDiary(ctx, t, src, 2)
	var dump bytes.Buffer
	for _, args := range [][]string{{"--lock-all-tables"}, {"--single-transaction", "--source-data"}} {
		dump.Reset()
		cmd := tool(src.Server, p.mysqlPort, "mysqldump", append(args, "--no-tablespaces", "--databases", "diary")...)
		var problems bytes.Buffer
		cmd.Stdout, cmd.Stderr = &dump, &problems
		if err := writers.hurry(cmd.Run); err != nil {
			t.Fatalf("mysqldump %v: %v: %s", args, err, &problems)
		}
	}
	rep := mysqltest.Start(t, mysqltest.Options{Name: "replica"})
	if err := rep.Exec(ctx, "RESET BINARY LOGS AND GTIDS;"+dump.String()); err != nil {
		t.Fatalf("load the dump: %v", err)
	}
	p.follow(ctx, rep, "SOURCE_AUTO_POSITION=1")
	cancel()
	writers.Wait()
	same(t, p, src, rep)
	readsMove(t, p, rep)
}

// readsMove makes another server answer reads, for all nodes.
func readsMove(t *testing.T, p *process, rep *mysqltest.Instance) {
	t.Helper()
	ctx := context.Background()
	if err := rep.CreateUser(
		ctx,
		mysqltest.User{Name: "reads", Password: password, Grants: "SELECT, INSERT"},
	); err != nil {
		t.Fatal(err)
	}
	c, err := mysql.Dial(ctx, mysql.ClientConfig{
		Address: fmt.Sprintf("127.0.0.1:%d", p.mysqlPort), User: opsUser, Password: []byte(password),
		TLSMode: mysql.TLSRequired, Database: "diary",
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	port := func() string {
		res, err := c.Query(ctx, "SELECT @@port, COUNT(*) FROM log")
		if err != nil {
			t.Fatal(err)
		}
		return string(res.Rows[0][0])
	}
	if got := port(); got == strconv.Itoa(rep.Port) {
		t.Error("the replica answers reads, and not the source")
	}
	if _, err := c.Exec(ctx, fmt.Sprintf("SET PERSIST kingbus_reads_from = '%s'", rep.Addr())); err != nil {
		t.Fatal(err)
	}
	if got := port(); got != strconv.Itoa(rep.Port) {
		t.Errorf("the server at port %s answers reads, want %d", got, rep.Port)
	}
	p.await("a warning about the account", func(s admin.Status) bool {
		return s.Reads != nil && s.Reads.Address == rep.Addr() && slices.Equal(s.Reads.Writes, []string{"INSERT"})
	})
}
