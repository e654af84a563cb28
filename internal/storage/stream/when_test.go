package stream

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/raftlog/meta"
	"kingbus/test/kit/memfs"
)

// testClock is the clock of a node. It only moves when a test sets it.
type testClock struct{ seconds atomic.Int64 }

func (c *testClock) now() time.Time { return time.Unix(c.seconds.Load(), 0) }

// clockRig returns a rig with five files, whose events are an hour old. One file ends each minute.
// With future, the second file has an event of next year. The setting "slots/s" keeps a file.
func clockRig(t *testing.T, future bool) (*rig, *testClock) {
	t.Helper()
	r, clock := newRig(t, memfs.New(1)), new(testClock)
	if err := r.s.Close(); err != nil {
		t.Fatal(err)
	}
	const start = 1700000000
	clock.seconds.Store(start)
	r.cfg.FS, r.cfg.Now = memfs.New(2), clock.now
	var limits testLimits
	r.cfg.Retention = limits.retention
	r.cfg.Kept = func(now meta.Settings) []string {
		return []string{strings.Trim(string(now.Values["slots/s"]), `"`)}
	}
	r.open()
	if _, err := r.s.Lead(t.Context()); err != nil {
		t.Fatal(err)
	}
	l, err := r.s.StartLink(t.Context(), Source{UUID: testUUID.String(), ServerID: 7, ClockAhead: -3600})
	if err != nil {
		t.Fatal(err)
	}
	r.follow(l)
	for n := range 5 {
		r.w.Time = uint32(clock.seconds.Load() - 3600)
		r.rotate()
		if n == 1 && future {
			r.w.Time += 365 * 86400
		}
		r.transactions(1, 100)
		r.w.Time = uint32(clock.seconds.Load() - 3600)
		r.append(r.w.Rotate(nil, fmt.Sprintf("binlog.%06d", r.n+1)))
		if n < 4 {
			clock.seconds.Add(60)
		}
	}
	r.wait()
	r.ledForLong(&limits)
	limits.now.Store(&Retention{Age: 600 * time.Second})
	return r, clock
}

// TestRetentionFutureEvent: a session of the source has set its TIMESTAMP to next year for one
// statement. The file expires with the others. Otherwise, it and all later files stay for a year.
func TestRetentionFutureEvent(t *testing.T) {
	r, clock := clockRig(t, true)
	clock.seconds.Add(3600)
	for _, ends := range []string{"stored", "missing, as before format 4"} {
		if got := r.s.expired().Keep; got != "binlog.000005" {
			t.Errorf("the ends are %s: retention keeps the files from %q on, want binlog.000005", ends, got)
		}
		r.s.mu.Lock()
		for i := range r.s.state.files {
			r.s.state.files[i].ended = 0
		}
		r.s.mu.Unlock()
	}
}

// TestLateSource: the clock of the source is an hour late. Ages count by kingbus's clock, in
// retention, purges and searches. Points in time mean the timestamps of the binlog.
func TestLateSource(t *testing.T) {
	r, clock := clockRig(t, false)
	if got := r.s.expired().Keep; got != "" {
		t.Errorf("retention removes the files before %s, which are seconds old", got)
	}
	for _, tc := range []struct {
		when   When
		purged string // the oldest file after a purge
		found  string // the file in which a search ends
	}{
		{Ago(time.Hour), "binlog.000001", "binlog.000001"},
		{Ago(125 * time.Second), "binlog.000002", "binlog.000003"},
		{Ago(0), "binlog.000005", "binlog.000005"},
		{At(clock.now().Add(-time.Hour - 125*time.Second)), "binlog.000003", "binlog.000003"},
		{At(clock.now().Add(-2 * time.Hour)), "binlog.000001", "binlog.000001"},
	} {
		plan, err := r.s.PlanPurge("", tc.when)
		if err != nil || plan.Keep != tc.purged {
			t.Errorf("%+v: a purge keeps %s, %v, want %s", tc.when, plan.Keep, err, tc.purged)
		}
		place, err := r.s.FindTime(t.Context(), tc.when)
		if err != nil || place.Position.File != tc.found {
			t.Errorf("%+v: found %v, %v, want %s", tc.when, place, err, tc.found)
		}
	}
	if place, err := r.s.FindTime(t.Context(), At(clock.now().Add(-time.Minute))); !errors.Is(err, ErrNotYet) {
		t.Errorf("a time in the future of the source: %v, %v", place, err)
	}
	clock.seconds.Add(600 - 100)
	if got := r.s.expired().Keep; got != "binlog.000003" {
		t.Errorf("later, retention keeps the files from %q on, want binlog.000003", got)
	}
}

