package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/scratch"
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

// TestServersDirectory: a stopped server has no locks, so only its option files show that it is no copy.
func TestServersDirectory(t *testing.T) {
	live, c := t.TempDir(), &creation{}
	c.copy.Server.Program.Path = filepath.Join(t.TempDir(), "mysqld")
	wantError(t, os.WriteFile(c.copy.Server.Program.Path, []byte(standIn), 0o755), "")
	wantError(t, os.WriteFile(c.copy.Server.Program.Path+".options", []byte("--datadir="+live+"/\n"), 0o600), "")
	for dir, want := range map[string]string{live: "this machine's server", t.TempDir(): "is no data directory"} {
		c.FromDir = dir
		wantError(t, c.takeDirectory(t.Context()), want)
	}
	c.FromDir, c.Confirmed = live, true
	wantError(t, c.takeDirectory(t.Context()), "is no data directory")
	c.Confirmed, c.copy.Server.Program.Path = false, filepath.Join(t.TempDir(), "missing")
	wantError(t, c.takeDirectory(t.Context()), "it is unknown whether")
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

// TestRocksDBGrant: the refusal names the privilege for a checkpoint, before mariadb-backup fails without it.
func TestRocksDBGrant(t *testing.T) {
	st := instance.Of(map[string]string{"version": "11.8.9-MariaDB"}, true)
	st.Known |= instance.Privileges
	st.Grants = instance.ParseGrants([]string{"GRANT " + st.BackupGrants() + " ON *.* TO b"})
	st.Variables["rocksdb_create_checkpoint"] = ""
	wantError(t, judgeDonor(st, scratch.Program{Version: st.Version}, health.Backup{}), "GRANT SUPER ON *.*")
}
