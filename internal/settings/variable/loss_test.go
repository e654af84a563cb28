package variable

import (
	"encoding/json"
	"testing"

	"kingbus/internal/mysql/sql"
	"kingbus/internal/raftlog/meta"
)

// TestAcceptLoss: the command and SET GLOBAL store false and true as older nodes read them.
func TestAcceptLoss(t *testing.T) {
	d := acceptLoss()
	for text, stored := range map[string]string{
		"false": "false", "OFF": "false", "0": "false", "true": "true", "ON": "true", "1": "true",
		"after-crash": `"after-crash"`, "AFTER-CRASH": `"after-crash"`, "crash": "", "2": "",
	} {
		values := map[string]json.RawMessage{}
		err := assign(values, map[string]string{d.Setting.Key: text}, nil)
		checked, refused := d.check(sql.String(text))
		if stored == "" {
			if err == nil || refused == nil {
				t.Errorf("%s: got %v and %v, want errors", text, err, refused)
			}
			continue
		}
		if got := string(values[d.Name]); got != stored || string(meta.Encode(d.encode(checked))) != stored {
			t.Errorf("%s is stored as %s and %v, want %s", text, got, d.encode(checked), stored)
		}
		own := Values{FailoverAcceptLoss: stored != "true", FailoverAfterCrash: stored == "true"}
		v, err := Effective(own, meta.Settings{Values: map[string]json.RawMessage{Key: meta.Encode(values)}})
		if err != nil || v.FailoverAcceptLoss != (stored == "true") || v.FailoverAfterCrash != (stored[0] == '"') {
			t.Errorf("%s: got %+v, %v", text, v, err)
		}
	}
	if on, err := d.check(sql.Int(1)); err != nil || on.Text() != "ON" {
		t.Errorf("1 is %v, %v", on, err)
	}
}
