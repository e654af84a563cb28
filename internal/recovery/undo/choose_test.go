package undo

import (
	"testing"
	"time"

	"kingbus/internal/recovery/search"
)

// TestRangeHasAllMatches: the range of a plan ends after its newest transaction, and begins only if the request does.
func TestRangeHasAllMatches(t *testing.T) {
	at := func(micros float64) time.Time { return time.Unix(1700000000, int64(micros*1000)).UTC() }
	done := search.Summary{Since: at(0.5), Until: at(9)}
	byAge := search.Filter{SinceSecondsAgo: new(1.0)}
	if got, want := *rangeOf(byAge, done, at(5)), (Range{at(1), at(9)}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
	if got, want := *rangeOf(search.Filter{}, done, at(9)), (Range{Until: at(10)}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}
