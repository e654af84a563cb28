package backups

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/test/kit/formattest"
)

func stopOn(n int) Stop {
	at := binlog.Position{File: fileOf(n), Pos: 400} // where the replay of that day's backup begins
	return Stop{Kind: StopImport, Time: noon(n), First: at, Last: at, Seen: noon(n)}
}

func TestStopsEndRanges(t *testing.T) {
	formattest.Check[Stops](t, formats.Setting, formats.StopsKey)
	for n, want := range map[int]string{1: "2-now |", 5: "2-5 6-now |", 8: "2-8 |"} {
		w := newWeek()
		w.Stops = Stops{stopOn(n)}
		if got := w.String(); !strings.HasPrefix(got, want) {
			t.Errorf("day %d: got %s, want %s", n, got, want)
		}
		if got := w.StopsBetween(w.on(2).Manifest, w.on(8).Manifest); got != (n == 5) {
			t.Errorf("day %d: a stop between the backups: %t", n, got)
		}
	}
}

// TestManyStops: the list is bounded, and forgets none. The leader reads each event several times.
func TestManyStops(t *testing.T) {
	var all Stops
	for n := range 100 {
		all = all.With(stopOn(1 + n))
	}
	for n := range 100 {
		again := stopOn(1 + n)
		again.Seen = again.Seen.Add(time.Hour)
		if len(all) != maxChanges || !slices.Equal(all.With(again), all) {
			t.Fatalf("day %d changes %v", 1+n, all)
		}
	}
}
