package datacopy

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// TestComparison: the last binlog file begins after GTID 1. It has rows (r), rows of MyISAM (m), atomic statements (a)
// and other statements (s).
func TestComparison(t *testing.T) {
	const sid = "3e11fa47-71ca-11e1-9e33-c80aa9429562:"
	innoDB, mixed := Files{innoDB: true}, Files{}
	for _, tc := range []struct {
		name, log, has string
		h              Files
		prepared       int
		want, doubt    string
	}{
		{"lost rows", "rrr", "1-2", innoDB, 0, "1-2", ""},
		{"statements without changes", "asrar", "4", innoDB, 0, "1-4", ""},
		{"rows that were overtaken", "rr", "1:3", innoDB, 1, "1:3", ""},
		{"a complete statement at the end", "rsrs", "1-2", innoDB, 1, "1-3:5", ""},
		{"one after a prepared statement", "ras", "1-2", innoDB, 1, "1-2", ""},
		{"one that may be lost", "rsr", "1-2", innoDB, 0, "1-2", ""},
		{"a persisted setting", "rs", "1-2", Files{innoDB: true, relaxed: "set"}, 0, "1-2", ""},
		{"a short binlog", "ra", "1-2:4", innoDB, 0, "1-4", ""},
		{"MyISAM", "rmr", "1-2", mixed, 1, "1-4", ""},
		{"MyISAM, lost rows", "rmrr", "1-2", mixed, 1, "1-5", binlogAhead},
		{"MyISAM, a short binlog", "r", "1-3", mixed, 0, "1-3", rowsAhead},
		{"MyISAM, a persisted setting", "r", "1-2", Files{relaxed: "set"}, 0, "1-2", ""},
	} {
		v := comparison{has: setOf(t, sid+tc.has)}
		log := stream.Status{Purged: setOf(t, sid+"1"), Executed: setOf(t, sid+"1-"+strconv.Itoa(len(tc.log)+1))}
		for i, kind := range tc.log {
			id, err := gtid.ParseGTID(sid + strconv.Itoa(i+2))
			wantError(t, err, "")
			v.add(loggedTransaction{
				Transaction: scan.Transaction{GTID: id}, rows: kind == 'r' || kind == 'm',
				twoPhase: kind == 'r' || kind == 'a',
			})
		}
		r := recoveryLog{prepared: tc.prepared}
		if !tc.h.innoDB { // a server without a binlog commits nothing
			r.committed = tc.prepared
		}
		got, _, doubt := v.result(log, tc.h, r)
		got.AddSet(v.has)
		if !got.Equal(setOf(t, sid+tc.want)) || doubt != tc.doubt {
			t.Errorf("%s: got %s and the doubt %q, want %s and %q", tc.name, got, doubt, tc.want, tc.doubt)
		}
	}
}

// TestHiddenLoss: InnoDB lacks the GTIDs of the binlog's ordinary (r) and XA transactions (x), and had two prepared
// ones. Only those that the recovery has committed can stand for ordinary transactions.
func TestHiddenLoss(t *testing.T) {
	const (
		found    = "[InnoDB] 2 transactions in prepared state after recovery\n"
		finished = "[Server] Crash recovery finished in InnoDB engine. Successfully "
		mixed    = finished + "committed 1 internal transaction(s). Successfully prepared 1 XA transaction(s). "
	)
	for _, tc := range []struct {
		kinds, log, doubt string
	}{
		{"rr", finished + "committed 2 internal transaction(s). ", ""},
		{"r", finished + "committed 1, rolled back 1 internal transaction(s). ", ""},
		{"rr", finished + "committed 1, rolled back 1 internal transaction(s). ", binlogAhead},
		{"r", finished + "rolled back 2 internal transaction(s). ", binlogAhead},
		{"r", finished + "committed 1, prepared 1 XA transaction(s). ", binlogAhead},
		{"rx", mixed, ""},
		{"rr", mixed, binlogAhead},
		{"rxx", mixed, binlogAhead},
		{"rr", "[Server] XA crash recovery finished.", ""}, // before 8.0.30
	} {
		var v comparison
		for _, kind := range tc.kinds {
			v.add(loggedTransaction{rows: true, twoPhase: true, xa: kind == 'x'})
		}
		inLog := func(pattern *regexp.Regexp) []string { return pattern.FindStringSubmatch(found + tc.log) }
		if _, _, doubt := v.result(stream.Status{}, Files{}, readRecoveryLog(inLog, t.TempDir())); doubt != tc.doubt {
			t.Errorf("%q with %q: got the doubt %q", tc.kinds, tc.log, doubt)
		}
	}
}

