package roster

import (
	"maps"
	"testing"
	"time"
)

// TestChangedSettings: a return to the old value is a change too, because a snapshot may be from the time between.
func TestChangedSettings(t *testing.T) {
	var x ServerSettings
	for second, values := range []map[string]string{
		{"a": "1", "b": "1"}, {"a": "0", "b": "1"}, {"a": "1", "b": "1"}, {"a": "1", "b": "1", "new": "1"},
	} {
		x = x.next("uuid", values, time.Unix(int64(second), 0))
	}
	want := map[string]time.Time{"a": time.Unix(2, 0)}
	if x.Since.Unix() != 0 || len(x.Values) != 3 || !maps.EqualFunc(x.Changed, want, time.Time.Equal) {
		t.Errorf("got %+v", x)
	}
}
