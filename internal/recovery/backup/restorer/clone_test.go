package restorer

import (
	"context"
	"errors"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/datacopy"
	"kingbus/internal/storage/archive"
)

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
		j := &restoreJob{from: &archived.Archive{}, clone: &inPlace{}}
		j.Request = Request{Clone: &Clone{Dir: dir, Options: given}, Mysqld: mysqld, RunAs: confinedUser(t)}
		wantError(t, j.judgeClone(t.Context(), &Into{Dir: dir}), "")
		j.clone.close()
		empty := &archived.Archive{State: func(context.Context) (archive.State, error) { return archive.State{}, nil }}
		j.clone.copy.Config = datacopy.Config{
			FromDir: dir, Options: given, Open: empty.Lend, Progress: func(string, string, uint64, uint64) {},
		}
		wantError(t, j.clone.copy.JudgeFiles(t.Context(), &j.clone.files), "")
		var p Plan
		p.manifest.Options, given["lower_case_table_names"] = j.clone.files.Options, "1"
		wantError(t, j.accept(&p), "")
		if !maps.Equal(p.manifest.Options, given) || len(p.Doubts.Texts()) != tc.doubts ||
			!strings.Contains(strings.Join(p.Warnings, "\n"), "configuration needs lower_case_table_names = 1") {
			t.Errorf("%+v: got %v and %q", tc, p.manifest.Options, p.Warnings)
		}
	}
}

func TestFullVolume(t *testing.T) {
	dir := t.TempDir()
	if full, roomy := fullVolume(dir, math.MaxUint64), fullVolume(dir, 0); !strings.Contains(full, "MiB free") ||
		roomy != "" {
		t.Errorf("got %q and %q", full, roomy)
	}
}