func TestReadSnapshot(t *testing.T) {
	const system = "mysql/general_log_213.sdi mysql/slow_log_214.sdi performance_schema/hosts_150.sdi d/t.ibd "
	for _, tc := range []struct {
		files, persisted string
		innoDB           bool
		relaxed          string
	}{
		{"", `{"sync_binlog": {"Value": "1"}, "innodb_flush_log_at_trx_commit": {"Value": "1"}}`, true, ""},
		{"d/old_400.sdi", `{"sync_binlog" : { "Value" : "100" }}`, false, "sync_binlog = 100"},
		{"mysql/own_400.sdi", `{"innodb_flush_log_at_trx_commit":{"Value":"2"}}`, false, "trx_commit = 2"},
		{".rocksdb/CURRENT", "", false, ""},
	} {
		dir, f := t.TempDir(), Files{Version: "8.4.2"}
		writeFiles(t, dir, strings.Fields(system+tc.files)...)
		wantError(t, os.WriteFile(filepath.Join(dir, "mysqld-auto.cnf"), []byte(tc.persisted), 0o600), "")
		wantError(t, f.readSnapshot(dir), "")
		f.addPersisted(dir)
		f.takeSettings(nil, roster.ServerSettings{})
		if f.innoDB != tc.innoDB || !strings.HasSuffix(f.relaxed, tc.relaxed) || tc.relaxed == "" && f.relaxed != "" {
			t.Errorf("%+v: got %+v", tc, f)
		}
	}
}

// TestIsSnapshot: a server removes ibtmp1 also when its start fails, and it keeps the files of a backup tool.
func TestIsSnapshot(t *testing.T) {
	const open, closed = "\x01", "\x00"
	const prepared = "backup_type = full-prepared\ntool_name = xtrabackup\nbinlog_pos = filename "
	for name, tc := range map[string]struct {
		flag, files, tool string
		want              bool
	}{
		"a running server":       {open, "ibtmp1 auto.cnf", "", true},
		"a stopped server":       {closed, "auto.cnf", "", false},
		"after a failed start":   {open, "", "", true},
		"xtrabackup":             {open, "ibtmp1", prepared + "'b.000002'", false},
		"after --copy-back":      {open, "", "tool_name = xtrabackup", false},
		"after a killed start":   {open, "ibtmp1 auto.cnf", prepared + "'b.000002'", false},
		"a MySQL on such a copy": {open, "ibtmp1 auto.cnf", prepared + "'b.000001'", true},
		"a MariaDB on one":       {open, "ibtmp1 ddl_recovery.log", prepared + "'b.000002'", true},
	} {
		dir := copyWithBinlog(t, tc.flag, "8.4.2")
		writeFiles(t, dir, strings.Fields(tc.files)...)
		wantError(t, os.WriteFile(filepath.Join(dir, "xtrabackup_info"), []byte(tc.tool), 0o600), "")
		f, err := ReadFiles(dir)
		wantError(t, err, "")
		if f.snapshot != tc.want {
			t.Errorf("%s: got %t", name, f.snapshot)
		}
	}
}

// copyWithBinlog returns a directory whose only binlog file is b.000002.
func copyWithBinlog(t *testing.T, flag, version string) string {
	dir, zeros := t.TempDir(), strings.Repeat("\x00", 50)
	writeFiles(t, dir, "mysql/global_priv.frm")
	head := "\xfebin" + zeros[:17] + flag + "\x00\x04\x00" + version + zeros
	wantError(t, os.WriteFile(filepath.Join(dir, "b.000002"), []byte(head), 0o600), "")
	wantError(t, os.WriteFile(filepath.Join(dir, "b.index"), []byte("./b.000002\n"), 0o600), "")
	return dir
}

