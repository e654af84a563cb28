package stream

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
)

func TestPlanPurge(t *testing.T) {
	// By kingbus's clock, the files ended much later than their timestamps say.
	files := []File{
		{Name: "b.1", Size: 10, Created: 100, Written: 199, Ended: 1000},
		{Name: "b.2", Size: 20, Created: 200, Written: 299, Ended: 2000},
		{Name: "b.3", Size: 30, Created: 300, Written: 399},
	}
	at := func(t int64) When { return At(time.Unix(t, 0)) }
	ago := func(seconds int) When { return Ago(time.Duration(seconds) * time.Second) } // now is 3000
	for _, tc := range []struct {
		name   string
		files  []File
		needed string
		to     string
		before When
		keep   string
		gone   int
		held   bool
		err    error
	}{
		{"to a file", files, "", "b.2", When{}, "b.2", 1, false, nil},
		{"to the oldest", files, "", "b.1", When{}, "b.1", 0, false, nil},
		{"to the newest", files, "b.3", "b.3", When{}, "b.3", 2, false, nil},
		{"to a missing file", files, "", "b.9", When{}, "", 0, false, ErrNoFile},
		{"to a file, without files", nil, "", "b.1", When{}, "", 0, false, ErrNoFile},
		{"a file that a replica reads", files, "b.1", "b.3", When{}, "b.1", 0, true, nil},
		{"files before the one that a replica reads", files, "b.2", "b.3", When{}, "b.2", 1, true, nil},
		{"a replica reads the file that is kept anyway", files, "b.2", "b.2", When{}, "b.2", 1, false, nil},
		{"before all", files, "", "", at(50), "b.1", 0, false, nil},
		{"before the year 1", files, "", "", At(time.Time{}), "b.1", 0, false, nil},
		{"before the end of a file", files, "", "", at(299), "b.2", 1, false, nil},
		{"after the end of a file", files, "", "", at(300), "b.3", 2, false, nil},
		{"before now: the current file stays", files, "", "", at(9999), "b.3", 2, false, nil},
		{"before now, and a replica reads", files, "b.1", "", at(9999), "b.1", 0, true, nil},
		{"older than the first file", files, "", "", ago(2001), "b.1", 0, false, nil},
		{"as old as the first file", files, "", "", ago(2000), "b.2", 1, false, nil},
		{"newer than all", files, "", "", ago(0), "b.3", 2, false, nil},
		{"newer than all, and a replica reads", files, "b.2", "", ago(0), "b.2", 1, true, nil},
		{"an age, without files", nil, "", "", ago(0), "", 0, false, nil},
		{"before a time, without files", nil, "", "", at(9999), "", 0, false, nil},
	} {
		plan, err := planPurge(tc.files, tc.needed, tc.to, tc.before, time.Unix(3000, 0))
		if plan.Keep != tc.keep || len(plan.Remove) != tc.gone || plan.HeldBack != tc.held || !errors.Is(err, tc.err) {
			t.Errorf("%s: %+v, %v", tc.name, plan, err)
		}
	}
}

// TestRemoveAfterNewSlot: the settings have changed since a purge was planned. If a new slot needs a
// file of the plan, nothing is removed. Other changes do not matter.
func TestRemoveAfterNewSlot(t *testing.T) {
	r, _ := clockRig(t, false)
	for _, tc := range []struct {
		to, key, value string
		refused        bool
		left           string // the oldest file after the purge
	}{
		{"binlog.000002", "variables", `1`, false, "binlog.000002"},
		{"binlog.000004", "slots/s", `"binlog.000003"`, true, "binlog.000002"},
		{"binlog.000004", "slots/s", `"binlog.000004"`, false, "binlog.000003"},
	} {
		plan, err := r.s.PlanPurge(tc.to, When{})
		if err != nil {
			t.Fatal(err)
		}
		change := map[string]json.RawMessage{tc.key: []byte(tc.value)}
		if err := r.s.ChangeSettings(t.Context(), r.s.Settings().Revision, change); err != nil {
			t.Fatal(err)
		}
		err = r.s.Remove(t.Context(), plan)
		if errors.Is(err, meta.ErrChanged) != tc.refused || err != nil && !tc.refused {
			t.Errorf("%s = %s: %v", tc.key, tc.value, err)
		}
		if got := r.s.Status().Files[0].Name; got != tc.left {
			t.Errorf("%s = %s: the oldest file is %s, want %s", tc.key, tc.value, got, tc.left)
		}
	}
}

// laggard is a node that knows the first files of the cluster until it has caught up.
type laggard struct {
	files   Files // of the cluster
	unknown int   // the number of newest files that the node does not know
	fails   int   // the number of attempts to catch up that fail
}

func (l *laggard) CatchUp(context.Context) error {
	if l.fails > 0 {
		l.fails--
		return context.DeadlineExceeded
	}
	l.unknown = 0
	return nil
}

func (l *laggard) PlanPurge(to string, before When) (PurgePlan, error) {
	return planPurge(l.files[:len(l.files)-l.unknown], "", to, before, time.Unix(3000, 0))
}

func (l *laggard) Remove(_ context.Context, plan PurgePlan) error {
	l.files = l.files[l.files.Index(plan.Keep):]
	return nil
}

// TestPurgeBehind: a purge through a node that is behind removes all that was requested, or fails.
func TestPurgeBehind(t *testing.T) {
	files := Files{{Name: "b.1", Written: 1, Ended: 1}, {Name: "b.2", Written: 2, Ended: 2}, {Name: "b.3"}}
	all := PurgeRequest{Before: At(time.Unix(3000, 0))}
	for name, tc := range map[string]struct {
		request        PurgeRequest
		unknown, fails int
		removed        int
		err            error
	}{
		"catches up":                 {all, 2, 0, 2, nil},
		"catches up late":            {all, 2, 1, 2, nil},
		"catches up after a removal": {all, 1, 1, 2, nil},
		"learns the name":            {PurgeRequest{To: "b.3"}, 2, 1, 2, nil},
		"no such name":               {PurgeRequest{To: "b.9"}, 2, 1, 0, ErrNoFile},
		"stays behind":               {all, 2, 2, 0, cluster.ErrNoLeader},
		"stays without the name":     {PurgeRequest{To: "b.3"}, 2, 2, 0, cluster.ErrNoLeader},
		"stays with the name":        {PurgeRequest{To: "b.2"}, 1, 2, 1, nil},
		"stays with some files":      {all, 1, 2, 1, meta.ErrUncertain},
	} {
		l := &laggard{files, tc.unknown, tc.fails}
		plan, err := tc.request.Run(t.Context(), l)
		removed := len(files) - len(l.files)
		if !errors.Is(err, tc.err) || removed != tc.removed || len(plan.Remove) != removed {
			t.Errorf("%s: removed %d files, and reports %d: %v", name, removed, len(plan.Remove), err)
		}
	}
}
