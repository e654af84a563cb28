package backups

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestUnproven has tests by the days of their two backups. The result has the unproven and the restorable days.
func TestUnproven(t *testing.T) {
	for tests, want := range map[string]string{
		"2 8 passed":             "| 2-now",
		"6 8 passed":             "2-6 | 2-now",
		"2 4 passed, 6 6 passed": "4-8 | 2-now",
		"2 6 failed, 6 8 passed": "2-6 | 6-now",
		"4 8 failed, 6 8 passed": "2-6 | 2-4 6-now",
		"4 8 failed, 8 8 passed": "2-8 | 2-4 8-now",
		"4 6 failed, 2 8 passed": "| 2-now",
		"2 8 passed, 4 6 failed": "4-6 | 2-4 6-now",
		"1 6 failed, 6 8 passed": "2-6 | 6-now", // the first backup has expired
	} {
		w := newWeek()
		for i, test := range strings.Split(tests, ", ") {
			from, to := int(test[0]-'0'), int(test[2]-'0')
			w.on(to).Tests = append(w.on(to).Tests, Result{
				Backup: idOf(to), Restored: idOf(from), Ended: day(9).Add(time.Duration(i)),
				Failure: strings.TrimPrefix(test[4:], "passed"),
			})
		}
		got := ""
		for _, r := range w.Judge(w.Binlog).Unproven() {
			got += fmt.Sprint(r.From.Day(), "-", r.To.Day(), " ")
		}
		if got += "| " + w.String(); !strings.HasPrefix(got, want+" |") {
			t.Errorf("%s: got %s, want %s", tests, got, want)
		}
	}
}
