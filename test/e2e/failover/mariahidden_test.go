package failover

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestMariaHiddenErrant: a crash tears the source's binlog just after a rotation and an errant transaction. The
// recovery sets gtid_binlog_state back to a GTID that kingbus has. The server must not rejoin with its extra rows.
func TestMariaHiddenErrant(t *testing.T) {
	rig.Declare(t)
	for _, flavour := range mysqltest.MariaDBs(t) {
		for _, byHand := range need.More(t, []bool{false}, []bool{false, true}) {
			t.Run(fmt.Sprint(flavour, ", promoted by hand: ", byHand), func(t *testing.T) {
				hiddenErrant(t, flavour, byHand)
			})
		}
	}
}

func hiddenErrant(t *testing.T, flavour mysqltest.Flavour, byHand bool) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	x := strictMaria(t, flavour)
	one, two, leader := x.servers[0], x.servers[1], x.c.AwaitLeader()
	rig.Execute(t, one, "INSERT INTO d.t VALUES (1)")
	x.awaitMaria(two)
	rig.Execute(t, one, "SET sql_log_bin = 0; ALTER USER repl ACCOUNT LOCK")
	wait.For(t, "the end of the dump", func() error {
		n, err := one.QueryValue(t.Context(),
			"KILL USER repl; SELECT COUNT(*) FROM information_schema.processlist WHERE user = 'repl'")
		return wait.That(err == nil && n == "0", "%s connections: %v", n, err)
	})
	rig.Execute(t, one, "SET GLOBAL rpl_semi_sync_master_timeout = 0; FLUSH BINARY LOGS; "+
		"INSERT INTO d.t VALUES (2); INSERT INTO d.t VALUES (3)")
	files, err := one.BinlogFiles(t.Context())
	must(err)
	one.Kill()
	path := filepath.Join(one.DataDir, files[len(files)-1].Name)
	data, err := os.ReadFile(path)
	must(err)
	must(os.WriteFile(path, tornBeforeCheckpoint(data), 0o600))
	if byHand {
		rig.Execute(t, two, "STOP SLAVE; RESET SLAVE ALL; "+
			"SET GLOBAL rpl_semi_sync_master_enabled = ON, read_only = OFF")
		leader.Insist("source", "switch", two.Name, "--promoted")
	} else {
		leader.Insist("source", "failover", "--despite", "loss")
	}
	must(one.Start(t.Context()))
	if byHand {
		refusesHidden(x, one.Name)
	}

	wait.For(t, "the finding, without a rejoin", func() error {
		out, _ := leader.Run("check", "--all")
		return wait.That(strings.Contains(out, "[hidden_errant]"), "%s", out)
	})
	if out, err := leader.Run("finding", "accept", "hidden_errant", one.Name); err == nil {
		t.Errorf("the proof was accepted: %s", out)
	}
	refusesHidden(x, one.Name)

	// After a later commit, the state covers the hidden GTID. kingbus still cannot save or rewind it.
	if !byHand {
		awaitFenceRecorded(t, leader, one)
	}
	rig.Execute(t, one, "SET SESSION TRANSACTION READ WRITE; INSERT INTO d.t VALUES (4)")
	refusesHidden(x, one.Name)

	// The proof ends with the data and the binlog.
	at, err := two.QueryValue(t.Context(), "SELECT @@gtid_binlog_pos")
	must(err)
	rig.Execute(t, one, "SET SESSION TRANSACTION READ WRITE; TRUNCATE d.t; INSERT INTO d.t VALUES (1); "+
		"RESET MASTER; SET GLOBAL gtid_slave_pos = '"+at+"'")
	leader.Insist("server", "rejoin", one.Name)
	if out, _ := leader.Run("check", "--all"); strings.Contains(out, "[hidden_errant]") {
		t.Errorf("the proof has outlasted the data: %s", out)
	}
}

// tornBeforeCheckpoint returns a binlog file with a torn last event. It keeps only the first checkpoint, which names
// the file before it.
func tornBeforeCheckpoint(file []byte) []byte {
	const typeAt, sizeAt = 4, 9
	torn, seen := slices.Clone(file[:len(binlog.Magic)]), false
	for rest := file[len(torn):]; len(rest) > 0; {
		size := binary.LittleEndian.Uint32(rest[sizeAt:])
		checkpoint := rest[typeAt] == byte(binlog.TypeMariaBinlogCheckpoint)
		if !checkpoint || !seen {
			torn = append(torn, rest[:size]...)
		}
		rest, seen = rest[size:], seen || checkpoint
	}
	return torn[:len(torn)-1]
}

// refusesHidden checks that each command names the hidden transactions of a server.
func refusesHidden(x *losses, name string) {
	t := x.t
	for _, args := range [][]string{
		{"server", "rejoin", name},
		{"server", "rejoin", name, "--rewind"},
		{"source", "switch", name, "--promoted"},
		{"server", "surplus", name, "--out", filepath.Join(t.TempDir(), "surplus")},
	} {
		wait.For(t, fmt.Sprint("the refusal of ", args), func() error { // the leader may still examine the server
			out, err := x.c.AwaitLeader().Run(args...)
			if err == nil || strings.Contains(out, "needs no rewind") {
				t.Fatalf("%v: %v\n%s", args, err, out)
			}
			return wait.That(strings.Contains(out, "removed from gtid_binlog_state"), "%s", out)
		})
	}
}
