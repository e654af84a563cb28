package datacopy

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadFiles(t *testing.T) {
	binlog := func(flags string) string {
		zeros := strings.Repeat("\x00", 50)
		return "\xfebin" + zeros[:17] + flags + "\x00\x04\x0011.8.9-MariaDB" + zeros
	}
	for want, more := range map[string]map[string]string{
		"11.8.2-MariaDB [] 0-1-7":   {"r.index": "./r.000001", "r.000001": binlog("\x40")},
		"11.8.9-MariaDB [b.000002]": {"b.index": "/db/b.000001\n/db/b.000002\n", "b.000002": binlog("\x01")},
		"8.4.2 []":                  {"mysql.ibd": "12345678\x00\x01\x3a\x12", "undo_001": "", "undo_002": ""},
		"the last file of b.index":  {"b.index": "./b.000001"},
		"is not prepared":           {"mariadb_backup_checkpoints": "backup_type = full-backuped"},
		"only some tables":          {"xtrabackup_info": "partial = Y"},
		"never started":             {"ddl_recovery.log": ""},
		"no GTIDs":                  {"mariadb_backup_binlog_info": "b.000001\t4\t\n"},
	} {
		dir, files := t.TempDir(), map[string]string{
			"mysql/global_priv.frm": "", "mariadb_backup_info": "server_version = 11.8.2-MariaDB",
			"mariadb_backup_binlog_info": "b.000001\t4\t0-1-7\n",
		}
		maps.Copy(files, more)
		if err := os.Mkdir(filepath.Join(dir, "mysql"), 0o700); err != nil {
			t.Fatal(err)
		}
		for name, text := range files {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		f, err := ReadFiles(dir)
		got := f.Version + " [" + strings.Join(f.binlogFiles, " ") + "] " + f.position.Line()
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestInnoDBLogs(t *testing.T) {
	const undo = "undo_001 undo_002"
	for files, want := range map[string]string{
		"undo_001":                           "lacks the undo",
		undo:                                 "lacks its redo",
		undo + " #innodb_redo/#ib_redo8_tmp": "lacks its redo",
		undo + " #innodb_redo/#ib_redo7":     "",
		undo + " ib_logfile0":                "",
	} {
		dir := t.TempDir()
		writeFiles(t, dir, strings.Fields(files)...)
		wantError(t, checkInnoDBLogs(dir, true), want)
		if want == "lacks its redo" { // a shutdown or xtrabackup has applied it
			wantError(t, checkInnoDBLogs(dir, false), "")
		}
	}
}

// TestLogChecksums: a redo log that was written without checksums is also recovered without them.
func TestLogChecksums(t *testing.T) {
	for checksum, want := range map[string]string{"\xde\xad\xbe\xef": "OFF", "\x12\x34\x56\x78": ""} {
		for _, redo := range []string{"#innodb_redo/#ib_redo7", "ib_logfile0"} {
			dir := t.TempDir()
			writeFiles(t, dir, "undo_001", "undo_002", redo)
			firstBlock := strings.Repeat("\x00", 2048+508) + checksum
			for name, text := range map[string]string{"mysql.ibd": "12345678\x00\x01\x3a\x12", redo: firstBlock} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if f, err := ReadFiles(dir); err != nil || f.Options[logChecksums] != want {
				t.Errorf("%s with %x: got %v, %v, want %q", redo, checksum, f.Options, err, want)
			}
		}
	}
}
