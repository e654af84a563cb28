package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestLeaderStops: when the leader is stopped, another node leads before its process has ended. The election timeout
// is so long that only a handover explains that.
func TestLeaderStops(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "source"})
	// It starts alone, because the members of a list begin with an election.
	c := rig.NewCluster(t, dir, src, 1, "--election-timeout", "100s")
	c.Add("n2", c.Nodes["n1"])
	c.Add("n3", c.Nodes["n2"])
	if err := src.Exec(ctx, "CREATE DATABASE e2e; CREATE TABLE e2e.t (a INT PRIMARY KEY)"); err != nil {
		t.Fatal(err)
	}
	rig.Everywhere(t, c) // a node that has not applied all changes of the members cannot become the leader
	for round := range 2 {
		old := c.AwaitLeader()
		old.Stop()
		knowsSuccessor := func(n *rig.Node) bool {
			st, err := n.Status()
			return err == nil && st.Cluster.Leader != "" && st.Cluster.Leader != old.Name
		}
		if !slices.ContainsFunc(c.Fit(), knowsSuccessor) {
			t.Errorf("%s has ended before another node has become the leader", old.Name)
		}
		c.AwaitLeader()
		if err := src.Exec(ctx, fmt.Sprintf("INSERT INTO e2e.t VALUES (%d)", round)); err != nil {
			t.Fatal(err)
		}
		old.Start()
		rig.Everywhere(t, c)
	}
}

// TestReplicaMoves moves a replica from one node to another while writers write. The replica
// continues without a gap, by position and with GTIDs.
func TestReplicaMoves(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "source", Args: []string{"--max-binlog-size=1M"}})
	c := rig.NewCluster(t, dir, src, 3)
	byGTID, byPosition := mysqltest.Start(t, mysqltest.Options{Name: "by-gtid"}), mysqltest.Start(
		t, mysqltest.Options{Name: "by-position"},
	)
	replicas := []*mysqltest.Instance{byGTID, byPosition}
	l := rig.StartLedger(t, src, 2)
	position := "SOURCE_LOG_FILE='binlog.000001', SOURCE_LOG_POS=4"
	for round := range 4 {
		n := c.Nodes[c.Names[round%len(c.Names)]]
		n.Follow(ctx, byGTID, "SOURCE_AUTO_POSITION=1")
		n.Follow(ctx, byPosition, position)
		for _, rep := range replicas {
			rig.AwaitRows(t, rep, 100*(round+1))
			if err := rep.Exec(ctx, "STOP REPLICA"); err != nil {
				t.Fatal(err)
			}
		}
		position = applied(t, byPosition)
	}
	for _, rep := range replicas {
		if err := rep.Exec(ctx, "START REPLICA"); err != nil {
			t.Fatal(err)
		}
	}
	l.Stop()
	rig.Everywhere(t, c, replicas...)
	for _, rep := range replicas {
		l.Check(t, rep)
	}
}

// applied returns up to which position a replica has applied the binlog, as values for CHANGE
// REPLICATION SOURCE.
func applied(t *testing.T, rep *mysqltest.Instance) string {
	t.Helper()
	rows, err := rep.Query(context.Background(), "SHOW REPLICA STATUS")
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf(
		"SOURCE_LOG_FILE='%s', SOURCE_LOG_POS=%s",
		rows[0][9],
		rows[0][21],
	) // Relay_Source_Log_File, Exec_Source_Log_Pos
}

// TestMajorityLost: a node without a majority serves all committed transactions to new clients, and
// reports that it is stale. When the others are back, it continues.
func TestMajorityLost(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "source"})
	c := rig.NewCluster(t, dir, src, 3)
	l := rig.StartLedger(t, src, 2)
	rig.AwaitRows(t, src, 200)
	l.Stop()
	rig.Everywhere(t, c)
	left := c.Nodes["n1"]
	for _, name := range c.Names[1:] {
		c.Nodes[name].Kill()
	}
	left.Await("stale", func(s api.Status) bool { return !s.Ready && s.Cluster.Stale })
	if _, err := api.OpGetReadiness.Call(t.Context(), left.API()); !strings.Contains(fmt.Sprint(err), "answers 503") {
		t.Errorf("/readyz without a majority: %v", err)
	}
	if out, err := left.Run("status"); err != nil || !strings.Contains(out, "NO LEADER") ||
		!strings.Contains(out, "NOT READY") {
		t.Errorf("status without a majority: %v\n%s", err, out)
	}
	host, port, _ := net.SplitHostPort(fmt.Sprintf("127.0.0.1:%d", left.MySQLPort))
	cmd := src.Tool(
		ctx, "mysqlbinlog", "--read-from-remote-server", "--raw", "--host="+host, "--port="+port,
		"--user=replica", "binlog.000001",
	)
	cmd.Env = append(cmd.Environ(), "MYSQL_PWD="+rig.Password)
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("mysqlbinlog from a node without a majority: %v\n%s", err, out)
	}
	got, err := os.ReadFile(filepath.Join(cmd.Dir, "binlog.000001"))
	if err != nil {
		t.Fatal(err)
	}
	want, err := os.ReadFile(filepath.Join(src.DataDir, "binlog.000001"))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf(
			"mysqlbinlog got %d bytes, the source has %d, different from byte %d on", len(got), len(want),
			rig.DifferAt(got, want),
		)
	}
	if err := src.Exec(ctx, "INSERT INTO book.tx VALUES (1, 2, 'is not taken yet')"); err != nil {
		t.Fatal(err)
	}
	for _, name := range c.Names[1:] {
		c.Nodes[name].Start()
	}
	rig.Everywhere(t, c)
}

// TestOneMoreOneLess adds a fourth node while writers write, and then removes the first one. The
// first one may be the leader. Its process ends by itself.
func TestOneMoreOneLess(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "source", Args: []string{"--max-binlog-size=1M"}})
	c := rig.NewCluster(t, dir, src, 3)
	l := rig.StartLedger(t, src, 2)
	rig.AwaitRows(t, src, 200)
	c.Add("n4", c.Nodes["n2"])
	first := c.Nodes["n1"]
	t.Logf("%s is the leader, n1 is removed", c.AwaitLeader().Name)
	first.ExpectEnd()
	t.Log(c.Nodes["n3"].Insist("node", "remove", "n1"))
	const refused = 6 // the exit code, see cmd/kingbus
	var exit *exec.ExitError
	if err := first.AwaitEnd(); !errors.As(err, &exit) || exit.ExitCode() != refused {
		t.Errorf("the node that was removed ended with %v, not with exit code %d", err, refused)
	}
	c.Names = c.Names[1:]
	c.AwaitLeader().Await("three members, after one was added and one was removed", func(s api.Status) bool {
		return s.Cluster.Voters() == 3 && len(s.Cluster.Members) == 3
	})
	n, err := src.QueryValue(context.Background(), "SELECT COUNT(*) FROM book.tx")
	if err != nil {
		t.Fatal(err)
	}
	rows, _ := strconv.Atoi(n)
	rig.AwaitRows(t, src, rows+200) // some rows are written after n1 was removed
	l.Stop()
	rig.Everywhere(t, c)
	rig.Inspect(t, c)
}
