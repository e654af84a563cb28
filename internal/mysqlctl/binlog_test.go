package mysqlctl

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
)

// TestMariaFailedRotation: a server that cannot begin its next binlog file runs on without a binlog. No
// attempt may make it writable.
func TestMariaFailedRotation(t *testing.T) {
	inst, s := startMaria(t, mysqltest.MariaDB1011, mariaArgs...)
	must(t, inst, "SET GLOBAL rpl_semi_sync_master_enabled = OFF; SET binlog_format = ROW; CREATE DATABASE d; "+
		"CREATE TABLE d.t (b LONGBLOB) ENGINE = MyISAM;"+
		strings.Repeat("INSERT INTO d.t VALUES (REPEAT('x', 1e6));", 17))
	if err := os.Mkdir(filepath.Join(inst.DataDir, "binlog.~rec~"), 0o700); err != nil { // a rotation needs that file
		t.Fatal(err)
	}
	for _, want := range []string{"FLUSH", "has stopped writing its binlog"} {
		on(t, s, func(c Conn) error {
			if err := c.Promote(t.Context(), true, always); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
			return nil
		})
	}
	if got := value(t, inst, "SELECT @@GLOBAL.read_only"); got != "1" {
		t.Errorf("read_only is %s", got)
	}
}

// TestIgnoredBinlogError: MySQL also runs on without a binlog if binlog_error_action says so.
func TestIgnoredBinlogError(t *testing.T) {
	inst, s := startManaged(t, mysqltest.Options{Persist: true})
	must(t, inst, "SET GLOBAL binlog_error_action = IGNORE_ERROR; FLUSH LOCAL BINARY LOGS")
	on(t, s, func(c Conn) error { return c.checkBinlog(t.Context()) })
	if err := os.Mkdir(filepath.Join(inst.DataDir, "binlog.~rec~"), 0o700); err != nil {
		t.Fatal(err)
	}
	if inst.Exec(t.Context(), "FLUSH LOCAL BINARY LOGS") == nil {
		t.Fatal("the rotation has not failed")
	}
	err := On(t.Context(), s, func(c Conn) error { return c.Promote(t.Context(), false, always) })
	if !errors.Is(err, errBinlogStopped) {
		t.Errorf("got %v", err)
	}
}
