package fleet

import (
	"testing"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/source"
)

// TestLinkLost checks for which reasons a leader asks the other nodes.
func TestLinkLost(t *testing.T) {
	login := func(code uint16) *source.Problem {
		return &source.Problem{Kind: source.KindLogin, Err: wire.Errorf(code, "no")}
	}
	silent := time.Now()
	in := func(state source.State) source.Connection { return source.Connection{State: state} }
	heard := func(after time.Duration) source.Status {
		return source.Status{
			Connection: source.Connection{State: source.StateStreaming, Connected: true},
			Progress:   source.Progress{LastHeard: silent.Add(after)},
		}
	}
	for name, tc := range map[string]struct {
		status source.Status
		want   bool
	}{
		"streaming":    {heard(time.Second), false},
		"no heartbeat": {heard(-time.Second), true},
		"connecting":   {source.Status{Connection: in(source.StateConnecting)}, true},
		"the network": {
			source.Status{Connection: source.Connection{State: source.StateRetrying, Error: "refused"}}, true,
		},
		"stopped": {source.Status{Connection: in(source.StateStopped)}, false},
		"wrong password": {
			source.Status{Connection: in(source.StateProblem), Problem: login(wire.ErAccessDenied)}, false,
		},
		"wrong password, tried again": {
			source.Status{Connection: in(source.StateConnecting), Problem: login(wire.ErAccessDenied)}, false,
		},
		"this host may not log in": {
			source.Status{Connection: in(source.StateProblem), Problem: login(wire.ErHostNotPrivileged)}, true,
		},
		"the source lacks transactions": {
			source.Status{Connection: in(source.StateProblem), Problem: &source.Problem{Kind: source.KindBehind}},
			false,
		},
	} {
		if got := linkLost(tc.status, silent); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
