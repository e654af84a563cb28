package backups

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/test/kit/formattest"
)

func noon(n int) time.Time { return day(n).Add(12 * time.Hour) }

// looks lets one node look at the source at noon of some days. The last look finds the needs.
func (w *week) looks(days []int, needs ...Need) {
	var previous Look
	for i, n := range days {
		now := Look{Began: noon(n), Ended: noon(n).Add(time.Second)}
		if i == len(days)-1 {
			now.Needs = needs
		}
		w.Needs, previous = new(w.Needs.With(previous, now)), now
	}
}

// writes lets a version write the files from a day on.
func (w *week) writes(version string, from int) {
	w.Binlog.Version = version
	for i := from - 1; i < len(w.Head); i++ {
		w.Head[i].Source.Version = version
	}
}

func TestReplayable(t *testing.T) {
	rocks := NeedsPlugin("rocksdb")
	for name, c := range map[string]struct {
		change func(*week)
		want   string
	}{
		"nothing":         {func(w *week) { w.looks([]int{1, 9}) }, "2-now"},
		"a patch release": {func(w *week) { w.writes("8.0.41", 5) }, "2-now"},
		"an upgrade":      {func(w *week) { w.writes("8.4.2", 5) }, "2-4 6-6 8-8"},
		"an upgrade, and a new backup": {func(w *week) {
			w.writes("8.4.2", 5)
			w.on(6).Server.Version, w.on(8).Server.Version = "8.4.2", "8.4.2"
		}, "2-4 6-now"},
		"an upgrade in the open file": {func(w *week) { w.writes("8.4.2", 9) }, "2-8"},
		"back to the old version":     {func(w *week) { w.writes("8.4.2", 3); w.writes("8.0.40", 4) }, "2-2 4-now"},
		"cold binlog":                 {func(w *week) { w.Cold = fileOf(6) }, "8-now"},
		"cold backups":                {func(w *week) { w.on(2).Cold, w.on(4).Cold = true, true }, "6-now"},
		"a tablespace":                {func(w *week) { w.looks([]int{8, 9}, NeedsOutside) }, "2-8"},
		"a tablespace that is gone": {func(w *week) {
			w.looks([]int{8, 9}, NeedsOutside)
			w.looks([]int{9})
		}, "2-8"},
		"a tablespace, and a new backup": {func(w *week) { w.looks([]int{4, 5}, NeedsOutside) }, "2-4 6-now"},
		"the backup of a stalled replica": {func(w *week) {
			w.looks([]int{6, 7}, NeedsOutside)
			w.on(8).Committed, w.on(8).Next = day(6), noon(6)
		}, "2-6"},
		"an unknown time": {func(w *week) { w.looks([]int{7}, NeedsKeys) }, "2-6 8-now"},
		"the backup has keys": {func(w *week) {
			w.looks([]int{9}, NeedsKeys)
			w.on(8).Keyring = "keys"
		}, "2-6 8-now"},
		"a new plugin":                {func(w *week) { w.looks([]int{8, 9}, rocks) }, "2-8"},
		"a plugin, and older backups": {func(w *week) { w.looks([]int{9}, rocks) }, "2-now"},
		"a plugin that the backup has": {func(w *week) {
			w.looks([]int{7, 9}, rocks)
			w.on(8).Plugins = map[string]string{"rocksdb": "ha_rocksdb.so"}
		}, "2-7 8-now"},
		"another node has seen it first": {func(w *week) {
			w.looks([]int{7}, NeedsOutside)
			w.Needs = new(w.Needs.With(Look{Began: day(7), Ended: day(7)}, Look{Needs: []Need{NeedsOutside}}))
		}, "2-7 8-now"},
		"many changes": {func(w *week) {
			w.looks([]int{2, 3}, NeedsOutside)
			for i := range 2 * maxChanges {
				w.looks([]int{2, 3}, NeedsPlugin(fmt.Sprint(i)))
			}
		}, "2-2 4-now"},
	} {
		w := newWeek()
		for i := range w.Backups {
			w.Backups[i].Server.Version = "8.0.40"
		}
		w.writes("8.0.40-log", 1)
		c.change(w)
		plain := *w
		plain.Needs, plain.Head = nil, slices.Clone(w.Head)
		plain.Cold, plain.Backups = "", slices.Clone(w.Backups)
		for i := range plain.Backups {
			plain.Backups[i].Cold = false
		}
		plain.writes("", 1)
		_, before, _ := strings.Cut(plain.String(), " | ")
		got, removed, _ := strings.Cut(w.String(), " | ")
		if got != c.want || removed != before {
			t.Errorf("%s: got %s, want %s; retention removes %s, and without it %s", name, got, c.want, removed, before)
		}
		if s := w.Judge(w.Binlog).Summary(w.Now); !s.Last().Present() && !strings.Contains(s.Limit, ": it") ||
			w.Needs != nil && len(w.Needs.Changes) > maxChanges {
			t.Errorf("%s: the limit is %q, after %+v", name, s.Limit, w.Needs)
		}
	}
}

// TestNeedsRecord: looks that find nothing new must not change the settings of the cluster.
func TestNeedsRecord(t *testing.T) {
	formattest.Check[Needs](t, formats.Setting, formats.NeedsKey)
	w := newWeek()
	w.looks([]int{1, 2}, NeedsKeys)
	same := Look{[]Need{NeedsKeys}, noon(2), noon(2)}
	for _, previous := range []Look{same, {}} {
		if got := w.Needs.With(
			previous,
			Look{same.Needs, noon(3), noon(3)},
		); !slices.Equal(
			got.Changes,
			w.Needs.Changes,
		) {
			t.Errorf("got %+v, want %+v", got, w.Needs)
		}
	}
}
