package mysqlctl

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
)

// TestFirstBeyond: each kind of transaction counts if it is complete, whether or not a torn event follows it.
func TestFirstBeyond(t *testing.T) {
	for _, flavour := range []mysqltest.Flavour{mysqltest.MariaDB1011, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			inst, s := startMaria(t, flavour)
			now := func() (binlog.Position, gtid.Set) {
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
			check := func(what string, from binlog.Position, known gtid.Set, want gtid.GTID) {
				t.Helper()
				on(t, s, func(c Conn) error {
					got, err := c.FirstBeyond(t.Context(), from, known)
					if got != want {
						t.Errorf("%s: got %v, want %v", what, got, want)
					}
					return err
				})
			}
			must(t, inst, "CREATE DATABASE d; CREATE TABLE d.t (a INT)")
			check("a missing file", binlog.Position{File: "other.000001", Pos: 4}, gtid.Set{}, gtid.GTID{})
			for _, sql := range []string{
				"INSERT INTO d.t VALUES (1)", "CREATE TABLE d.m (a INT) ENGINE=MyISAM", "INSERT INTO d.m VALUES (1)",
				"XA START 'x'; INSERT INTO d.t VALUES (2); XA END 'x'; XA PREPARE 'x'",
			} {
				from, before := now()
				must(t, inst, "FLUSH BINARY LOGS; "+sql)
				end, after := now()
				must(t, inst, "FLUSH BINARY LOGS")
				want := after.Position().All()[0]
				check("known: "+sql, from, after, gtid.GTID{})
				check("whole: "+sql, from, before, want)
				cut := cutter(t, inst, end.File)
				cut(25)
				check("before a tear: "+sql, from, before, want)
				cut(-1)
				check("torn: "+sql, from, before, gtid.GTID{})
			}
		})
	}
}

// cutter returns a function that truncates a binlog file at an offset from the end of its last transaction.
func cutter(t *testing.T, inst *mysqltest.Instance, file string) func(offset int64) {
	t.Helper()
	events, err := inst.Query(t.Context(), "SHOW BINLOG EVENTS IN '"+file+"'")
	if err != nil {
		t.Fatal(err)
	}
	events = slices.DeleteFunc(events, func(e []string) bool { return e[2] == "Binlog_checkpoint" || e[2] == "Rotate" })
	end, err := strconv.ParseInt(events[len(events)-1][4], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return func(offset int64) {
		if err := os.Truncate(filepath.Join(inst.DataDir, file), end+offset); err != nil {
			t.Fatal(err)
		}
	}
}
