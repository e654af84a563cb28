package replication

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// maxAnonymous is the limit for the anonymous memory of kingbus in these tests, in bytes.
const maxAnonymous = 120 << 20

// anonymous returns the anonymous memory of a process in bytes: RssAnon of
// proc(5).
func anonymous(pid int) (int64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, "RssAnon:"); ok {
			kb, err := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			return kb << 10, err
		}
	}
	return 0, fmt.Errorf("no RssAnon for process %d", pid)
}

// watchMemory samples the memory until stop is called. stop returns the peak.
func watchMemory(pid int) (stop func() int64) {
	quit, peak := make(chan struct{}), make(chan int64)
	go func() {
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		var most int64
		for {
			select {
			case <-quit:
				peak <- most
				return
			case <-tick.C:
				if n, err := anonymous(pid); err == nil {
					most = max(most, n)
				}
			}
		}
	}()
	return func() int64 {
		close(quit)
		return <-peak
	}
}

// TestLarge sends large transactions through kingbus into a replica. One is larger than the memory
// that kingbus may use, and another one has an event of 40 MB.
func TestLarge(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := rig.Dir(t)
	src := rig.StartSource(
		t, dir,
		mysqltest.Options{Name: "source", Args: []string{"--max-allowed-packet=256M", "--binlog-format=ROW"}},
	)
	rep := mysqltest.Start(
		t,
		mysqltest.Options{
			Name: "replica",
			Args: []string{"--max-allowed-packet=256M", "--replica-max-allowed-packet=1G", "--skip-log-bin"},
		},
	)
	p := rig.NewProcess(t, dir, "kingbus", src)
	p.Start()
	p.Follow(ctx, rep, "SOURCE_AUTO_POSITION=1")
	stop := watchMemory(p.Proc.Cmd.Process.Pid)
	const double = "INSERT INTO e2e.t (b) SELECT b FROM e2e.t; "
	sql := "CREATE DATABASE e2e; CREATE TABLE e2e.t (id INT AUTO_INCREMENT PRIMARY KEY, b LONGBLOB); " +
		"INSERT INTO e2e.t (b) VALUES (REPEAT('a', 1000000)); " + double + double +
		"INSERT INTO e2e.t (b) VALUES (REPEAT('b', 40000000)); " +
		"BEGIN; " + double + double +
		"INSERT INTO e2e.t (b) SELECT b FROM e2e.t WHERE LENGTH(b) < 2000000; COMMIT; FLUSH BINARY LOGS"
	if err := src.Exec(ctx, sql); err != nil {
		t.Fatal(err)
	}
	rig.Same(t, p, src, rep) // it reads the binlog again from disk, as another client that starts at the beginning
	peak := stop()
	file, err := os.Stat(filepath.Join(src.DataDir, firstFile(t, src)))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d MB of binlog, %d MB of anonymous memory at the peak", file.Size()>>20, peak>>20)
	if peak > maxAnonymous {
		t.Errorf("kingbus took %d MB of anonymous memory, more than %d", peak>>20, maxAnonymous>>20)
	}
	if file.Size() < maxAnonymous*3/2 {
		t.Errorf("the binlog has %d MB only: the test is too small", file.Size()>>20)
	}
	p.Stop()
}

func firstFile(t *testing.T, src *mysqltest.Instance) string {
	t.Helper()
	files, err := src.BinlogFiles(context.Background())
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	return files[0].Name
}
