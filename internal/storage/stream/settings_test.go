package stream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/wait"
)

func value(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}

// TestSettings applies a series of changes to one state.
func TestSettings(t *testing.T) {
	s := &state{}
	index := uint64(10)
	for i, tc := range []struct {
		command meta.Change
		refused string
		values  string // afterwards, as JSON
	}{
		{change(0, 1, map[string]json.RawMessage{"a": value(1), "b": value("x")}), "", `{"a":1,"b":"x"}`},
		{change(0, 2, map[string]json.RawMessage{"a": value(2)}), "another request", `{"a":1,"b":"x"}`},
		// The first command once more: its answer was lost.
		{change(0, 1, map[string]json.RawMessage{"a": value(1), "b": value("x")}), "", `{"a":1,"b":"x"}`},
		{change(11, 3, map[string]json.RawMessage{"a": json.RawMessage("null"), "c": value([]int{1})}), "",
			`{"b":"x","c":[1]}`},
		{change(14, 4, map[string]json.RawMessage{"none": nil}), "", `{"b":"x","c":[1]}`},
		{change(15, 5, map[string]json.RawMessage{"": value(1)}), "0 bytes", `{"b":"x","c":[1]}`},
		{change(15, 6, map[string]json.RawMessage{strings.Repeat("k", 513): value(1)}), "513 bytes",
			`{"b":"x","c":[1]}`},
		{change(15, 7, map[string]json.RawMessage{"b": value(strings.Repeat("v", 4<<20)), "c": nil}),
			"more than", `{"b":"x","c":[1]}`},
		{change(15, 8, map[string]json.RawMessage{"b": nil, "c": nil}), "", `{}`},
	} {
		index++
		p, err := encodeCommand(kindSettings, 7, tc.command)
		if err != nil {
			t.Fatal(err)
		}
		e, err := s.apply(index, p)
		if err != nil {
			t.Fatal(err)
		}
		if (e.err == nil) != (tc.refused == "") || e.err != nil && !strings.Contains(e.err.Error(), tc.refused) {
			t.Errorf("change %d: %v, want %q", i, e.err, tc.refused)
		}
		if e.err == nil && e.changed != s.settings.Revision {
			t.Errorf("change %d: changed to %d, the revision is %d", i, e.changed, s.settings.Revision)
		}
		if got := string(value(s.settings.Values)); got != tc.values {
			t.Errorf("change %d: %s, want %s", i, got, tc.values)
		}
		b, err := s.encode()
		if err != nil {
			t.Fatal(err)
		}
		back, err := decodeState(b)
		if err != nil || !reflect.DeepEqual(back.settings, s.settings) || back.change != s.change {
			t.Errorf("change %d: from a checkpoint %+v, %v", i, back, err)
		}
	}
}

// TestChangeSettings changes settings on all nodes at once, while the leadership moves. A node that
// is added later must get the settings, and keep them over a restart.
func TestChangeSettings(t *testing.T) { bubble.Test(t, testChangeSettings) }

func testChangeSettings(t *testing.T) {
	var hosts addressBook
	dirs := map[string]string{}
	open := func(name string) *Stream {
		if dirs[name] == "" {
			dirs[name] = t.TempDir()
		}
		cfg := goldenConfig(dirs[name])
		cfg.Cluster.Peering = hosts.peering(t, name)
		cfg.Cluster.Peering.Join = name != "n1"
		return openGolden(t, cfg)
	}
	one := open("n1")
	if _, err := one.Lead(t.Context()); err != nil {
		t.Fatal(err)
	}
	nodes := []*Stream{one, open("n2"), open("n3")}
	for i, s := range nodes[1:] {
		name := fmt.Sprint("n", i+2)
		if err := one.Cluster().Add(t.Context(), name, hosts.address(name)); err != nil {
			t.Fatal(err)
		}
		wait.For(t, name+" votes", func() error {
			if err := one.Cluster().Promote(t.Context(), name); err != nil {
				return err
			}
			return wait.That(s.Status().Node.Voter, "it does not know of its promotion")
		})
	}

	const times = 15
	var group sync.WaitGroup
	for i, s := range nodes {
		group.Go(func() { countUp(t, s, i, times) })
	}
	for range 5 {
		for i, s := range nodes {
			if s.Cluster().Leading() != nil {
				_ = s.Cluster().Transfer(t.Context(), fmt.Sprint("n", (i+1)%3+1))
			}
		}
	}
	group.Wait()
	want := fmt.Sprintf(`{"slots/of 0":%d,"slots/of 1":%d,"slots/of 2":%d,"slots/sum":%d}`,
		times, times, times, 3*times)
	same := func(s *Stream) error {
		got := string(value(s.Settings().Values))
		return wait.That(got == want, "got %s, want %s", got, want)
	}
	for _, s := range nodes {
		wait.For(t, "the settings", func() error { return same(s) })
	}

	four := open("n4")
	if err := one.Cluster().Add(t.Context(), "n4", hosts.address("n4")); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the settings", func() error { return same(four) })
	if err := four.Close(); err != nil {
		t.Fatal(err)
	}
	four = open("n4")
	wait.For(t, "the settings", func() error { return same(four) })

	changeWithoutMajority(t, four, nodes, same)
}

