package restore

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestStaleSource: the source is a replica that has stopped, and later a member that has left its group.
// kingbus says so, and refuses the times that are not certain.
func TestStaleSource(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Own: true})
	archive := "file://" + t.TempDir()
	n := rig.NewCluster(t, dir, src, 1, "--archive", archive, "--archive-lag", "200ms").AwaitLeader()
	find := func(at time.Time, want ...string) {
		t.Helper()
		out, err := n.Run("binlog", "find", "--time", at.UTC().Format(time.RFC3339Nano))
		rig.Wants(t, out, want...)
		if (err != nil) != (len(want) > 0) {
			t.Fatalf("find %v: %v: %s", at, err, out)
		}
	}
	write := func(sql string) {
		t.Helper()
		rig.Execute(t, src, sql)
		all := rig.ExecutedOf(t, src)
		n.Await("the transaction", func(s api.Status) bool { return s.Stream.Executed.Equal(all) })
	}
	early := time.Now()
	write("CREATE DATABASE d")

	rig.Execute(t, src, fmt.Sprintf("CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = %d",
		rig.FreePort(t)))
	late := time.Now()
	find(late, "cannot vouch", "its replication has stopped", "--to latest")
	out, _ := n.Run("restore", "--to", late.UTC().Format(time.RFC3339Nano), "--server", src.Addr(), "--user", "repl",
		"--password-file", rig.PasswordFile(t, dir))
	rig.Wants(t, out, "cannot vouch", "--to latest")
	n.Stop()
	n.Start()
	n.Await("the end of the restorable times", func(s api.Status) bool {
		u := s.Source.Upstream
		return s.Source.Connected && u != nil && s.Archive != nil && s.Archive.BehindBytes == 0 &&
			u.Certain.Before(late) && !s.Archive.Newest.After(u.Certain)
	})
	rig.Wants(t, n.Insist("status"), "STALE", "RESET REPLICA ALL FOR CHANNEL ''")
	metrics, err := n.Text(api.OpGetMetrics)
	if !strings.Contains(metrics, "kingbus_source_stale 1") {
		t.Errorf("the metrics lack the stale source: %v", err)
	}
	if _, text, err := api.OpGetTopology.Text(t.Context(), n.API(), nil); !bytes.Contains(text, []byte("has stopped")) {
		t.Errorf("the topology lacks the stale source: %v", err)
	}
	rig.Execute(t, src, "STOP REPLICA FOR CHANNEL ''; RESET REPLICA ALL FOR CHANNEL ''")
	find(late)

	// The binlog shows a lag of the past, as if the source had replicated this transaction.
	write(fmt.Sprintf("SET original_commit_timestamp = %d; DROP DATABASE d", early.Add(-time.Minute).UnixMicro()))
	find(late, "the source lagged then", "before "+src.UUID+":2")
	wait.For(t, "the same refusal without a node", func() error {
		out, _ := rig.Command(t.Context(), t, "restore", "--archive", archive, "--to", late.Format(time.RFC3339Nano),
			"--server", src.Addr(), "--user", "repl", "--password-file", rig.PasswordFile(t, dir)).CombinedOutput()
		return wait.That(bytes.Contains(out, []byte("the source lagged then")), "%s", out)
	})

	rig.Execute(t, src, "INSTALL PLUGIN group_replication SONAME 'group_replication.so'; "+
		"SET GLOBAL group_replication_group_name = 'aaaaaaaa-aaaa-4aaa-8aaa-aaaaaaaaaaaa'")
	find(time.Now(), "cannot vouch", "GRANT SELECT ON performance_schema.* TO 'repl'")
	rig.Wants(t, n.Insist("status"), "unknown", "GRANT SELECT ON performance_schema.* TO 'repl'")
	write("GRANT SELECT ON performance_schema.* TO repl")
	find(time.Now(), "not an online member")
	write(fmt.Sprintf("SET GLOBAL group_replication_local_address = '127.0.0.1:%d', "+
		"group_replication_bootstrap_group = ON; START GROUP_REPLICATION", rig.FreePort(t)))
	rig.AwaitValue(t, src, "SELECT member_state FROM performance_schema.replication_group_members", "ONLINE")
	find(time.Now())
}