// TestLeaderWithWrongClock: the leader's clock is an hour ahead of those of the other nodes and of the
// source. The source's clock counts as right.
func TestLeaderWithWrongClock(t *testing.T) {
	r, clock := clockRig(t, false)
	for _, node := range []string{"n2", "n3"} {
		right := clock.now().Add(-time.Hour).UnixMilli()
		r.s.receivePeerReport(node, fmt.Appendf(nil, `{"process":"1","clock":%d}`, right))
	}
	src := Source{UUID: testUUID.String(), ServerID: 7, ClockAhead: -3600}
	if _, err := r.s.StartLink(t.Context(), src); err != nil {
		t.Fatal(err)
	}
	if got := r.s.Status().Source.ClockAhead; got != 0 {
		t.Errorf("the source's clock is %d s ahead", got)
	}
}

// TestEnded: when files ended, with leaders whose clocks are wrong, and for files from before
// format 4.
func TestEnded(t *testing.T) {
	const now = 1000
	for _, tc := range []struct {
		name  string
		files [][2]int64 // stored end, newest timestamp
		want  []int64
	}{
		{"no file", nil, nil},
		{"the current file", [][2]int64{{0, 500}}, []int64{0}},
		{"as stored", [][2]int64{{300, 1}, {400, 2}, {0, 3}}, []int64{300, 400, 0}},
		{"a clock in the future", [][2]int64{{300, 1}, {5000, 1}, {6000, 1}, {400, 1}, {0, 1}},
			[]int64{300, 400, 400, 400, 0}},
		{"it still is", [][2]int64{{300, 1}, {5000, 1}, {0, 1}}, []int64{300, now, 0}},
		{"a late clock", [][2]int64{{300, 1}, {7, 1}, {8, 1}, {400, 1}, {0, 1}}, []int64{300, 400, 400, 400, 0}},
		{"before the upgrade", [][2]int64{{0, 100}, {0, 200}, {400, 1}, {0, 1}}, []int64{100, 200, 400, 0}},
		{"with a timestamp in the future", [][2]int64{{0, 100}, {0, 9000}, {0, 300}, {0, 400}},
			[]int64{100, 300, 300, 0}},
		{"without events", [][2]int64{{0, 0}, {0, 300}, {0, 0}}, []int64{300, 300, 0}},
	} {
		s := &state{}
		for _, f := range tc.files {
			s.files = append(s.files, file{ended: f[0], written: uint32(f[1])})
		}
		var got []int64
		for _, f := range s.list(time.Unix(now, 0)) {
			got = append(got, f.Ended)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}

// TestEndedAfterPurge: the clock was late when two files ended. They do not expire at once when the
// older file is gone that shows this.
func TestEndedAfterPurge(t *testing.T) {
	s := &state{}
	for i, f := range []file{{ended: 300}, {ended: 7, written: 350}, {ended: 8, written: 360}, {ended: 400}, {}} {
		f.number = uint32(i + 1)
		s.add(f)
	}
	s.drop(1)
	var got []int64
	for _, f := range s.list(time.Unix(1000, 0)) {
		got = append(got, f.Ended)
	}
	if want := []int64{350, 360, 400, 0}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// TestClock: one wrong clock of three has no effect.
func TestClock(t *testing.T) {
	own := time.Unix(1000, 0)
	s := New(Config{Now: func() time.Time { return own }})
	report := func(node string, clock int) {
		s.receivePeerReport(node, fmt.Appendf(nil, `{"process":"1","clock":%d}`, clock*1000))
	}
	want := func(what string, seconds int64) {
		t.Helper()
		if got := s.clock().Unix(); got != seconds {
			t.Errorf("%s: %d, want %d", what, got, seconds)
		}
	}
	want("alone", 1000)
	report("n2", 900)
	want("two nodes", 900)
	report("n2", 90_000)
	want("two nodes", 1000)
	report("n3", 2000)
	want("this clock is late", 2000)
	report("n2", 1)
	want("this clock is in the middle", 1000)
	own = time.Unix(1_000_000, 0)
	want("this clock was changed since the last reports", 2000)
}
