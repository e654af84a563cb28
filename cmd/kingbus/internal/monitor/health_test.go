package monitor

import (
	"testing"
	"time"

	"kingbus/internal/admin/api"
)

// TestKeepsAddress: a node that is not ready keeps a virtual address only while its connections still work.
func TestKeepsAddress(t *testing.T) {
	now := time.Unix(1000, 0)
	leaderless := func(age time.Duration, reasons ...string) api.Status {
		return api.Status{
			Now: now, Reasons: append(reasons, "no leader is known"),
			Cluster: api.Cluster{Stale: true, StaleSince: now.Add(-age)},
		}
	}
	emergency := leaderless(time.Hour)
	emergency.Emergency = true
	for name, tc := range map[string]struct {
		status api.Status
		want   bool
	}{
		"a drain":                    {api.Status{Reasons: []string{api.ReasonDraining}}, true},
		"an election":                {leaderless(holdTime - time.Second), true},
		"an emergency":               {emergency, true},
		"no majority":                {leaderless(holdTime), false},
		"a failed disk, no leader":   {leaderless(time.Second, "the storage has failed"), false},
		"a port that cannot forward": {api.Status{Reasons: []string{"it cannot log in at the source"}}, false},
	} {
		if got := keepsAddress(tc.status); got != tc.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
