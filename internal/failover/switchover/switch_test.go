package switchover

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"testing"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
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

// TestStore adds and removes servers, and starts switches.
func TestStore(t *testing.T) {
	ctx, k := t.Context(), &keeper{}
	s := roster.NewStore(k)
	db := func(name string) mysqlctl.Server {
		return mysqlctl.Server{Name: name, Host: name, Port: 3306, User: "u"}
	}
	for _, name := range []string{"db2", "db1"} {
		if err := s.AddServer(ctx, db(name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.AddServer(ctx, db("db1")); !errors.Is(err, roster.ErrExists) {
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
	if _, err := s.Begin(ctx, roster.Switch{To: "db9"}, time.Now()); !errors.Is(err, roster.ErrNoServer) {
		t.Errorf("to an unknown server: %v", err)
	}
	first, err := s.Begin(ctx, roster.Switch{To: "db1"}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if again, err := s.Begin(ctx, roster.Switch{To: "db1"}, time.Now()); err != nil || again.ID != first.ID {
		t.Errorf("the same switch again: %+v, %v", again, err)
	}
	if _, err := s.Begin(ctx, roster.Switch{To: "db2"}, time.Now()); !errors.Is(err, roster.ErrBusy) {
		t.Errorf("another switch at the same time: %v", err)
	}
	fenced := first.Next(nil, 0)
	if err := s.Save(ctx, first.Step, fenced); err != nil {
		t.Fatal(err)
	}
	if err := s.Save(
		ctx,
		first.Step,
		first.Next(errors.New("too late"), 0),
	); err != nil { // of a leader that was replaced
		t.Fatal(err)
	}
	if last, _ := s.Switch(); last.Step != fenced.Step {
		t.Errorf("a leader that was replaced has put the switch back to %+v", last)
	}
	if err := s.RemoveServer(ctx, "db1"); !errors.Is(err, roster.ErrBusy) {
		t.Errorf("removed while it becomes the source: %v", err)
	}
	if err := s.Save(ctx, fenced.Step, roster.Switch{ID: first.ID, Step: roster.StepFailed}); err != nil {
		t.Fatal(err)
	}
	if err := s.RemoveServer(ctx, "db1"); err != nil {
		t.Error(err)
	}
	other, err := s.Begin(ctx, roster.Switch{To: "db2"}, time.Now())
	if err != nil || other.ID == first.ID {
		t.Errorf("the next switch: %+v, %v", other, err)
	}
	if err := s.Save(ctx, first.Step, first.Next(nil, 0)); err != nil { // late
		t.Fatal(err)
	}
	if last, _ := s.Switch(); last.ID != other.ID {
		t.Errorf("a late step of the first switch counts: %+v", last)
	}
}
