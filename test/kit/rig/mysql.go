package rig

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
)

// StartSource starts a source with an account for kingbus. If the test fails, its binlogs are kept
// in dir.
func StartSource(t *testing.T, dir string, o mysqltest.Options) *mysqltest.Instance {
	t.Helper()
	src := mysqltest.Start(t, o)
	t.Cleanup(func() {
		if t.Failed() {
			if err := keepBinlogs(src, dir); err != nil {
				t.Logf("keep the source's binlogs: %v", err)
			}
		}
	})
	if err := src.CreateUser(
		context.Background(),
		mysqltest.User{Name: "repl", Password: Password, Grants: "REPLICATION SLAVE, REPLICATION CLIENT"},
	); err != nil {
		t.Fatal(err)
	}
	return src
}

func keepBinlogs(src *mysqltest.Instance, dir string) error {
	files, err := filepath.Glob(filepath.Join(src.DataDir, "binlog.*"))
	if err != nil {
		return err
	}
	to := filepath.Join(dir, "source.binlogs")
	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err == nil {
			err = os.WriteFile(filepath.Join(to, filepath.Base(f)), b, 0o644)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// FollowOld makes rep a replica with the old statements (CHANGE MASTER), from the beginning of a
// file.
func FollowOld(ctx context.Context, t *testing.T, rep *mysqltest.Instance, port int, user, file string) {
	t.Helper()
	err := rep.Exec(ctx, fmt.Sprintf("CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT=%d, MASTER_USER='%s',"+
		" MASTER_PASSWORD='%s', MASTER_CONNECT_RETRY=1, MASTER_LOG_FILE='%s', MASTER_LOG_POS=4; START SLAVE",
		port, user, Password, file))
	if err != nil {
		t.Fatal(err)
	}
}

// Execute runs statements on a server as root, and fails the test if one of them fails.
func Execute(t *testing.T, inst *mysqltest.Instance, sql string) {
	t.Helper()
	if err := inst.Exec(t.Context(), sql); err != nil {
		t.Fatalf("%s: %s: %v", inst.Name, sql, err)
	}
}

// EndOf returns the file and the position at which the binlog of a server ends.
func EndOf(t *testing.T, inst *mysqltest.Instance) string {
	t.Helper()
	rows, err := inst.Query(t.Context(), "SHOW BINARY LOG STATUS")
	if err != nil {
		t.Fatal(err)
	}
	return rows[0][0] + ":" + rows[0][1]
}

// ExecutedOf returns the executed GTIDs of a server.
func ExecutedOf(t *testing.T, inst *mysqltest.Instance) gtid.Set {
	t.Helper()
	set, err := readExecuted(context.Background(), inst)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func readExecuted(ctx context.Context, inst *mysqltest.Instance) (gtid.Set, error) {
	text, err := inst.QueryValue(ctx, "SELECT @@GLOBAL.gtid_executed")
	if err != nil {
		return gtid.Set{}, err
	}
	return gtid.ParseSet(text)
}

// Restart starts a server if it does not run.
func Restart(t *testing.T, inst *mysqltest.Instance) {
	t.Helper()
	if err := inst.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// Supervise starts a server whenever it has ended, as systemd does, until stop is called.
func Supervise(t *testing.T, inst *mysqltest.Instance) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var supervisor sync.WaitGroup
	supervisor.Go(func() {
		for ; ctx.Err() == nil; Pause(ctx, CommandPause) {
			if err := inst.Start(t.Context()); err != nil {
				t.Errorf("start %s again: %v", inst.Name, err)
				return
			}
		}
	})
	return func() {
		cancel()
		supervisor.Wait()
	}
}

// ReadsAccounts creates the account of --reads-user on the source, and returns the settings for it.
func ReadsAccounts(t *testing.T, dir string, src *mysqltest.Instance, grants ...string) []string {
	t.Helper()
	if len(grants) == 0 {
		grants = []string{"SELECT, RELOAD, LOCK TABLES"}
	}
	user := mysqltest.User{Name: "reads", Password: Password, Grants: strings.Join(grants, ", ")}
	if src.Server.Flavour.MariaDB() {
		user.Grants += ", REPLICATION CLIENT" // for SHOW MASTER STATUS
	}
	if err := src.CreateUser(context.Background(), user); err != nil {
		t.Fatal(err)
	}
	pw := filepath.Join(dir, "reads.password")
	if err := os.WriteFile(pw, []byte(Password), 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{"--reads-user", "reads", "--reads-password-file", pw}
}

// Manage creates the managing account on a server, and adds the server to the managed ones.
func Manage(t *testing.T, n *Node, inst *mysqltest.Instance, secret string) {
	t.Helper()
	CreateManager(t, inst)
	n.Insist("server", "add", inst.Name, inst.Addr(), "--user=manager", "--password-file", secret)
}

// CreateManager creates the account with which kingbus manages a server.
func CreateManager(t *testing.T, inst *mysqltest.Instance) {
	t.Helper()
	err := inst.CreateUser(context.Background(), mysqltest.User{
		Name: "manager", Password: Password, Grants: instance.ManageGrants + ", " + instance.CloneGrants +
			", SYSTEM_USER", // the tests write as root
	})
	if err != nil {
		t.Fatal(err)
	}
}
