package password

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
	"kingbus/test/kit/formattest"
)

func TestUnloggedRecord(t *testing.T) {
	formattest.Check[Unlogged](t, formats.Setting, formats.UnloggedPasswordsKey)
}

// TestLogged: only a whole rotation by this release, to a password that is new, ends the doubt about a user.
func TestLogged(t *testing.T) {
	// A step is USER:PASSWORD:STAGES:FLAGS. The flag o is an older release, r a reused password, and a an absent b.
	for history, want := range map[string]string{
		"":                              "a b",
		"a:1:bue:":                      "b",
		"a:1:bu:":                       "a b",
		"a:1:bu: a:1:bue:":              "b",
		"a:1:bue:o":                     "a b",
		"a:1:b:o a:1:bue:":              "a b",
		"a:1:b:o a:1:bue: a:2:bue:":     "b",
		"a:1:b:o a:2:bue:":              "b",
		"a:1:b: a:1:b:o a:1:bue:":       "a b",
		"a:1:bue:o a:1:bue:":            "a b",
		"a:1:bue:r":                     "a b",
		"a:1:bue:a":                     "",
		"a:1:bue: b:1:bue: a:1:bue:r":   "",
		"a:1:bue: b:1:bue: a:2:bue:o":   "a",
		"a:1:b: b:1:b: a:1:ue: b:1:ue:": "",
	} {
		now, users := meta.Settings{Values: map[string]json.RawMessage{}}, []string{"a", "b"}
		for step := range strings.FieldsSeq(history) {
			part := strings.Split(step, ":")
			q := RotationStage{
				User: part[0], Password: part[1], Unlogged: part[3] != "o", Reused: part[3] == "r",
			}
			if part[3] == "a" {
				q.Absent = []string{"b"}
			}
			for _, stage := range part[2] {
				r, _ := Of(now, q.User)
				q.Stage, q.Replaces = map[rune]string{'b': Begin, 'u': Use, 'e': End}[stage], r.Next
				values, err := Advance(now, q)
				if err != nil {
					t.Fatalf("%s: %v", history, err)
				}
				values[formats.UnloggedPasswordsKey] = meta.Encode(AdvanceUnlogged(now, q, users))
				maps.Copy(now.Values, values)
			}
		}
		u := UnloggedOf(now)
		if got := strings.Join(u.Logged(users), " "); got != want {
			t.Errorf("%s: got %q, want %q", history, got, want)
		}
		if want == "" && len(u.Logged([]string{"later"})) > 0 {
			t.Errorf("%s: a later account counts as logged", history)
		}
	}
}
