package mysqlctl

import (
	"context"
	"sync"
	"testing"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// TestOldestCommit finds a commit that the binlog delays, as on a full disk. A commit that waits for a lock
// or for kingbus does not count.
func TestOldestCommit(t *testing.T) {
	inst, s := startManaged(t, mysqltest.Options{Args: []string{
		"--plugin-load-add=semisync_source.so",
		"--performance-schema-max-stage-classes=300", // otherwise, a test server shows no states
	}})
	must(t, inst, "CREATE DATABASE d; CREATE TABLE d.t (a INT); SET GLOBAL binlog_group_commit_sync_delay = 1000000")
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for ctx.Err() == nil {
			_ = inst.Exec(ctx, "INSERT INTO d.t VALUES (1), (2)") // the test sees whether it commits
		}
	})
	wait.For(t, "a commit in progress", func() error {
		oldest := oldestCommit(t, s)
		return wait.That(oldest.Connection != "" && oldest.Rows == 2, "the oldest commit is %+v", oldest)
	})
	on(t, s, func(c Conn) error {
		if err := c.exec(ctx, "FLUSH TABLES WITH READ LOCK"); err != nil {
			return err
		}
		awaitValue(
			t,
			inst,
			"SELECT COUNT(*) FROM performance_schema.processlist WHERE state LIKE 'Waiting for %lock'",
			"1",
		)
		wantNoCommit(t, s)
		return nil
	})
	must(t, inst, "SET GLOBAL rpl_semi_sync_source_timeout = 4294967295; SET GLOBAL rpl_semi_sync_source_enabled = ON")
	defer must(t, inst, "SET GLOBAL rpl_semi_sync_source_enabled = OFF")
	awaitValue(t, inst, waitingCommits, "1")
	writer.Go(func() { _ = inst.Exec(ctx, "INSERT INTO d.t VALUES (3)") }) // it waits behind the first one
	awaitValue(t, inst, "SELECT COUNT(*) FROM performance_schema.processlist WHERE state LIKE '%handler commit'", "1")
	wantNoCommit(t, s)
}

func oldestCommit(t *testing.T, s Server) (oldest Commit) {
	t.Helper()
	time.Sleep(150 * time.Millisecond) // InnoDB refreshes innodb_trx only after 100 ms without a query
	on(t, s, func(c Conn) (err error) {
		oldest, err = c.OldestCommit(t.Context(), "")
		return err
	})
	return oldest
}

func wantNoCommit(t *testing.T, s Server) {
	t.Helper()
	if oldest := oldestCommit(t, s); oldest != (Commit{}) {
		t.Errorf("commits wait for kingbus or for a lock, and the oldest commit is %+v", oldest)
	}
}
