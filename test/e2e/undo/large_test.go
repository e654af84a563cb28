package undo

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// memoryLimit is the least value of --memory-limit, in MiB.
const memoryLimit = 256

// TestLarge undoes one transaction with many rows. The node and the command must each stay within the least
// memory limit. The test prints the times. The long form needs about 15 GB of disk:
//
//	KINGBUS_TEST_TIER=all KINGBUS_TEST_TIMEOUT=10m go test -v -timeout 0 ./test/e2e/undo -run Large -rows 10000000
func TestLarge(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	eachFlavour(t, []mysqltest.Flavour{mysqltest.MySQL97}, func(t *testing.T, flavour mysqltest.Flavour) {
		s := newSite(t, mysqltest.Options{Name: "source", Flavour: flavour, Args: []string{
			fmt.Sprintf("--innodb-buffer-pool-size=%dM", 64+*largeRows/5000),
		}}, fmt.Sprintf("--memory-limit=%dMiB", memoryLimit))
		s.bothScripts(t, "orders", fillOrders(*largeRows), func(e *example, c client) {
			const checksum = "CHECKSUM TABLE %s.orders"
			want := query(t, e.source, fmt.Sprintf(checksum, e.schema))[0][1]
			began := time.Now()
			mistake := e.write("BEGIN; DELETE FROM orders WHERE id % 4 > 0; UPDATE orders SET amount = 0; COMMIT")
			e.Logf("%d rows: the mistake took %v", *largeRows, since(began))
			e.write("INSERT INTO orders VALUES (-1, 'later', 0); DELETE FROM orders WHERE id = -1")
			e.runLarge(c, e.writeLarge(c.args(mistake)))
			if got := query(t, e.source, fmt.Sprintf(checksum, e.schema))[0][1]; got != want {
				e.Errorf("the table has the checksum %s, and had %s before the mistake", got, want)
			}
			e.write("DROP TABLE orders")
		})
		s.example(t, "rows of 1 MB", orders+"CREATE TABLE files (id SERIAL, b LONGBLOB)", func(e *example) {
			mistake := gtids(e.write(deleteOrder))
			load := "BEGIN; " + strings.Repeat("INSERT INTO files (b) VALUES (REPEAT('x', 1000000)); ", 10) + "COMMIT"
			if !s.maria {
				load = "SET binlog_transaction_compression = ON; " + load
			}
			e.write(load)
			e.script(e.T, mistake...)
			e.apply(e.T, client{via: viaStdin}, e.script(e.T, gtids(e.write("DELETE FROM files LIMIT 1"))...))
			// This request is larger than those of other routes may be.
			e.script(e.T, slices.Repeat(mistake, 2000)...)
		})
	})
}

func since(began time.Time) time.Duration { return time.Since(began).Round(time.Millisecond) }

// fillOrders returns statements that double a table until it has n rows. The binlog does not get the rows.
func fillOrders(n int) string {
	sql := `CREATE TABLE orders (id INT PRIMARY KEY, note VARCHAR(80), amount DOUBLE); SET sql_log_bin = 0;
		INSERT INTO orders VALUES (0, 'first', 1)`
	for have := 1; have < n; have *= 2 {
		sql += fmt.Sprintf("; INSERT INTO orders SELECT id + %d, SHA2(id + %[1]d, 256), (id + %[1]d) / 7e0 "+
			"FROM orders WHERE id < %d", have, n-have)
	}
	return sql
}

// writeLarge runs the command without a time limit, and returns the path of its script.
func (e *example) writeLarge(args []string) string {
	e.awaitNode(e.T)
	began := time.Now()
	cmd, script := e.undoCommand(e.Context(), e.T, args...)
	if r := finish(e.T, cmd); r.code != 0 {
		e.Fatalf("kingbus undo %q ended with %v", args, r)
	}
	info, err := os.Stat(script)
	must(e.T, err)
	node, command := peakMiB(e.T, e.node.Proc.Cmd.Process.Pid), cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss>>10
	e.Logf("kingbus undo took %v for a script of %d MiB; peak memory: node %d MiB, command at most %d MiB",
		since(began), info.Size()>>20, node, command)
	if node > memoryLimit || command > memoryLimit {
		e.Errorf("the memory limit is %d MiB", memoryLimit)
	}
	return script
}

// runLarge runs a script without a time limit.
func (e *example) runLarge(c client, script string) {
	f, err := os.Open(script)
	must(e.T, err)
	defer f.Close()
	began := time.Now()
	cmd := e.clientCommand(e.Context(), c)
	cmd.Stdin = f
	if r := finish(e.T, cmd); r.code != 0 {
		e.Fatalf("%s ended with %v", script, r)
	}
	e.Logf("the script took %v", since(began))
}

var highWaterMark = regexp.MustCompile(`VmHWM:\s*(\d+) kB`)

// peakMiB returns the most resident memory that a process has had.
func peakMiB(t *testing.T, pid int) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	must(t, err)
	kiB, err := strconv.Atoi(string(highWaterMark.FindSubmatch(status)[1]))
	must(t, err)
	return kiB >> 10
}
