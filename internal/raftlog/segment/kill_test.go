package segment

import (
	"errors"
	"testing"

	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/need"
)

// TestKilledThenPowerLoss kills the process at every moment of an operation. Then the power fails
// at every moment of the next Open, which must not rely on data that was only in the cache.
func TestKilledThenPowerLoss(t *testing.T) {
	need.NoRace(t)
	keys := newRing(t).Ring
	for name, tc := range map[string]struct {
		do    func(l *Log) error
		after []Entry // expected entries after the operation has finished
		prev  uint64  // index of the entry before the log after the operation
		last  uint64  // entries up to this index survive
	}{
		"append": {func(l *Log) error {
			if _, err := l.Append(longEntries(45)[30:]); err != nil {
				return err
			}
			return l.Sync()
		}, longEntries(45), 0, 30},
		"first key": {func(l *Log) error {
			l.opt.Keys = keys
			_, err := l.Append(longEntries(33)[30:])
			return errors.Join(err, l.Sync())
		}, longEntries(33), 0, 30},
		"first key, empty segment": {func(l *Log) error {
			l.opt.Keys = keys
			_, err := l.Append(longEntries(22)[20:])
			return errors.Join(err, l.Sync())
		}, longEntries(22), 0, 20},
		"truncate": {func(l *Log) error { return l.truncateAfter(12) }, baseEntries()[:12], 0, 12},
		"drop":     {func(l *Log) error { return l.DropBefore(30) }, baseEntries()[20:], 20, 30},
		"reset":    {func(l *Log) error { return l.ResetTo(50, 9) }, nil, 50, 50},
	} {
		t.Run(name, func(t *testing.T) {
			fs, opt := base(t)
			var killed []*memfs.FS
			working := false
			l, _ := mustOpen(t, watched{fs, func() {
				if working {
					killed = append(killed, fs.Kill(1))
				}
			}}, opt)
			working = true
			if err := tc.do(l); err != nil {
				t.Fatal(err)
			}
			killed = append(killed, fs.Kill(1))
			opt.Keys = l.opt.Keys
			for moment, fs := range killed {
				states := crashes(t, fs, func(watch vfs.FS) {
					l, _, err := Open(watch, dir, opt)
					if err != nil {
						t.Fatalf("killed at moment %d: %v", moment, err)
					}
					mustClose(t, l)
				})
				for i, after := range states {
					l, _, err := Open(after, dir, opt)
					if err != nil {
						t.Fatalf("killed at moment %d, power loss %d: %v", moment, i, err)
					}
					checkSurvivors(t, l, tc.after, tc.prev, tc.last)
					mustClose(t, l)
					if t.Failed() {
						t.Fatalf("killed at moment %d, power loss %d", moment, i)
					}
				}
			}
		})
	}
}

// checkSurvivors checks that a log made by base holds its entries up to last at least, or what a
// finished operation leaves: after, behind the entry prev.
func checkSurvivors(t *testing.T, l *Log, after []Entry, prev, last uint64) {
	t.Helper()
	got, err := readAll(l, l.FirstIndex())
	if err != nil {
		t.Fatal(err)
	}
	if l.FirstIndex() > prev && len(got) == 0 && len(after) == 0 {
		return
	}
	all := longEntries(45)
	for _, e := range got {
		if !same(e, all[e.Index-1]) {
			t.Errorf("entry %d is wrong", e.Index)
		}
	}
	if l.LastIndex() < min(last, 30) || l.FirstIndex() > max(prev, 20)+1 {
		t.Errorf("got entries %d to %d", l.FirstIndex(), l.LastIndex())
	}
}
