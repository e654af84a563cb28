package prepare

import (
	"context"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// afterRewind is a cluster whose server r1 has transactions that a rewind has removed.
type afterRewind struct{ Running }

func (afterRewind) Inconsistent(context.Context) ([]string, error) { return []string{"r1"}, nil }

// TestLeaveAfterRewind: the source would accept a replica that the nodes refuse.
func TestLeaveAfterRewind(t *testing.T) {
	l := leavePlan{Plan: &Plan{Source: "db1"}}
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
	l := leavePlan{Plan: &Plan{servers: []*server{source, replica}}}
	for user, want := range map[string]bool{"part": true, "other": false} {
		l.Partial = []string{user}
		err := l.lookAtChannel(t.Context(), replica)
		if err == nil || strings.Contains(err.Error(), "table grants") != want {
			t.Errorf("%s has table grants: got %v", user, err)
		}
	}
}

// TestLeaveEnd: the archive ends on purpose only if kingbus can have all transactions of the source.
func TestLeaveEnd(t *testing.T) {
	all, _ := gtid.ParseSet("3e11fa47-71ca-11e1-9e33-c80aa9429562:1-9")
	const stop, final = "stop following db1", "wait until the archive"
	for name, tc := range map[string]struct {
		view  View
		steps []string
		warns bool
	}{
		"connected":   {View{Archive: true, Connected: true}, []string{stop + ", and", final}, false},
		"stopped":     {View{Archive: true, Stopped: true, Executed: all}, []string{stop, final}, false},
		"cut short":   {View{Archive: true, Stopped: true}, nil, true},
		"no link":     {View{Archive: true}, []string{stop}, true},
		"no archive":  {View{Connected: true}, []string{stop}, false},
		"interrupted": {View{Archive: true, Stopped: true, Left: true}, []string{final}, false},
		"done":        {View{Archive: true, Stopped: true, Left: true, ArchiveFinal: true}, nil, false},
	} {
		source := new(server)
		source.Name, source.Executed = "db1", all
		l := leavePlan{Plan: &Plan{servers: []*server{source}, view: tc.view}}
		l.Cluster = afterRewind{}
		l.planEnd()
		begins := func(s Step, text string) bool { return strings.HasPrefix(s.What, text) }
		if !slices.EqualFunc(l.Steps, tc.steps, begins) || (len(l.Warnings) > 0) != tc.warns {
			t.Errorf("%s: got %+v and %q", name, l.Steps, l.Warnings)
		}
	}
}
