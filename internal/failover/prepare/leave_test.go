package prepare

import (
	"context"
	"strings"
	"testing"

	"kingbus/internal/mysql/instance"
)

// afterRewind is a cluster whose server r1 has transactions that a rewind has removed.
type afterRewind struct{ Running }

func (afterRewind) Inconsistent(context.Context) ([]string, error) { return []string{"r1"}, nil }

// TestLeaveAfterRewind: the source would accept a replica that the nodes refuse.
func TestLeaveAfterRewind(t *testing.T) {
	l := leaving{Plan: &Plan{Source: "db1"}}
	l.Cluster = afterRewind{}
	if err := l.checkRewinds(t.Context()); err == nil || !strings.Contains(err.Error(), "--skip r1") {
		t.Errorf("got %v, want a refusal", err)
	}
	l.Skip = []string{"r1"}
	if err := l.checkRewinds(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestLeavePartial: the source would send all tables to a replica that has table grants.
func TestLeavePartial(t *testing.T) {
	source, replica := new(server), new(server)
	replica.Channel = instance.Channel{"Source_Host": "k1", "Source_User": "part", "Auto_Position": "0"}
	l := leaving{Plan: &Plan{servers: []*server{source, replica}}}
	for user, want := range map[string]bool{"part": true, "other": false} {
		l.Partial = []string{user}
		err := l.lookAtChannel(t.Context(), replica)
		if err == nil || strings.Contains(err.Error(), "table grants") != want {
			t.Errorf("%s has table grants: got %v", user, err)
		}
	}
}
