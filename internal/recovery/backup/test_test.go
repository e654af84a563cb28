package backup

import (
	"fmt"
	"strings"
	"testing"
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
