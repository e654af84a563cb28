package backup

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/stream"
)

func TestJudgeDonor(t *testing.T) {
	const clone = "clone_valid_donor_list"
	for want, change := range map[string]func(*instance.State){
		"":                     func(*instance.State) {},
		"Amazon RDS":           func(s *instance.State) { s.Variables["basedir"] = "/rdsdbbin/mysql/" },
		"GRANT BACKUP_ADMIN":   func(s *instance.State) { s.Grants = nil },
		"replication filter":   func(s *instance.State) { s.Channel = instance.Channel{"Replicate_Do_DB": "d"} },
		"its gtid_mode is OFF": func(s *instance.State) { s.Variables["gtid_mode"] = "OFF" },
		"it has no GTIDs":      func(s *instance.State) { s.Executed = gtid.Set{} },
		"a rewind":             func(s *instance.State) { s.ReadOnly, s.Executed = true, gtid.Set{} },
		"other directories":    func(s *instance.State) { s.Variables["innodb_data_file_path"] = "/a/ibdata1:12M" },
		"the CLONE plugin":     func(s *instance.State) { delete(s.Variables, clone) },
		"GRANT REFERENCES":     func(s *instance.State) { s.Hide(instance.Tables, "REFERENCES ON *.*") },
		"InnoDB tables: d.t":   func(s *instance.State) { s.Uncloned = []string{"d.t"} },
		"Install MySQL 8.0.32": func(s *instance.State) { s.Version = "8.0.32" },
	} {
		st := instance.Of(map[string]string{"version": "8.0.33", "gtid_mode": "ON", clone: ""}, false)
		st.Known |= instance.GTIDs | instance.Channels | instance.Privileges | instance.Tables
		st.Grants = instance.ParseGrants([]string{"GRANT " + st.BackupGrants() + " ON *.* TO b"})
		st.Executed, _ = gtid.ParseSet("3e11fa47-71ca-11e1-9e33-c80aa9429562:1")
		st.Account = "b"
		change(&st)
		err := judgeDonor(st, scratch.Program{Version: "8.0.33"}, health.Backup{})
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestReadHanded(t *testing.T) {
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
		h, err := readHanded(dir)
		got := h.version + " [" + strings.Join(h.files, " ") + "] " + h.position.Line()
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

// TestServersDirectory: a stopped server has no locks, so only its option files show that it is no copy.
func TestServersDirectory(t *testing.T) {
	live, c := t.TempDir(), &creation{}
	c.server.Program.Path = filepath.Join(t.TempDir(), "mysqld")
	wantError(t, os.WriteFile(c.server.Program.Path, []byte(standIn), 0o755), "")
	wantError(t, os.WriteFile(c.server.Program.Path+".options", []byte("--datadir="+live+"/\n"), 0o600), "")
	for dir, want := range map[string]string{live: "this machine's server", t.TempDir(): "is no data directory"} {
		c.FromDir = dir
		wantError(t, c.takeDirectory(t.Context()), want)
	}
}

func setOf(t *testing.T, text string) gtid.Set {
	set, err := gtid.ParseAnySet(text)
	wantError(t, err, "")
	return set
}

// TestJudgeGTIDs: the command waits only for transactions that the archive can still get.
func TestJudgeGTIDs(t *testing.T) {
	now := stream.Status{Executed: setOf(t, "0-3-9,0-1-73")}
	now.Source.ServerID = 1
	for _, tc := range []struct {
		has      string
		complete time.Duration
		want     string
	}{
		{"0-3-9,0-1-73", time.Hour, ""},
		{"0-3-9,0-1-74", 0, ""},
		{"0-3-9,0-1-74", time.Minute, "errant transactions: 0-1-74. "},
		{"0-3-9,0-1-73,0-2-74", 0, "errant transactions: 0-2-74. "},
	} {
		d := donor{seen: time.Now(), state: instance.Of(map[string]string{"version": "11.8.9-MariaDB"}, true)}
		d.state.ServerID, d.state.Executed = 2, setOf(t, tc.has)
		d.state.Channel = instance.Channel{"Source_User": "kingbus-r1"}
		wantError(t, d.judgeGTIDs(now, d.seen.Add(tc.complete)), tc.want)
	}
}

func TestMariaTLS(t *testing.T) {
	c, d := creation{work: &scratch.Dir{Path: t.TempDir()}}, &donor{tls: true}
	writeFiles(t, c.work.Path, "given")
	d.CA = filepath.Join(c.work.Path, "given")
	got, err := c.mariaTLS(d)
	if err != nil || strings.Join(got, " ") != "--ssl --ssl-ca="+c.work.Path+"/ca.pem --ssl-verify-server-cert" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestWithImports(t *testing.T) {
	const own, dump = "3e11fa47-71ca-11e1-9e33-c80aa9429562:1", "11111111-1111-1111-1111-111111111111:1-3"
	all := make([]backups.Backup, 4)
	for i, has := range []string{own, own, own + "," + dump, own + "," + dump} {
		all[i].GTIDs = setOf(t, has)
	}
	for i, want := range []int{0, 1, 0, 1} {
		if got := withImports(all[:i], all[i], stream.Imports{{GTIDs: setOf(t, dump)}}); len(got) != want {
			t.Errorf("backup %d: got %d earlier ones, want %d", i, len(got), want)
		}
	}
}

// TestRocksDBGrant: the refusal names the privilege for a checkpoint, before mariadb-backup fails without it.
func TestRocksDBGrant(t *testing.T) {
	st := instance.Of(map[string]string{"version": "11.8.9-MariaDB"}, true)
	st.Known |= instance.Privileges
	st.Grants = instance.ParseGrants([]string{"GRANT " + st.BackupGrants() + " ON *.* TO b"})
	st.Variables["rocksdb_create_checkpoint"] = ""
	wantError(t, judgeDonor(st, scratch.Program{Version: st.Version}, health.Backup{}), "GRANT SUPER ON *.*")
}
