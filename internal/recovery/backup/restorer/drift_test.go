package restorer

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
)

// TestStartAfterDrift: the test of backup 1 has found that r differs from backup 0. Each letter is the server of a
// backup: s is the source, and f is foreign. Upper case means that it has passed a test from the previous one. The
// drift ends just before backup 3.
func TestStartAfterDrift(t *testing.T) {
	roles := map[string]backups.Role{"s": backups.RoleSource, "f": backups.RoleForeign}
	for _, tc := range []struct {
		servers string
		end     backups.DriftEnd
		want    string
	}{
		{"rrr", "", "0"},
		{"rrRr", "", "0"},
		{"rrsr", "", "2"},
		{"rrs", "", "0"},
		{"rrq", "", "0"},
		{"rrRr", backups.DriftRebuilt, "0"},
		{"rrsr", backups.DriftRebuilt, "2"},
		{"rrrrRr", backups.DriftRebuilt, "4"},
		{"rrRr", backups.DriftAccepted, "2"},
		{"rrsr", backups.DriftAccepted, "1"},
		{"rrrRr", backups.DriftAccepted, "3"},
		{"rrfFs", "", "0"},
	} {
		var all []backups.Backup
		for i, letter := range strings.Split(tc.servers, "") {
			name := strings.ToLower(letter)
			b := backups.Backup{Manifest: backups.Manifest{ID: fmt.Sprint(i), Began: time.Unix(int64(10*i), 0)}}
			b.Server = backups.Server{Name: name, UUID: name}
			b.Server.Role = roles[name]
			r := backups.Result{Backup: b.ID, Restored: fmt.Sprint(i - 1), Ended: b.Began.Add(time.Second)}
			if i == 1 {
				r.Tables, r.Failure = 1, "tables differ"
			}
			if i == 1 || letter != name {
				b.Tests = []backups.Result{r}
			}
			all = append(all, b)
		}
		var a archived.Archive
		var got Tested
		_, drifts := a.Mark(archive.State{}, all)
		drifts, _ = drifts.End(func(backups.Drift) bool { return tc.end != "" }, tc.end, time.Unix(29, 0))
		all, got.known.Drifts = backups.Binlog{Drifts: drifts}.Mark(all)
		order, err := starts(&a, all, len(all)-1, "", &got)
		if err != nil || len(order) == 0 || order[len(order)-1].ID != tc.want {
			t.Errorf("%+v: got %v and %v", tc, order, err)
		}
	}
}

// TestStagingIsTestedLast: f is the backup of a foreign server. The others are untested (r), passed (P) or failed (F).
func TestStagingIsTestedLast(t *testing.T) {
	results := map[rune][]backups.Result{'P': {{}}, 'F': {{Failure: "tables differ"}}}
	for servers, want := range map[string]int{"": -1, "rr": 1, "PP": 1, "Pfrf": 2, "Fff": 0, "rPf": 2, "ff": 1} {
		var all []backups.Backup
		for _, letter := range servers {
			b := backups.Backup{Tests: results[letter]}
			if letter == 'f' {
				b.Server.Role = backups.RoleForeign
			}
			all = append(all, b)
		}
		if got := toTest(all); got != want {
			t.Errorf("%s: got %d, want %d", servers, got, want)
		}
	}
}
