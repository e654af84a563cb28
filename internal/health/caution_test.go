package health

import (
	"strings"
	"testing"

	"kingbus/internal/mysql/instance"
)

// TestCaution: the fix of a finding must not lock everybody out of a source whose commits wait.
func TestCaution(t *testing.T) {
	for _, tc := range []struct {
		sql, next, want string
	}{
		{"GRANT RELOAD ON *.* TO u", "", instance.UnloggedFirst},
		{"", "run ALTER USER u", "run ALTER USER u. " + instance.UnloggedFirst},
		{"SET sql_log_bin = 0; GRANT RELOAD ON *.* TO u", "", ""},
		{"SET PERSIST gtid_mode = ON", "", instance.ReleaseFirst},
		{"SET PERSIST sync_binlog = 1", "", ""},
	} {
		var c Case
		f := Finding{SQL: strings.Split(tc.sql, "; "), Next: tc.next}
		plain := c.withCaution(f).Next
		c.SemiSync = true
		if got := c.withCaution(f).Next; got != tc.want || plain != tc.next {
			t.Errorf("%+v: got %q, and %q without semi-sync", tc, got, plain)
		}
	}
}
