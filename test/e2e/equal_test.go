package e2e

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// everywhere waits until all nodes and replicas have what the source has. Then it compares GTID
// sets, tables, files, and the logs of the nodes. No client may write meanwhile.
func everywhere(t *testing.T, c *cluster, replicas ...*mysqltest.Instance) {
	t.Helper()
	ctx := context.Background()
	began := time.Now()
	awaitCommits(t, c.src)
	if err := c.src.Exec(ctx, "FLUSH BINARY LOGS"); err != nil {
		t.Fatal(err)
	}
	end, err := c.src.Query(ctx, "SHOW BINARY LOG STATUS")
	if err != nil {
		t.Fatal(err)
	}
	executed, err := gtid.ParseSet(end[0][4])
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range c.names {
		s := c.nodes[name].await("everything in "+name, func(s admin.Status) bool {
			return s.Ready && s.Stream.End.File == end[0][0] && fmt.Sprint(s.Stream.End.Pos) == end[0][1]
		})
		if !s.Stream.Executed.Equal(executed) {
			t.Errorf("%s has %v, the source %v", name, s.Stream.Executed, executed)
		}
	}
	t.Logf("the nodes have everything after %.1fs", time.Since(began).Seconds())
	for _, rep := range replicas {
		awaitReplica(t, rep, executed)
		if diff, err := mysqltest.CompareTables(ctx, c.src, rep); err != nil || diff != "" {
			t.Errorf("source and %s differ: %s %v", rep.Name, diff, err)
		}
	}
	if len(replicas) > 0 {
		t.Logf("the replicas as well, after %.1fs", time.Since(began).Seconds())
	}
	size := sameFiles(t, c)
	for _, name := range c.names {
		if out, err := c.nodes[name].awaitPeers().run("verify"); err != nil {
			t.Errorf("verify, sent to %s: %v\n%s", name, err, out)
		}
	}
	t.Logf(
		"all is equal: %d MB up to %s:%s; comparing took %.1fs", size>>20, end[0][0], end[0][1],
		time.Since(began).Seconds(),
	)
}

// awaitReplica waits until a replica has exactly the transactions of a set. No client may write meanwhile.
func awaitReplica(t *testing.T, rep *mysqltest.Instance, executed gtid.Set) {
	t.Helper()
	awaitGTIDs(t, rep, func(got gtid.Set) error {
		if !executed.ContainsSet(got) {
			return wait.Abort(fmt.Errorf("it has %v, which is more than %v", got, executed))
		}
		return wait.That(got.Equal(executed), "it has %v, want %v", got, executed)
	})
}

// awaitAtLeast waits until a replica has the transactions of a set. Clients may write meanwhile.
func awaitAtLeast(t *testing.T, rep *mysqltest.Instance, least gtid.Set) {
	t.Helper()
	awaitGTIDs(t, rep, func(got gtid.Set) error {
		return wait.That(got.ContainsSet(least), "it has %v, want at least %v", got, least)
	})
}

// awaitCaughtUp waits until a replica has exactly the transactions of a source. Writes must have ended. A
// statement whose client has given up may still commit, so each check asks the source again.
func awaitCaughtUp(t *testing.T, rep, source *mysqltest.Instance) {
	t.Helper()
	awaitGTIDs(t, rep, func(got gtid.Set) error {
		want, err := readExecuted(t.Context(), source)
		return cmp.Or(err, wait.That(got.Equal(want), "it has %v, and %s has %v", got, source.Name, want))
	})
}

// awaitGTIDs waits until check accepts the executed GTIDs of a replica. If the wait fails, it logs the
// errors that have stopped replication.
func awaitGTIDs(t *testing.T, rep *mysqltest.Instance, check func(gtid.Set) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*wait.Limit())
	defer cancel()
	arrived := false
	defer func() {
		if arrived {
			return
		}
		rows, err := rep.Query(ctx, `SELECT service_state, last_error_number, last_error_message, last_error_timestamp
				FROM performance_schema.replication_connection_status;
			SELECT service_state, last_error_number, last_error_message
				FROM performance_schema.replication_applier_status_by_worker`)
		t.Logf("the replication threads of %s: %v, %v", rep.Name, rows, err)
	}()
	wait.For(t, "the transactions on "+rep.Name, paced(pollPause, func() error {
		got, err := readExecuted(ctx, rep)
		if err != nil {
			return err
		}
		return check(got)
	}))
	arrived = true
}

// sameFiles compares every file of the source, including the current one, with what each node
// exports. It returns the size of all files.
func sameFiles(t *testing.T, c *cluster) (size int) {
	t.Helper()
	files, err := c.src.BinlogFiles(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		disk, err := os.ReadFile(filepath.Join(c.src.DataDir, f.Name))
		if err != nil {
			t.Fatal(err)
		}
		size += len(disk)
		// In a file that the source has not closed cleanly, the IN_USE flag of the format
		// description is set. It is not set on the wire.
		disk[4+17] &^= 1
		for _, name := range c.names {
			got, err := c.nodes[name].export(f.Name)
			if err != nil {
				t.Errorf("export %s from %s: %v", f.Name, name, err)
			} else if !bytes.Equal(got, disk) {
				kept := filepath.Join(c.dir, name+"."+f.Name)
				t.Errorf(
					"%s: %d bytes in %s, %d at the source, different from byte %d on; see %s (%v)", f.Name,
					len(got), name, len(disk), differAt(got, disk), kept, os.WriteFile(kept, got, 0o644),
				)
			}
		}
	}
	return size
}

// differAt returns the index of the first byte in which a and b differ.
func differAt(a, b []byte) int {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return i
		}
	}
	return min(len(a), len(b))
}

// export returns a binlog file from `kingbus export`.
func (p *process) export(file string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	var out, complaints bytes.Buffer
	cmd := exec.CommandContext(
		ctx, program(p.t), "export", "--file", file, "--out", "-", "--admin-listen",
		fmt.Sprintf("127.0.0.1:%d", p.adminPort), "--admin-token-file", p.tokenFile(),
	)
	cmd.Stdout, cmd.Stderr = &out, &complaints
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, strings.TrimSpace(complaints.String()))
	}
	return out.Bytes(), nil
}

// inspect stops all nodes, and runs `kingbus inspect` on their data folders.
func inspect(t *testing.T, c *cluster) {
	t.Helper()
	for _, name := range c.names {
		c.nodes[name].stop()
	}
	for _, name := range c.names {
		if out, err := exec.Command(program(t), "inspect", c.nodes[name].dir).CombinedOutput(); err != nil {
			t.Errorf("inspect the folder of %s: %v\n%s", name, err, out)
		}
	}
}
