package detect

import (
	"testing"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
)

// TestMayFailOver: whether an automatic failover may begin depends on the last switch.
func TestMayFailOver(t *testing.T) {
	now := time.Now()
	minute := now.Add(-time.Minute)
	for name, tc := range map[string]struct {
		last *roster.Switch
		want bool
	}{
		"there was no switch":             {nil, true},
		"a switch is in progress":         {&roster.Switch{Step: roster.StepCatchUp}, false},
		"the source has died in a switch": {&roster.Switch{Step: roster.StepUndo}, true},
		"an operator has switched":        {&roster.Switch{Step: roster.StepDone, Started: minute}, true},
		"an operator's failover has just failed": {&roster.Switch{
			Step: roster.StepFailed, Failover: true, Started: now,
		}, false},
		"an operator's failover failed a minute ago": {&roster.Switch{
			Step: roster.StepFailed, Failover: true, Started: minute,
		}, true},
		"a failover just now": {&roster.Switch{Step: roster.StepDone, Automatic: true, Started: now}, true},
		"no server was ready a minute ago": {&roster.Switch{
			Step: roster.StepFailed, Automatic: true, Started: minute,
		}, true},
		"no server was ready, by a clock that is ahead": {&roster.Switch{
			Step: roster.StepFailed, Automatic: true, Started: now.Add(time.Minute),
		}, true},
		"no server was ready just now": {&roster.Switch{
			Step: roster.StepFailed, Automatic: true, Started: now,
		}, false},
	} {
		if got := MayFailOver(tc.last, now); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

// TestEvidence checks how long a source must be silent before it counts as lost.
func TestEvidence(t *testing.T) {
	short, long := closedAfter, fleet.MaxSilence
	for name, tc := range map[string]struct {
		Evidence
		want bool
	}{
		"killed":                            {Evidence{false, short, true, false, 3, 3, 2}, true},
		"killed just now":                   {Evidence{false, short - 1, true, false, 3, 3, 3}, false},
		"it still sends":                    {Evidence{true, long, true, false, 3, 3, 3}, false},
		"it ended the binlog, then refuses": {Evidence{false, long - 1, false, false, 3, 3, 3}, false},
		"it refuses only the leader":        {Evidence{false, long - 1, true, false, 3, 3, 1}, false},
		"half of the voters are refused":    {Evidence{false, long - 1, true, false, 4, 4, 2}, false},
		"silent for a majority":             {Evidence{false, long, false, false, 3, 2, 0}, true},
		"silent only for the leader":        {Evidence{false, time.Hour, true, false, 3, 1, 1}, false},
	} {
		if got := tc.Lost(); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