// TestSecondRecovery: a MariaDB begins another binlog file when it starts, and its recovery leaves no evidence.
func TestSecondRecovery(t *testing.T) {
	dir := copyWithBinlog(t, "\x01", "11.8.9-MariaDB")
	writeFiles(t, dir, "ibtmp1")
	c := &Copy{Config: Config{Progress: func(string, string, uint64, uint64) {}}}
	c.Server.Owner = scratch.Owner{UID: os.Getuid(), GID: os.Getgid()}
	for range 2 {
		f, err := ReadFiles(dir)
		wantError(t, err, "")
		if f.Doubt != "" {
			t.Fatalf("got the doubt %q before any recovery", f.Doubt)
		}
		f.Options["innodb_data_file_path"] = "/outside" // no server starts
		wantError(t, c.Recover(t.Context(), dir, f, ""), "start the scratch server")
	}
	wantError(t, os.Rename(filepath.Join(dir, "b.000002"), filepath.Join(dir, "b.000003")), "")
	wantError(t, os.WriteFile(filepath.Join(dir, "b.index"), []byte("./b.000003\n"), 0o600), "")
	f, err := ReadFiles(dir)
	wantError(t, err, "")
	if !strings.Contains(f.Doubt, "an earlier command") {
		t.Errorf("got the doubt %q", f.Doubt)
	}
}

func TestUsedClone(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, "mysql.ibd", CloneDir+"/data/mysql.ibd") // as after a kill between two moves
	for _, dir := range []string{dir, filepath.Join(dir, CloneDir, "data")} {
		_, err := ReadFiles(dir)
		wantError(t, err, "make a new clone")
	}
}

// TestOpenTables: the doubt names the open tables of users, and those whose header the snapshot lacks.
func TestOpenTables(t *testing.T) {
	dir, zeros := t.TempDir(), strings.Repeat("\x00", 100)
	open := zeros[:25] + "\x01"
	for name, head := range map[string]string{
		"d/a.MYI": open, "d/b.MAI": open, "d/c#P#p0.MYI": zeros, "d/c#P#p1.MYI": open, "d/empty.MYI": "",
		"d/e.CSM": zeros[:34] + "\x01", "d/closed.MYI": zeros, "d/closed.MYD": open, "d/#sql-1.MYI": open,
		"mysql/db.MAI": open, "sys/sys_config.MAI": open,
	} {
		writeFiles(t, dir, name)
		wantError(t, os.WriteFile(filepath.Join(dir, name), []byte(head), 0o600), "")
	}
	f := Files{snapshot: true}
	wantError(t, f.findTables(dir), "")
	wantError(t, f.findDoubt(t.Context(), dir, nil), "")
	if !strings.Contains(f.Doubt, "snapshot: d.a, d.b, d.c, d.e, d.empty. ") {
		t.Errorf("got the doubt %q", f.Doubt)
	}
	for file, want := range map[string]bool{"a@002db/T@0r": true, "a@002db/t": false, "ab/t@0r": false} {
		if isFileOf(file, lexer.TableName{Schema: "a-b", Table: "tö"}) != want {
			t.Errorf("%s: want %t", file, want)
		}
	}
}

// TestOldBinlog: a MariaDB has moved its binlog, and has left the old files in its data directory.
func TestOldBinlog(t *testing.T) {
	dir := copyWithBinlog(t, "\x00", "11.8.9-MariaDB")
	f, err := ReadFiles(dir)
	wantError(t, err, "")
	for file, want := range map[string]string{"./b.000002": "", "./b.000009": "", "/logs/b.000002": "old ones"} {
		wantError(t, f.checkOwnBinlog([]string{"", file, "4"}), want)
	}
	writeFiles(t, dir, "ibtmp1")
	_, err = ReadFiles(dir)
	wantError(t, err, "old ones")
}

func TestRedoWithoutChecksums(t *testing.T) {
	for end, want := range map[string]string{"\xde\xad\xbe\xef": "OFF", "1234": ""} {
		dir := copyWithBinlog(t, "\x01", "8.4.2")
		writeFiles(t, dir, "undo_001", "undo_002", "#innodb_redo/#ib_redo6", "#innodb_redo/#ib_redo7")
		for _, name := range []string{"mysql.ibd", "#innodb_redo/#ib_redo7"} {
			wantError(t, os.WriteFile(filepath.Join(dir, name), append(make([]byte, 2556), end...), 0o600), "")
		}
		f, err := ReadFiles(dir)
		wantError(t, err, "")
		if got := f.Options[logChecksums]; got != want {
			t.Errorf("after %q: got %q", end, got)
		}
	}
}