// changeWithoutMajority stops the other nodes. A change must then fail, and leave the settings the same.
func changeWithoutMajority(t *testing.T, left *Stream, others []*Stream, same func(*Stream) error) {
	t.Helper()
	for _, s := range others {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	err := left.ChangeSettings(ctx, left.Settings().Revision, map[string]json.RawMessage{"slots/sum": nil})
	if !errors.Is(err, cluster.ErrNoLeader) && !errors.Is(err, meta.ErrUncertain) || same(left) != nil {
		t.Errorf("without a majority: %v", err)
	}
}

// countUp increments two settings that many times through one node: a number of its own, and a sum
// that all nodes share.
func countUp(t *testing.T, s *Stream, i, times int) {
	for n := 0; n < times; {
		now := s.Settings()
		var sum int
		_ = json.Unmarshal(now.Values["slots/sum"], &sum)
		err := s.ChangeSettings(t.Context(), now.Revision,
			map[string]json.RawMessage{"slots/sum": value(sum + 1), fmt.Sprint("slots/of ", i): value(n + 1)})
		switch {
		case err == nil:
			n++
			if string(s.Settings().Values[fmt.Sprint("slots/of ", i)]) != fmt.Sprint(n) {
				t.Errorf("node %d does not have its own change", i)
			}
		case errors.Is(err, meta.ErrUncertain): // the leader changed
			if err := s.Cluster().CatchUp(t.Context()); err != nil {
				t.Error(err)
				return
			}
			if string(s.Settings().Values[fmt.Sprint("slots/of ", i)]) == fmt.Sprint(n+1) {
				n++
			}
		case !errors.Is(err, meta.ErrChanged):
			t.Errorf("node %d: %v", i, err)
			return
		default: // the node is behind, or another node was faster
			if _, err := s.AwaitSettings(t.Context(), now.Revision); err != nil {
				t.Error(err)
				return
			}
		}
	}
}

// TestSettingsBySnapshot adds a node that gets its state from a peer. The node must report the
// settings in that state, also to callers that already wait for a change.
func TestSettingsBySnapshot(t *testing.T) { bubble.Test(t, testSettingsBySnapshot) }

func testSettingsBySnapshot(t *testing.T) {
	var hosts addressBook
	r := newRig(t, memfs.New(1))
	_ = r.s.Close()
	r.cfg.FS = memfs.New(2)
	r.cfg.Cluster.Peering = hosts.peering(t, "n1")
	r.cfg.Cluster.Peering.Join = false
	r.open()
	r.start()
	if err := r.s.ChangeSettings(t.Context(), 0, map[string]json.RawMessage{"slots/k": value(1)}); err != nil {
		t.Fatal(err)
	}
	for range 4 {
		r.rotate()
		r.transactions(400, 5000)
		r.append(r.w.Rotate(nil, fmt.Sprintf("binlog.%06d", r.n+1)))
	}
	r.rotate()
	r.wait()
	want := r.s.Settings().Revision
	var told atomic.Uint64
	cfg := Config{
		FS:            memfs.New(3),
		Dir:           "data",
		Cluster:       cluster.Config{SegmentBytes: 1 << 20, Peering: hosts.peering(t, "n2")},
		ApplySettings: func(s meta.Settings) { told.Store(s.Revision) },
	}
	two := openGolden(t, cfg)
	awaited := make(chan uint64, 1)
	go func() {
		s, _ := two.AwaitSettings(t.Context(), 0)
		awaited <- s.Revision
	}()
	if err := r.s.Cluster().Add(t.Context(), "n2", hosts.address("n2")); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the settings", func() error {
		return wait.That(told.Load() == want, "told of revision %d, want %d", told.Load(), want)
	})
	if got := <-awaited; got != want {
		t.Errorf("AwaitSettings returned revision %d, want %d", got, want)
	}
}

func change(revision, number uint64, values map[string]json.RawMessage) meta.Change {
	return meta.Change{Revision: revision, Number: number, Values: values}
}
