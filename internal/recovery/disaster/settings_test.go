package disaster

import (
	"encoding/json"
	"maps"
	"slices"
	"testing"

	"kingbus/internal/settings/follow"
)

// TestNewSource: the new cluster keeps nothing about the lost servers but the account at the source.
func TestNewSource(t *testing.T) {
	old := map[string]json.RawMessage{
		follow.Key: follow.Setting{Host: "db1", Port: 3306, User: "kingbus", Password: "secret"}.Encode(),
	}
	for _, key := range []string{"account/repl@%", "server/db1", "fence/r1", "switch", "guarantee", follow.PinnedKey} {
		old[key] = json.RawMessage("{}")
	}
	values, err := ReplaceSource(old, "db2", 3307)
	if err != nil {
		t.Fatal(err)
	}
	if keys := slices.Sorted(maps.Keys(values)); !slices.Equal(keys, []string{"account/repl@%", follow.Key}) {
		t.Errorf("the settings are %q", keys)
	}
	want := follow.Setting{Stopped: true, Host: "db2", Port: 3307, User: "kingbus", Password: "secret"}
	if got, err := follow.Decode(values[follow.Key]); err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}
