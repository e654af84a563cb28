package scratch

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestWatchSpace: a fast writer is ended before the node notices it. A disk that is only low ends nothing.
func TestWatchSpace(t *testing.T) {
	const floor = 1 << 30
	for _, c := range []struct{ free, perMillisecond uint64 }{
		{100 << 30, 3 << 20}, {2 << 30, 1 << 20}, {floor / 2, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began := time.Now()
			free := func() uint64 { return c.free - uint64(time.Since(began).Milliseconds())*c.perMillisecond }
			err := watchSpace(ctx, "d", func(string) (uint64, uint64) { return free(), floor })
			if (err != nil) != (c.perMillisecond > 0) || err != nil && (free() > floor || free() < floor-usualReserve) {
				t.Errorf("%+v: got %v with %d bytes free", c, err, free())
			}
		})
	}
}

// TestNeed: the reserve of a node counts on its disk, and not for a restore.
func TestNeed(t *testing.T) {
	dir := t.TempDir()
	room := &Room{DataDir: dir, Reserve: 1 << 60}
	if err := room.Need(dir, 1); err == nil || !strings.Contains(err.Error(), "stay free") {
		t.Errorf("got %v", err)
	}
	room.DataDir = "/proc"
	if _, floor := room.measure(dir); floor <= usualReserve || floor >= room.Reserve {
		t.Errorf("%d bytes stay free on another disk", floor)
	}
	if err := (*Room)(nil).Need(dir, 1); err != nil {
		t.Error(err)
	}
}

// TestRoomier: temporary files move only from a disk that is low, and only to one with more room.
func TestRoomier(t *testing.T) {
	for _, c := range []struct {
		tmp, work uint64 // free MiB
		want      string
	}{{500, 9000, "work"}, {1500, 9000, "work"}, {5000, 9000, "tmp"}, {1500, 1500, "tmp"}, {500, 900, "tmp"}} {
		got := roomier("tmp", "work", func(dir string) (uint64, uint64) {
			if dir == "tmp" {
				return c.tmp << 20, 1 << 30
			}
			return c.work << 20, 1 << 30
		})
		if got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
