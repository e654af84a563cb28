package gtid

import "testing"

func TestFirstAndFrom(t *testing.T) {
	const a, b = "aaaaaaaa-1111-1111-1111-111111111111", "bbbbbbbb-1111-1111-1111-111111111111"
	for _, c := range []struct {
		set, at, from string
		first         int64
	}{
		{a + ":3-5:8-9," + b + ":1-9", a + ":1", a + ":3-5:8-9", 3},
		{a + ":3-5:8-9," + b + ":1-9", a + ":5", a + ":5:8-9", 3},
		{a + ":3-5:8-9", a + ":6", a + ":8-9", 3},
		{a + ":3-5:8-9", a + ":10", "", 3},
		{a + ":3-5:tag:1-9", a + ":tag:9", a + ":tag:9", 1},
		{b + ":1-9", a + ":1", "", 0},
		{"0-1-9,0-2-12", "0-1-4", "0-1-4-9", 1},
	} {
		set, at := mustAny(t, c.set), mustGTID(t, c.at)
		if got := set.From(at); !got.Equal(mustAny(t, c.from)) {
			t.Errorf("%s from %s: got %s, want %s", c.set, c.at, got, c.from)
		}
		if got := set.First(at.SID); got.GNO != c.first || got.IsZero() != (c.first == 0) {
			t.Errorf("%s: the first one is %s, want number %d", c.set, got, c.first)
		}
	}
}
