package mysqlctl

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
)

// TestFirstBeyond: each kind of transaction counts if it is complete, whether or not a torn event follows it.
// The large ones have thousands of events, an event beyond max_allowed_packet, and 18 MB of statements.
func TestFirstBeyond(t *testing.T) {
	for _, flavour := range mysqltest.MariaDBs(t) {
		t.Run(string(flavour), func(t *testing.T) {
			inst, s := startMaria(t, flavour, "--max-allowed-packet=16M")
			must(t, inst, "CREATE DATABASE d; CREATE TABLE d.t (a INT); CREATE TABLE d.b (a LONGBLOB)")
			checkBeyond(t, s, "a missing file", binlog.Position{File: "other.000001", Pos: 4}, gtid.Set{}, gtid.GTID{})
			for _, sql := range []string{
				"INSERT INTO d.t VALUES (1)", "CREATE TABLE d.m (a INT) ENGINE=MyISAM", "INSERT INTO d.m VALUES (1)",
				"BEGIN NOT ATOMIC START TRANSACTION; FOR i IN 1..900 DO INSERT INTO d.t VALUES (i); END FOR; " +
					"COMMIT; END",
				"BEGIN; INSERT INTO d.b VALUES (REPEAT('x', 9000000)); UPDATE d.b SET a = CONCAT(a, 1); COMMIT",
				"SET @q = CONCAT('INSERT INTO d.t VALUES (LENGTH(', QUOTE(REPEAT('x', 9000000)), '))'); " +
					"BEGIN; EXECUTE IMMEDIATE @q; EXECUTE IMMEDIATE @q; COMMIT",
				"XA START 'x'; INSERT INTO d.t VALUES (2); XA END 'x'; XA PREPARE 'x'",
			} {
				from, before := binlogEnd(t, inst)
				must(t, inst, sql)
				end, after := binlogEnd(t, inst)
				must(t, inst, "FLUSH BINARY LOGS")
				want := after.Position().All()[0]
				checkBeyond(t, s, "known: "+sql, from, after, gtid.GTID{})
				checkBeyond(t, s, "whole: "+sql, from, before, want)
				cut := cutter(t, inst, end.File)
				cut(25)
				checkBeyond(t, s, "before a tear: "+sql, from, before, want)
				cut(-1)
				checkBeyond(t, s, "torn: "+sql, from, before, gtid.GTID{})
			}
		})
	}
}

// TestHidden sets the GTID state back through the file that keeps it over a normal stop.
func TestHidden(t *testing.T) {
	inst, s := startMaria(t, mysqltest.MariaDB118)
	must(t, inst, "CREATE DATABASE d; CREATE TABLE d.t (a INT)")
	const insert, rotate = "INSERT INTO d.t VALUES (1);", "FLUSH BINARY LOGS;"
	for _, c := range []struct {
		sql     string
		setBack bool
	}{{insert + rotate + insert, false}, {insert, true}, {rotate + rotate + insert, true}, {insert + rotate, true}} {
		from, stored := binlogEnd(t, inst)
		check := func(when string, stored gtid.Set, want gtid.GTID) {
			on(t, s, func(conn Conn) error {
				got, err := conn.Hidden(t.Context(), from, stored)
				if got != want {
					t.Errorf("%v %s: got %v, want %v", c, when, got, want)
				}
				return err
			})
		}
		must(t, inst, c.sql)
		_, all := binlogEnd(t, inst)
		check("before the restart", stored, gtid.GTID{})
		var want gtid.GTID
		err := inst.Stop()
		if c.setBack && err == nil {
			want = all.Position().All()[0]
			state := strings.TrimSuffix(from.File, filepath.Ext(from.File)) + ".state"
			err = os.WriteFile(filepath.Join(inst.DataDir, state), []byte(binlogState(stored)+"\n"), 0o600)
		}
		if err := errors.Join(err, inst.Start(t.Context())); err != nil {
			t.Fatal(err)
		}
		check("after the restart", stored, want)
		check("if kingbus has all", all, gtid.GTID{})
		on(t, s, func(conn Conn) error {
			got, at, err := conn.HiddenAfter(t.Context(), stored, stored)
			if got.Valid() != (c.setBack && strings.Contains(c.sql, rotate)) { // the real crash follows a rotation
				t.Errorf("%v without a position: got %v", c, got)
			}
			if got.Valid() {
				from = at // the next check begins where a stored proof would
			}
			return err
		})
		must(t, inst, insert)
		check("after a later commit", stored, want)
	}
}

