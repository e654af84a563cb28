package fleet

import (
	"strings"
	"testing"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
)

// TestAllows: a switch overrules only the reasons that the operator has named.
func TestAllows(t *testing.T) {
	const both = health.OtherVersion + " " + health.LockedOut
	for _, tc := range []struct {
		reason         string
		older, lockOut bool
		want           bool
	}{
		{health.OtherVersion, true, false, true},
		{health.OtherVersion, false, true, false},
		{health.LockedOut, false, true, true},
		{health.LockedOut, true, false, false},
		{both, true, false, false},
		{both, false, true, false},
		{both, true, true, true},
		{"log_bin", true, true, false},
	} {
		sw := roster.Switch{Older: tc.older, LockOut: tc.lockOut}
		var l Listed
		for _, id := range strings.Fields(tc.reason) {
			l.Findings = append(l.Findings, health.Finding{ID: id, Effects: health.BlocksSwitchover})
		}
		if got := refusal(&l, origin{}, sw) == nil; got != tc.want {
			t.Errorf("%v with %+v: %v", tc.reason, sw, got)
		}
	}
}
