package password

import (
	"encoding/json"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
	"kingbus/test/kit/formattest"
)

func TestBackup(t *testing.T) {
	formattest.Check[StoredBackup](t, formats.Setting, formats.CompareLoginKey)
	use := RotationStage{Stage: Use, User: "backup", Password: "new"}
	if got := FollowRotation(meta.Settings{}, use); got != nil {
		t.Errorf("a rotation has stored the password by itself: %s", got)
	}
	now := meta.Settings{Values: map[string]json.RawMessage{
		formats.CompareLoginKey: meta.Encode(Backup{"backup", "old"}),
		KeyPrefix + "backup":    meta.Encode(Rotated{Current: "old", Next: "new"}),
	}}
	got, _ := BackupOf(meta.Settings{Values: FollowRotation(now, use)})
	if got.Backup != (Backup{"backup", "new"}) || got.Since.IsZero() {
		t.Errorf("after a rotation: %+v", got)
	}
	if got := FollowRotation(now, RotationStage{Stage: Use, User: "admin", Password: "new"}); got != nil {
		t.Errorf("the rotation of another account changes %s", got)
	}
	if got := Forget(now, "backup"); len(got) != 1 {
		t.Errorf("an unfinished rotation needs its passwords: %s", got)
	}
	now.Values[KeyPrefix+"backup"] = meta.Encode(Rotated{Current: "new"})
	if got := Forget(now, "backup"); len(got) != 2 {
		t.Errorf("a password stays: %s", got)
	}
}

func TestRecord(t *testing.T) {
	formattest.Check[Rotated](t, formats.Setting, KeyPrefix)
}

// TestAdvance: each stage can be repeated, and a second command cannot take a rotation over unknowingly.
func TestAdvance(t *testing.T) {
	var now meta.Settings
	for i, c := range []struct {
		stage, password, replaces string
		ok                        bool
	}{
		{Use, "a", "", false}, {Begin, "a", "", true}, {Begin, "a", "", true}, {Begin, "b", "", false},
		{Begin, "b", "a", true}, {Use, "a", "", false}, {End, "b", "", false}, {Use, "b", "", true},
		{Use, "b", "", true}, {End, "b", "", true}, {End, "b", "", true}, {Begin, "c", "", true},
		{End, "b", "", false},
	} {
		q := RotationStage{Stage: c.stage, User: "u", Password: c.password, Replaces: c.replaces}
		values, err := Advance(now, q)
		if (err == nil) != c.ok {
			t.Fatalf("request %d, %+v: %v", i, c, err)
		}
		if c.ok {
			now.Values = values
			if users := Unfinished(now); (len(users) == 0) != (c.stage == End) {
				t.Errorf("unfinished after request %d, %+v: %q", i, c, users)
			}
		}
	}
}
