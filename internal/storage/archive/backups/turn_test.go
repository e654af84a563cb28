package backups

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive/store"
)

// virtualFolder gives its objects the virtual time.
type virtualFolder struct {
	store.Store
	dir string
}

func (f virtualFolder) Put(ctx context.Context, name string, body io.Reader) error {
	if err := f.Store.Put(ctx, name, body); err != nil {
		return err
	}
	return os.Chtimes(filepath.Join(f.dir, name), time.Now(), time.Now().Truncate(time.Second))
}

// timer is a machine whose backup takes an hour, and then has a fate.
type timer struct {
	machine, fate string
	begins, yield time.Duration
}

// run reports whether the machine has stored a backup.
func (m timer) run(t *testing.T, dir string) bool {
	time.Sleep(m.begins)
	u := must(open(virtualFolder{store.Folder(dir), dir}, nil).Begin(t.Context(), true))
	defer u.Close()
	turn := Turn{Machine: m.machine, Within: 30 * time.Minute, Yield: m.yield, Waiting: func(string) {}}
	if m.fate != "by hand" && must(u.AwaitTurn(t.Context(), turn)) != nil {
		u.Cancel(t.Context())
		return false
	}
	time.Sleep(time.Hour)
	made := Manifest{History: 1, Position: binlog.Position{File: fileOf(1), Pos: 4}, Committed: time.Now()}
	switch m.fate {
	case "hangs":
		time.Sleep(longestQueue)
	case "fails":
		u.Cancel(t.Context())
		return false
	case "dies":
		return false
	case "stale":
		made.Next = time.Now().Add(-24 * time.Hour)
	}
	must(u.Put(t.Context(), t.TempDir(), made, Details{}, nil))
	return true
}

// TestOvertaken: a machine has died, and somebody has made a backup by hand since. Nobody waits for the first one.
func TestOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := claimed(t, true)
		begin := func() *Upload {
			time.Sleep(time.Minute)
			u := must(open(virtualFolder{store.Folder(dir), dir}, nil).Begin(t.Context(), true))
			u.Close()
			return u
		}
		turn := Turn{Machine: "a", Within: 30 * time.Minute, Waiting: func(id string) { t.Fatalf("waits for %s", id) }}
		must(begin().AwaitTurn(t.Context(), turn))
		made := Manifest{History: 1, Position: binlog.Position{File: fileOf(1), Pos: 4}, Committed: time.Now()}
		must(begin().Put(t.Context(), t.TempDir(), made, Details{}, nil))
		turn.Machine = "b"
		must(begin().AwaitTurn(t.Context(), turn))
	})
}

func TestTurns(t *testing.T) {
	const soon = time.Millisecond // no two machines act at the same virtual time
	second := timer{machine: "b", begins: time.Minute + soon}
	for _, tc := range []struct {
		timers []timer
		want   string // the machines that store a backup, with alternatives
	}{
		{[]timer{{machine: "a"}, {machine: "b", begins: soon}, {machine: "c", begins: 2 * soon}}, "a b c"},
		{[]timer{{machine: "a"}, second}, "a"},
		{[]timer{{machine: "a", yield: 3 * time.Minute}, second}, "b"},
		{[]timer{{machine: "a", yield: 3 * time.Minute}}, "a"},
		{[]timer{{machine: "a", fate: "fails"}, second, {machine: "c", begins: 2*time.Minute + 2*soon}}, "b"},
		{[]timer{{machine: "a", fate: "dies"}, second}, "b"},
		{[]timer{{machine: "a", fate: "hangs"}, second}, "ab"},
		{[]timer{{machine: "a", fate: "stale"}, second}, "ab"},
		{[]timer{{machine: "a", fate: "by hand"}, second}, "ab"},
		{[]timer{{machine: "b"}, second}, "bb"},
		{[]timer{{machine: "a"}, {machine: "b", begins: 2 * time.Hour}}, "ab"},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir, stored := claimed(t, true), make([]string, len(tc.timers))
			var all sync.WaitGroup
			for i, m := range tc.timers {
				all.Go(func() {
					if m.run(t, dir) {
						stored[i] = m.machine
					}
				})
			}
			all.Wait()
			if got := strings.Join(stored, ""); !strings.Contains(" "+tc.want+" ", " "+got+" ") {
				t.Errorf("%+v: got %q, want %s", tc.timers, got, tc.want)
			}
		})
	}
}
