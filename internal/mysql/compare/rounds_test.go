package compare

import (
	"slices"
	"testing"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/schema"
)

func TestJudge(t *testing.T) {
	type round = [3]cells // the source, the replica, and the source again
	row := func(hashes ...uint64) cells { return append(cells{1}, hashes...) }
	times := func(n int, r ...round) []round { return slices.Repeat(r, n) }
	wrong, moving := round{row(1, 1), row(1, 2), row(1, 1)}, round{row(1, 1), row(1, 1), row(1, 2)}
	for name, c := range map[string]struct {
		rounds []round
		want   Verdict // only after the last round
	}{
		"three reads agree":       {times(1, round{row(1, 1), row(1, 1), row(1, 1)}), Equal},
		"the row is gone":         {times(1, round{}), Equal},
		"one read is not enough":  {times(maxRounds, moving), Unverified},
		"eight rounds":            {times(8, wrong), Different},
		"a change begins again":   {slices.Concat(times(7, wrong), times(1, moving), times(8, wrong)), Different},
		"the values must be same": {times(10, wrong, round{row(1, 1), row(1, 3), row(1, 1)}), Unverified},
		"a quiet column":          {times(8, round{row(1, 1), row(2, 7), row(3, 1)}), Different},
		"a busy row is missing":   {times(8, round{row(1, 1), nil, row(2, 2)}), Different},
		"column after column":     {[]round{moving, {row(1, 2), row(2, 2), row(3, 2)}}, Equal},
	} {
		s := suspect{seen: make([]sighting, 3)}
		for i, reads := range c.rounds {
			want := Unverified
			if i == len(c.rounds)-1 {
				want = c.want
			}
			s.reads = reads
			if got := s.judge(); got != want {
				t.Errorf("%s: %s after round %d, want %s", name, got, i+1, want)
			}
		}
	}
}

// FuzzShow: whatever a server sends, the output is short and printable.
func FuzzShow(f *testing.F) {
	for _, value := range []string{"", "1e5", "\x1b[2J", "\xff\xfe", "é'\\", string(make([]byte, 999))} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		for _, c := range []schema.Column{
			{DataType: "int"}, {DataType: "double"}, {DataType: "date"}, {DataType: "json"}, {DataType: "point"},
			{DataType: "blob"}, {DataType: "char", Charset: "utf8mb4"}, {DataType: "text", Charset: "utf16"},
		} {
			if text := show(c, value); len(text) > 4*maxShown+10 || input.Printable(text) != text {
				t.Errorf("%s: %q is shown as %q", c.DataType, value, text)
			}
		}
	})
}
