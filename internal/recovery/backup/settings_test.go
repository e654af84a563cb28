package backup

import (
	"errors"
	"maps"
	"math"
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
		h, err := readHanded(dir)
		wantError(t, err, "")
		if text := h.takeSettings(nil, roster.ServerSettings{}).text(); !strings.Contains(text, tc[1]) {
			t.Errorf("%s: got %q", name, text)
		}
	}
}

// TestCloneSettings: --variable overrides the clone, and the plan judges the future server by both.
func TestCloneSettings(t *testing.T) {
	const ofMySQL = "d/fts_000000000000042b_00000000000000a1_index_1.ibd"
	const persisted = `{"lower_case_table_names": {"Value": "1"}, "time_zone": {"Value": "+01:00"}}`
	for _, tc := range []struct {
		file, variable string
		doubts         int
	}{
		{ofMySQL, "ft_min_word_len", 1},
		{"d/FTS_0000000000000012_0000000000000018_INDEX_1.ibd", "ft_min_word_len", 1},
		{"d/fts_000000000000042b_config.ibd", "ft_min_word_len", 0}, // it stays after DROP INDEX
		{ofMySQL, "innodb_ft_min_token_size", 0},
		{ofMySQL, "ngram_token_size", 0},
	} {
		dir, mysqld := t.TempDir(), filepath.Join(t.TempDir(), "mysqld")
		writeFiles(t, dir, "undo_001", "undo_002", tc.file)
		wantError(t, errors.Join(os.Chmod(filepath.Dir(dir), 0o755),
			os.WriteFile(mysqld, []byte(standIn), 0o755),
			os.WriteFile(dir+"/mysql.ibd", []byte("12345678\x00\x01\x3a\x12"), 0o600),
			os.WriteFile(dir+"/mysqld-auto.cnf", []byte(persisted), 0o600)), "")
		given := map[string]string{tc.variable: "3", "time_zone": "+02:00"}
		c := &choice{from: &Archive{}, clone: &inPlace{}}
		c.Request = Request{Clone: &Clone{Dir: dir, Options: given}, Mysqld: mysqld, RunAs: confinedUser(t)}
		wantError(t, c.judgeClone(t.Context(), &Into{Dir: dir}), "")
		c.clone.close()
		c.clone.files.takeSettings(given, roster.ServerSettings{})
		var p Plan
		p.manifest.Options, given["lower_case_table_names"] = c.clone.files.options, "1"
		wantError(t, c.accept(&p), "")
		if !maps.Equal(p.manifest.Options, given) || len(p.Doubts.Texts()) != tc.doubts ||
			!strings.Contains(strings.Join(p.Warnings, "\n"), "configuration needs lower_case_table_names = 1") {
			t.Errorf("%+v: got %v and %q", tc, p.manifest.Options, p.Warnings)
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
		_, err := readHanded(filepath.Join(top, dir))
		wantError(t, err, want)
	}
}

func TestFullVolume(t *testing.T) {
	dir := t.TempDir()
	if full, roomy := fullVolume(dir, math.MaxUint64), fullVolume(dir, 0); !strings.Contains(full, "MiB free") ||
		roomy != "" {
		t.Errorf("got %q and %q", full, roomy)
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
		h := handed{snapshot: true, innoDB: tc.innoDB, options: tc.own}
		doubt := h.takeSettings(tc.given, tc.record).doubt(time.Unix(100, 0))
		if !strings.Contains(doubt, tc.doubt) || (doubt == "") != (tc.doubt == "") || h.options[names] != tc.names {
			t.Errorf("%s: got %v, and the doubt %q", name, h.options, doubt)
		}
	}
}
