package switchover

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
)

// keeper holds the settings of a cluster in memory.
type keeper struct {
	mu      sync.Mutex
	now     meta.Settings
	changed notify.Broadcast
}

func (k *keeper) SettingsChanged() <-chan struct{} { return k.changed.Wait() }

func (k *keeper) Settings() meta.Settings {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.now
}

func (k *keeper) AwaitSettings(context.Context, uint64) (meta.Settings, error) {
	return k.Settings(), nil
}

func (k *keeper) ChangeSettings(_ context.Context, _ uint64, values map[string]json.RawMessage) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	next := map[string]json.RawMessage{}
	for key, value := range k.now.Values {
		next[key] = value
	}
	for key, value := range values {
		next[key] = value
		if value == nil {
			delete(next, key)
		}
	}
	k.now = meta.Settings{Revision: k.now.Revision + 1, Values: next}
	k.changed.Notify()
	return nil
}

// TestSteps follows a switch through its steps, and lets each step fail once.
func TestSteps(t *testing.T) {
	order := []Step{StepCheck, StepFence, StepCatchUp, StepPromote, StepFollow, StepAttach, StepDone}
	ends := map[Step]Step{
		StepCheck: StepFailed, StepFence: StepUndo, StepCatchUp: StepUndo, StepPromote: StepUndo,
		StepFollow: StepDone, StepAttach: StepDone, StepUndo: StepFailed,
	}
	s := Switch{Step: StepCheck}
	for i, step := range order[:len(order)-1] {
		if s.Step != step || s.Ended() {
			t.Fatalf("step %d is %s, want %s", i, s.Step, step)
		}
		failed := s.next(errors.Join(errors.New("broken"), errors.New("twice")), time.Second)
		if failed.Step != ends[step] || !strings.Contains(failed.Error, "broken; twice") {
			t.Errorf("%s has failed: %+v, want %s", step, failed, ends[step])
		}
		s = s.next(nil, time.Second)
	}
	if s.Step != StepDone || !s.Ended() || len(s.Took) != 6 || s.Took[5] != (StepTime{StepAttach, 1}) {
		t.Errorf("the end is %+v", s)
	}
	undone := Switch{Step: StepUndo, Error: "first"}.next(errors.New("second"), 0)
	if undone.Step != StepFailed || !strings.Contains(undone.Error, "first") ||
		!strings.Contains(undone.Error, "second") {
		t.Errorf("the previous state was not restored: %+v", undone)
	}
}

// TestLongError: the settings of the cluster have a limit. A switch has to fit, or it never ends.
func TestLongError(t *testing.T) {
	long := errors.New(strings.Repeat("ü", 4<<20))
	for _, step := range []Step{StepCheck, StepFence, StepAttach, StepUndo} {
		if s := (Switch{Step: step}).next(long, 0); len(s.Error) > 2*maxError || !utf8.ValidString(s.Error) {
			t.Errorf("%s has failed: an error of %d bytes", step, len(s.Error))
		}
	}
}

// TestStore adds and removes servers, and starts switches.
func TestStore(t *testing.T) {
	ctx, k := t.Context(), &keeper{}
	s := NewStore(k)
	db := func(name string) mysqlctl.Server {
		return mysqlctl.Server{Name: name, Host: name, Port: 3306, User: "u"}
	}
	for _, name := range []string{"db2", "db1"} {
		if err := s.AddServer(ctx, db(name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.AddServer(ctx, db("db1")); !errors.Is(err, ErrExists) {
		t.Errorf("added twice: %v", err)
	}
	for _, bad := range []mysqlctl.Server{
		db(""), db("a b"), db("a/b"), {Name: "x", Port: 1, User: "u"}, {Name: "x", Host: "h", User: "u"},
	} {
		if err := s.AddServer(ctx, bad); err == nil {
			t.Errorf("%+v was added", bad)
		}
	}
	if list, err := s.Servers(); err != nil || len(list) != 2 || list[0] != db("db1") {
		t.Errorf("servers %+v, %v", list, err)
	}
	if last, err := s.Switch(); err != nil || last != nil {
		t.Errorf("before the first switch: %+v, %v", last, err)
	}
	if _, err := s.Begin(ctx, Switch{To: "db9"}, time.Now()); !errors.Is(err, ErrNoServer) {
		t.Errorf("to an unknown server: %v", err)
	}
	first, err := s.Begin(ctx, Switch{To: "db1"}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if again, err := s.Begin(ctx, Switch{To: "db1"}, time.Now()); err != nil || again.ID != first.ID {
		t.Errorf("the same switch again: %+v, %v", again, err)
	}
	if _, err := s.Begin(ctx, Switch{To: "db2"}, time.Now()); !errors.Is(err, ErrBusy) {
		t.Errorf("another switch at the same time: %v", err)
	}
	fenced := first.next(nil, 0)
	if err := s.save(ctx, first.Step, fenced); err != nil {
		t.Fatal(err)
	}
	if err := s.save(
		ctx,
		first.Step,
		first.next(errors.New("too late"), 0),
	); err != nil { // of a leader that was replaced
		t.Fatal(err)
	}
	if last, _ := s.Switch(); last.Step != fenced.Step {
		t.Errorf("a leader that was replaced has put the switch back to %+v", last)
	}
	if err := s.RemoveServer(ctx, "db1"); !errors.Is(err, ErrBusy) {
		t.Errorf("removed while it becomes the source: %v", err)
	}
	if err := s.save(ctx, fenced.Step, Switch{ID: first.ID, Step: StepFailed}); err != nil {
		t.Fatal(err)
	}
	if err := s.RemoveServer(ctx, "db1"); err != nil {
		t.Error(err)
	}
	other, err := s.Begin(ctx, Switch{To: "db2"}, time.Now())
	if err != nil || other.ID == first.ID {
		t.Errorf("the next switch: %+v, %v", other, err)
	}
	if err := s.save(ctx, first.Step, first.next(nil, 0)); err != nil { // late
		t.Fatal(err)
	}
	if last, _ := s.Switch(); last.ID != other.ID {
		t.Errorf("a late step of the first switch counts: %+v", last)
	}
}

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
		sw := Switch{Older: tc.older, LockOut: tc.lockOut}
		var l Listed
		for _, id := range strings.Fields(tc.reason) {
			l.Findings = append(l.Findings, health.Finding{ID: id, Effects: health.BlocksSwitchover})
		}
		if got := refusal(&l, origin{}, sw) == nil; got != tc.want {
			t.Errorf("%v with %+v: %v", tc.reason, sw, got)
		}
	}
}