// TestFirstBeyondAfterCrash starts inside a file that a crash has left open, with each setting that changes its events.
func TestFirstBeyondAfterCrash(t *testing.T) {
	key := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(key, []byte("1;"+strings.Repeat("ab", 32)+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	inst, s := startMaria(t, mysqltest.MariaDB118, "--plugin-load-add=file_key_management",
		"--file-key-management-filename="+key, "--encrypt-binlog=ON", "--binlog-checksum=NONE",
		"--log-bin-compress", "--log-bin-compress-min-len=10")
	must(t, inst, "CREATE DATABASE d")
	from, before := binlogEnd(t, inst)
	must(t, inst, "CREATE TABLE d.t (a TEXT)")
	_, created := binlogEnd(t, inst)
	must(t, inst, "INSERT INTO d.t VALUES (REPEAT('x', 1000))")
	_, all := binlogEnd(t, inst)
	inst.Kill()
	if err := inst.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	checkBeyond(t, s, "a statement", from, before, created.Position().All()[0])
	checkBeyond(t, s, "after a known transaction", from, created, all.Position().All()[0])
	checkBeyond(t, s, "all are known", from, all, gtid.GTID{})
	on(t, s, func(c Conn) error {
		got, err := c.Hidden(t.Context(), from, before)
		if got.Valid() {
			t.Errorf("%s is hidden, although the recovery has kept it", got)
		}
		return err
	})
}

// TestFirstBeyondRebuilt: a rebuilt server has another file with the same name, so the position can be anywhere.
func TestFirstBeyondRebuilt(t *testing.T) {
	inst, s := startMaria(t, mysqltest.MariaDB118)
	must(t, inst, "CREATE DATABASE d; CREATE TABLE d.t (a LONGBLOB)")
	from, _ := binlogEnd(t, inst)
	must(t, inst, "INSERT INTO d.t VALUES (1); INSERT INTO d.t VALUES (REPEAT('x', 100000))")
	end, all := binlogEnd(t, inst)
	must(t, inst, "FLUSH BINARY LOGS")
	for range 100 {
		checkBeyond(t, s, from.String(), from, all, gtid.GTID{})
		from.Pos++
	}
	end.Pos += 1000
	checkBeyond(t, s, "beyond the end", end, all, gtid.GTID{})
}

func binlogEnd(t *testing.T, inst *mysqltest.Instance) (binlog.Position, gtid.Set) {
	t.Helper()
	files, err := inst.BinlogFiles(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	set, err := gtid.ParseAnySet(value(t, inst, "SELECT @@GLOBAL.gtid_binlog_state"))
	if err != nil {
		t.Fatal(err)
	}
	return binlog.Position{File: files[len(files)-1].Name, Pos: uint64(files[len(files)-1].Size)}, set
}

func checkBeyond(t *testing.T, s Server, what string, from binlog.Position, known gtid.Set, want gtid.GTID) {
	t.Helper()
	on(t, s, func(c Conn) error {
		got, err := c.FirstBeyond(t.Context(), from, known)
		if got != want {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
		return err
	})
}

// cutter returns a function that truncates a binlog file at an offset from the end of its last transaction.
func cutter(t *testing.T, inst *mysqltest.Instance, file string) func(offset int64) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(inst.DataDir, file))
	if err != nil {
		t.Fatal(err)
	}
	const typeAt, sizeAt = 4, 9
	var end int64
	for at := int64(binlog.MagicSize); at < int64(len(data)); {
		kind := data[at+typeAt]
		at += int64(binary.LittleEndian.Uint32(data[at+sizeAt:]))
		if kind != byte(binlog.TypeMariaBinlogCheckpoint) && kind != byte(binlog.TypeRotate) {
			end = at
		}
	}
	return func(offset int64) {
		if err := os.Truncate(filepath.Join(inst.DataDir, file), end+offset); err != nil {
			t.Fatal(err)
		}
	}
}
