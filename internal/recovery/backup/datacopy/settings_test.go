package datacopy

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/roster"
)

func TestPersistedSettings(t *testing.T) {
	const size = `"innodb_ft_min_token_size": {"Value": "2", "Metadata": {"User": "root"}}`
	const others = `"max_connections": {"Value": "9"}, "collation_server": {"Value": "latin1_bin"}`
	const uses, defaults = "uses innodb_ft_min_token_size=2, and otherwise", "uses the default settings"
	for name, tc := range map[string][2]string{
		"version 1": {`{"mysql_server": {` + others + `, "mysql_server_static_options": {` + size + `}}}`, uses},
		"version 2": {`{"mysql_dynamic_variables": {` + others + `}, "mysql_static_variables": {` + size + `}}`, uses},
		"cut":       {`{` + size, defaults},
		"too long":  {`{` + size + strings.Repeat(" ", 1<<20) + `}`, defaults},
	} {
		dir := copyWithBinlog(t, "\x00", "8.4.2")
		writeFiles(t, dir, "undo_001", "undo_002")
		wantError(t, errors.Join(os.WriteFile(dir+"/mysql.ibd", make([]byte, 12), 0o600),
			os.WriteFile(dir+"/mysqld-auto.cnf", []byte(tc[0]), 0o600)), "")
		f, err := ReadFiles(dir)
		wantError(t, err, "")
		if text := f.takeSettings(nil, roster.ServerSettings{}).Text(); !strings.Contains(text, tc[1]) {
			t.Errorf("%s: got %q", name, text)
		}
	}
}

func TestWrongDirectory(t *testing.T) {
	top := t.TempDir()
	writeFiles(t, top, "volume/mysql/mysql.ibd", "used/kingbus-clone/data/mysql.ibd")
	for dir, want := range map[string]string{
		"volume": "name the data directory in it", "used": "make a new clone",
		"used/kingbus-clone/data": "make a new clone",
	} {
		_, err := ReadFiles(filepath.Join(top, dir))
		wantError(t, err, want)
	}
}

// TestRecordedSettings: the first transaction that the snapshot lacks is from the second 100.
func TestRecordedSettings(t *testing.T) {
	type values = map[string]string
	const binlog, redo, names = "sync_binlog", "innodb_flush_log_at_trx_commit", "lower_case_table_names"
	record := func(sync string, since int64, changed string, at int64) roster.ServerSettings {
		return roster.ServerSettings{
			Values: values{binlog: sync, redo: "1", names: "1"}, Since: time.Unix(since, 0),
			Changed: map[string]time.Time{changed: time.Unix(at, 0)},
		}
	}
	both, none := values{binlog: "1", redo: "1"}, roster.ServerSettings{}
	for name, tc := range map[string]struct {
		innoDB       bool
		own, given   values
		record       roster.ServerSettings
		doubt, names string
	}{
		"a managed server":       {false, nil, nil, record("1", 1, binlog, 99), "", "1"},
		"--variable wins":        {false, nil, values{names: "0", binlog: "1"}, record("0", 1, "", 0), "", "0"},
		"relaxed":                {false, both, nil, record("0", 1, "", 0), "sync_binlog = 0", "1"},
		"relaxed, only InnoDB":   {true, nil, nil, record("0", 101, binlog, 102), "", "1"},
		"changed later":          {false, both, nil, record("1", 1, binlog, 101), "which sync_binlog it had", "1"},
		"seen later":             {false, nil, nil, record("1", 101, "", 0), "which sync_binlog and", "1"},
		"seen later, persisted":  {false, both, nil, record("1", 101, "", 0), "", "1"},
		"other words":            {true, nil, nil, record("1", 1, "ngram_token_size", 101), "ngram_token_size", "1"},
		"a harmless change":      {false, nil, nil, record("1", 1, "sort_buffer_size", 101), "", "1"},
		"unmanaged":              {true, both, nil, none, "no record", ""},
		"unmanaged, given":       {true, nil, values{names: "1"}, none, "", "1"},
		"unmanaged, other table": {false, nil, values{names: "1"}, none, "which sync_binlog and", "1"},
		"unmanaged, both syncs":  {false, nil, both, none, "", ""},
	} {
		f := Files{snapshot: true, innoDB: tc.innoDB, Options: tc.own}
		doubt := f.takeSettings(tc.given, tc.record).Doubt(time.Unix(100, 0))
		if !strings.Contains(doubt, tc.doubt) || (doubt == "") != (tc.doubt == "") || f.Options[names] != tc.names {
			t.Errorf("%s: got %v, and the doubt %q", name, f.Options, doubt)
		}
	}
}
