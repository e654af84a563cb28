package backup

import (
	"testing"

	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

// TestCascadesAndLaterChanges: --include-later follows the rows of a cascade, and lists those of a later one.
func TestCascadesAndLaterChanges(t *testing.T) {
	need.NoRace(t)
	for _, flavour := range need.More(t, nil, cascadeFlavours(t)) {
		t.Run(flavour, func(t *testing.T) {
			rig.Declare(t)
			u := newUndoer(t, flavour)
			u.execute(u.app, shop)
			u.create(u.source)
			want := u.dump("shop", shopTables...)
			mistake := u.commit("DELETE FROM users WHERE id = 3", "UPDATE users SET boss = 5 WHERE id = 1")
			orphan := u.commit("UPDATE users SET boss = 5 WHERE id = 4")
			deleted := u.commit("DELETE FROM users WHERE id = 1")
			out := u.restore(mistake, "--include-later")
			u.Log(out)
			u.says(out, "later changes that are also undone: 9", orphan, deleted)
			u.undone(want)
		})
	}
}
