package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/test/kit/bubble"
)

// TestNotCompared: a result names each table that it leaves out.
func TestNotCompared(t *testing.T) {
	var got Tested
	got.Ignored = "tmp.*,`d`.`a.b`"
	ignore, err := ParseIgnored(got.Ignored)
	wantError(t, err, "")
	got.ignore = ignore
	got.judge(map[string]string{
		"`d`.`a.b`": notRead, "`d`.`old`": byColumns + "1", "`d`.`new`": byColumns + "1", "`d`.`t`": "1",
	}, map[string]string{
		"`d`.`a.b`": "2", "`d`.`old`": "2", "`d`.`new`": byColumns + "2", "`d`.`t`": "1", "`tmp`.`t`": "1",
	})
	if text := fmt.Sprintf("%v %.11v", got.Differences, got.NotCompared); text != "[{`d`.`new` different rows}] "+
		"[{`d`.`a.b` --ignore-ta} {`d`.`old` it has a mu} {`tmp`.`t` --ignore-ta}]" {
		t.Error(text)
	}
	if text := got.Outcome(); !strings.Contains(text, `1 of 2 tables equal, 3 left out (--ignore-table "tmp.*,`) {
		t.Error(text)
	}
}

// TestStalledReplay: a replay that stands still says so, also if its server does not reply.
func TestStalledReplay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var shown []string
		report, stop := watchReplay(func(step, _ string, _, _ uint64) {
			step, _, _ = strings.Cut(strings.TrimPrefix(step, "the replay has finished no transaction "), ".")
			shown = append(shown, step)
		})
		report(1, 9)
		time.Sleep(30 * time.Second)
		report(1, 9)
		time.Sleep(2 * time.Minute)
		report(2, 9)
		stop()
		time.Sleep(time.Hour)
		const want = "replaying|for 1m0s, with 8 left|for 2m0s, with 8 left|replaying"
		if got := strings.Join(shown, "|"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
