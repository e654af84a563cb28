package primaryproxy

import (
	"testing"
	"time"
)

func TestOutage(t *testing.T) {
	for name, tc := range map[string]struct {
		first, last int
		silence     time.Duration
		want        bool
	}{
		"no reply":                      {1, 5, time.Minute, true},
		"a short cut after a long idle": {0, 5, time.Minute, false},
		"replies in between":            {3, 3, 2 * time.Second, false},
		"slow reader, one lost probe":   {1, 1, time.Minute, false},
	} {
		var o outage
		now := time.Now()
		if o.dead(now, tc.first, tc.silence) || o.dead(now.Add(deadTime), tc.last, tc.silence) != tc.want {
			t.Errorf("%s: want %t", name, tc.want)
		}
	}
}
