package source

import (
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// inOrder parses GTIDs of MariaDB, and keeps their order.
func inOrder(text string) (list []gtid.GTID) {
	for g := range strings.FieldsSeq(text) {
		list = append(list, mariaState(g).BinlogState()...)
	}
	return list
}

func TestWithoutStale(t *testing.T) {
	for name, tc := range map[string]struct{ logged, list, want string }{
		"right":          {"0-1-8 1-1-3", "0-1-8 1-1-3", "0-1-8 1-1-3"},
		"stale":          {"0-1-8 1-1-3", "0-1-3 1-1-3", "0-1-8 1-1-3"},
		"another server": {"0-2-5 0-1-8", "0-1-8 0-2-3", "0-2-5 0-1-8"},
		"deleted domain": {"0-1-8 1-1-3", "0-1-8", "0-1-8"},
		"reused domain":  {"0-1-8 0-1-2", "0-1-2", "0-1-2"},
	} {
		got := withoutStale(inOrder(tc.list), gtid.FromBinlogState(inOrder(tc.logged)))
		if !slices.Equal(got, inOrder(tc.want)) {
			t.Errorf("%s: got %v, want %s", name, got, tc.want)
		}
	}
}

// TestStaleAfterTear: a stale list lets kingbus pass a tear, and a list with a further transaction does not.
func TestStaleAfterTear(t *testing.T) {
	for name, tc := range map[string]struct {
		stored, atTear, list string
		truncated, want      bool
	}{
		"right":                  {"0-1-8", "0-1-8", "0-1-8", false, true},
		"further":                {"0-1-8", "0-1-8", "0-1-9", true, false},
		"stale":                  {"0-1-8", "0-1-8", "0-1-3", true, true},
		"stale, other error":     {"0-1-8", "0-1-8", "0-1-3", false, false},
		"stale before":           {"0-1-8", "0-1-3", "0-1-3", false, true},
		"lost":                   {"0-1-8", "", "0-1-3", true, false},
		"further, reused domain": {"0-1-8 0-1-3", "0-1-3", "0-1-5", true, false},
		"a domain less":          {"0-1-8 1-1-9", "0-1-8 1-1-9", "0-1-8", true, false},
		"further, deleted":       {"0-1-8 1-1-9", "0-1-8", "0-1-8 1-1-2", true, false},
	} {
		torn, next := tear{binlog.Position{File: "b.1", Pos: 900}, tc.truncated}, binlog.Position{File: "b.2", Pos: 4}
		var f facts
		f.before = func(at binlog.Position) (gtid.Position, bool, error) {
			text := tc.atTear
			if at == next {
				text = tc.list
			}
			return gtid.FromBinlogState(inOrder(text)).Position(), text != "", nil
		}
		got, err := torn.emptyUpTo(next, &f, standing{executed: gtid.FromBinlogState(inOrder(tc.stored))})
		if got != tc.want || err != nil {
			t.Errorf("%s: got %v, %v; want %v", name, got, err, tc.want)
		}
	}
}
