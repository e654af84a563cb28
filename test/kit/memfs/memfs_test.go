package memfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/seed"
)

// each runs a test on both filesystems, which must behave the same.
func each(t *testing.T, f func(t *testing.T, fs vfs.FS, dir string)) {
	t.Run("OS", func(t *testing.T) { f(t, vfs.OS{}, t.TempDir()) })
	t.Run("memory", func(t *testing.T) { f(t, New(1), "/") })
}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func create(t testing.TB, fs vfs.FS, name, content string) vfs.File {
	t.Helper()
	f, err := fs.Create(name)
	must(t, err)
	_, err = f.WriteAt([]byte(content), 0)
	must(t, err)
	return f
}

func content(t testing.TB, fs vfs.FS, name string) string {
	t.Helper()
	b, err := vfs.ReadFile(fs, name, 1<<30)
	if errors.Is(err, iofs.ErrNotExist) {
		return "none"
	}
	must(t, err)
	return string(b)
}

func TestFiles(t *testing.T) {
	each(t, func(t *testing.T, fs vfs.FS, root string) {
		dir := filepath.Join(root, "a", "b")
		must(t, fs.MkdirAll(dir), fs.MkdirAll(dir))
		name := filepath.Join(dir, "x")
		if _, err := fs.Open(name); !errors.Is(err, iofs.ErrNotExist) {
			t.Errorf("Open: got %v, want not exist", err)
		}
		f := create(t, fs, name, "hello")
		if _, err := fs.Create(name); !errors.Is(err, iofs.ErrExist) {
			t.Errorf("Create: got %v, want exist", err)
		}
		must(t, f.SyncData(), f.Truncate(3), f.Truncate(6), f.Sync(), f.DropCache())
		if got := content(t, fs, name); got != "hel\x00\x00\x00" {
			t.Errorf("got %q", got)
		}
		b := make([]byte, 10)
		if n, err := f.ReadAt(b, 2); n != 4 || !errors.Is(err, io.EOF) {
			t.Errorf("ReadAt across the end: got %d, %v", n, err)
		}
		if n, err := f.ReadAt(b, 100); n != 0 || !errors.Is(err, io.EOF) {
			t.Errorf("ReadAt after the end: got %d, %v", n, err)
		}
		ro, err := fs.Open(name)
		must(t, err)
		if _, err := ro.WriteAt([]byte("x"), 0); err == nil {
			t.Error("a file opened for reading was written")
		}
		other := filepath.Join(dir, "y")
		must(t, create(t, fs, other, "old").Close(), fs.Rename(name, other), fs.SyncDir(dir))
		names, err := fs.ReadDir(dir)
		must(t, err)
		if !slices.Equal(names, []string{"y"}) {
			t.Errorf("got %v, want [y]", names)
		}
		must(t, fs.Remove(other))
		if n, err := ro.ReadAt(b[:3], 0); n != 3 || err != nil || string(b[:3]) != "hel" {
			t.Errorf("a removed file that is open: got %q, %v", b[:n], err)
		}
		must(t, ro.Close(), f.Close())
		if _, err := f.ReadAt(b, 0); !errors.Is(err, iofs.ErrClosed) {
			t.Errorf("closed file: got %v", err)
		}
		if err := fs.Remove(other); !errors.Is(err, iofs.ErrNotExist) {
			t.Errorf("Remove: got %v, want not exist", err)
		}
		if names, err := fs.ReadDir(filepath.Join(root, "a")); err != nil || !slices.Equal(names, []string{"b"}) {
			t.Errorf("folders: got %v, %v, want [b]", names, err)
		}
		if space, err := fs.Space(dir); err != nil || space.Free == 0 || space.Free > space.Total {
			t.Errorf("Space: got %+v, %v", space, err)
		}
	})
}

func TestWritev(t *testing.T) {
	each(t, func(t *testing.T, fs vfs.FS, root string) {
		name := filepath.Join(root, "v")
		f := create(t, fs, name, "0123")
		for _, n := range []int{0, 1, 2, 1023, 1024, 1025, 3000} {
			var bufs [][]byte
			want := []byte("01")
			for i := range n {
				b := bytes.Repeat([]byte{byte(i)}, i%5) // including empty ones
				bufs, want = append(bufs, b), append(want, b...)
			}
			must(t, f.Truncate(2))
			got, err := f.WritevAt(bufs, 2)
			must(t, err)
			if got != len(want)-2 || content(t, fs, name) != string(want) {
				t.Errorf("%d buffers: wrote %d bytes, want %d", n, got, len(want)-2)
			}
		}
		// Large writes are split.
		for _, size := range []int{1<<20 - 1, 1 << 20, 3<<20 + 5} {
			bufs := [][]byte{
				bytes.Repeat([]byte("a"), 100_000),
				bytes.Repeat([]byte("b"), size),
				nil,
				bytes.Repeat([]byte("c"), size),
				[]byte("d"),
			}
			want := "01" + string(bytes.Join(bufs, nil))
			must(t, f.Truncate(2))
			got, err := f.WritevAt(bufs, 2)
			must(t, err)
			if got != len(want)-2 || content(t, fs, name) != want {
				t.Errorf("buffers of %d bytes: wrote %d bytes, want %d, or wrong ones", size, got, len(want)-2)
			}
		}
		must(t, f.Close())
	})
}

func TestLock(t *testing.T) {
	each(t, func(t *testing.T, fs vfs.FS, root string) {
		name := filepath.Join(root, "LOCK")
		lock, err := fs.Lock(name)
		must(t, err)
		if _, err := fs.Lock(name); !errors.Is(err, vfs.ErrLocked) {
			t.Errorf("got %v, want %v", err, vfs.ErrLocked)
		}
		must(t, lock.Close())
		lock, err = fs.Lock(name)
		must(t, err, lock.Close())
	})
}

func TestWriteFile(t *testing.T) {
	each(t, func(t *testing.T, fs vfs.FS, root string) {
		name := filepath.Join(root, "f")
		must(t, vfs.WriteFile(fs, name, []byte("one")), vfs.WriteFile(fs, name, []byte("two")))
		must(t, create(t, fs, name+".tmp", "left over").Close())
		must(t, vfs.WriteFile(fs, name, []byte("three")))
		if got := content(t, fs, name); got != "three" {
			t.Errorf("got %q, want three", got)
		}
		if _, err := vfs.ReadFile(fs, name, 4); err == nil {
			t.Error("a file over the limit: no error")
		}
	})
}

// TestWriteFileIsAtomic lets each step fail, and then crashes. The file must have the old or the
// new content, and the new content if WriteFile returned nil.
func TestWriteFileIsAtomic(t *testing.T) {
	for seed := uint64(0); seed < 300; seed++ {
		m := New(seed)
		must(t, vfs.WriteFile(m, "f", []byte("old")))
		op := []Op{OpCreate, OpWrite, OpSync, OpRename, OpSyncDir, OpOpen}[seed%6]
		m.Fail(op, 1, syscall.EIO)
		err := vfs.WriteFile(m, "f", []byte("new content"))
		if (op == OpOpen) != (err == nil) {
			t.Fatalf("seed %d: got %v", seed, err)
		}
		got := content(t, m.Crash(seed), "f")
		if got != "new content" && (got != "old" || err == nil) {
			t.Errorf("seed %d: after a crash: got %q (error was %v)", seed, got, err)
		}
	}
}

func TestCrashLosesWhatIsNotSynced(t *testing.T) {
	m := New(1)
	must(t, m.MkdirAll("d"))
	f := create(t, m, "d/f", "synced")
	must(t, f.Sync())
	if got := content(t, m.Crash(0), "d/f"); got != "none" {
		t.Errorf("the name was not synced: got %q", got)
	}
	must(t, m.SyncDir("d"))
	_, err := f.WriteAt([]byte("lost"), 0)
	must(t, err, m.Rename("d/f", "d/g"))
	if got := content(t, m.Crash(0), "d/f"); got != "synced" {
		t.Errorf("got %q, want synced", got)
	}
	if got := content(t, m, "d/g"); got != "losted" {
		t.Errorf("alive: got %q, want losted", got)
	}
	must(t, m.SyncDir("d"), f.Sync(), f.Truncate(0))
	if got := content(t, m.Crash(0), "d/g"); got != "losted" {
		t.Errorf("got %q, want losted", got)
	}
}

// TestKillKeepsWhatWasWritten: the next process reads what was written, and loses it if the power
// fails before a sync. It does not see what the killed process does later with its open files.
func TestKillKeepsWhatWasWritten(t *testing.T) {
	m := New(1)
	must(t, m.MkdirAll("d"))
	f := create(t, m, "d/f", "synced")
	must(t, f.Sync(), m.SyncDir("d"))
	_, err := f.WriteAt([]byte("lost"), 0)
	must(t, err, m.Rename("d/f", "d/g"))
	next := m.Kill(1)
	_, err = f.WriteAt([]byte("late"), 0)
	must(t, err, f.Sync(), m.Remove("d/g"), m.SyncDir("d"))
	if got := content(t, next, "d/g"); got != "losted" {
		t.Errorf("the next process: got %q, want losted", got)
	}
	lost := next.Crash(0)
	if got, name := content(t, lost, "d/f"), content(t, lost, "d/g"); got != "synced" || name != "none" {
		t.Errorf("after power loss: got %q and %q, want synced and none", got, name)
	}
	g, err := next.OpenWrite("d/g")
	must(t, err, g.Sync(), next.SyncDir("d"))
	if got := content(t, next.Crash(0), "d/g"); got != "losted" {
		t.Errorf("synced by the next process: got %q, want losted", got)
	}
}

// TestCrashIsSeededAndVaried: the same seed gives the same outcome, and many seeds give all kinds
// of loss.
func TestCrashIsSeededAndVaried(t *testing.T) {
	m := New(1)
	old := strings.Repeat("o", 2000)
	f := create(t, m, "f", old)
	must(t, f.Sync(), m.SyncDir("."))
	_, err := f.WriteAt(bytes.Repeat([]byte{'n'}, 4000), 500)
	must(t, err)
	must(t, create(t, m, "g", "").Close(), create(t, m, "h", "").Close())
	outcomes := map[string]int{}
	for seed := uint64(1); seed <= 200; seed++ {
		c := m.Crash(seed)
		got := content(t, c, "f")
		if again := m.Crash(seed); content(t, again, "f") != got || content(t, again, "g") != content(t, c, "g") {
			t.Fatalf("seed %d gives two outcomes", seed)
		}
		if got[:500] != old[:500] {
			t.Fatalf("seed %d: bytes that were not written changed", seed)
		}
		if i := strings.Trim(got[:min(len(got), 2000)], "on"); i != "" {
			t.Fatalf("seed %d: synced bytes became %q", seed, i)
		}
		switch {
		case got == old:
			outcomes["nothing"]++
		case len(got) == 4500 && !strings.ContainsFunc(got[500:], func(r rune) bool { return r != 'n' }):
			outcomes["everything"]++
		case strings.Contains(got, "on") && strings.Contains(got[500:], "no"):
			outcomes["torn"]++
		}
		outcomes[fmt.Sprint("names ", content(t, c, "g") != "none", content(t, c, "h") != "none")]++
	}
	for _, want := range []string{
		"nothing", "everything", "torn",
		"names true true", "names true false", "names false true", "names false false",
	} {
		if outcomes[want] == 0 {
			t.Errorf("no seed gave %s; got %v", want, outcomes)
		}
	}
}

func TestFailedSync(t *testing.T) {
	m := New(1)
	f := create(t, m, "f", "first")
	must(t, f.Sync(), m.SyncDir("."))
	_, err := f.WriteAt([]byte("SECOND"), 0)
	must(t, err)
	m.Fail(OpSync, 2, syscall.EIO)
	g := create(t, m, "g", "")
	must(t, g.Sync())
	if err := f.Sync(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("got %v, want EIO", err)
	}
	must(t, f.Sync()) // the next sync reports success, as in Linux
	if got := content(t, m, "f"); got != "SECOND" {
		t.Errorf("from the cache: got %q, want SECOND", got)
	}
	if got := content(t, m.Crash(7), "f"); got != "first" {
		t.Errorf("after a crash: got %q, want first", got)
	}
	must(t, f.DropCache())
	if got := content(t, m, "f"); got != "first" {
		t.Errorf("from the disk: got %q, want first", got)
	}
}

func TestFaultsAndLimit(t *testing.T) {
	m := New(3)
	f := create(t, m, "f", "")
	m.Fail(OpWrite, 2, syscall.EIO)
	n1, err1 := f.WriteAt([]byte("ab"), 0)
	n2, err2 := f.WriteAt([]byte("cdefgh"), 2)
	if n1 != 2 || err1 != nil || !errors.Is(err2, syscall.EIO) || n2 > 6 {
		t.Errorf("got %d, %v and %d, %v", n1, err1, n2, err2)
	}
	if got := content(t, m, "f"); got != "abcdefgh"[:2+n2] {
		t.Errorf("got %q, want the %d bytes written", got, 2+n2)
	}
	must(t, f.Truncate(0))
	m.SetLimit(10)
	g := create(t, m, "g", "1234")
	n, err := f.WriteAt(make([]byte, 8), 0)
	if n != 6 || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("full disk: got %d, %v, want 6 and ENOSPC", n, err)
	}
	if _, err := g.WriteAt([]byte("over"), 0); err != nil { // overwriting needs no space
		t.Errorf("overwriting: %v", err)
	}
	if space, _ := m.Space("."); space.Free != 0 || space.Total != 10 {
		t.Errorf("Space: got %+v", space)
	}
	m.SetLimit(-1)
	if !m.Flip("g", 1) || content(t, m, "g") != "mver" || m.Flip("g", 999) || m.Flip("none", 0) {
		t.Errorf("Flip: got %q, want mver", content(t, m, "g"))
	}
}

// memModel is what a file of an FS holds, without shared memory.
type memModel struct {
	live, durable string
	pending       []change
}

func (c change) on(s string) string {
	if c.resizes {
		return (s + strings.Repeat("\x00", max(0, int(c.off)-len(s))))[:c.off]
	}
	data := make([]byte, c.data.size)
	copy(data, c.data.data)
	s += strings.Repeat("\x00", max(0, int(c.off)+len(data)-len(s)))
	return s[:c.off] + string(data) + s[int(c.off)+len(data):]
}

func (f *memModel) onDisk() string {
	s := f.durable
	for _, c := range f.pending {
		s = c.on(s)
	}
	return s
}

// TestStates runs random operations and compares FS with a model. What a crash or the end of
// the process has left must not change later.
func TestStates(t *testing.T) {
	first := seed.Of(t)
	for seed := first; seed < first+30; seed++ {
		rng := rand.New(rand.NewPCG(seed, 6))
		m, model := New(seed), memModel{}
		f, err := m.Create("f")
		must(t, err, m.SyncDir("."))
		left := map[*FS]string{}
		var killed vfs.File
		for range 200 {
			change := change{off: int64(len(model.live))}
			switch what := rng.IntN(12); what {
			case 0, 1, 2: // somewhere else
				change.off = rng.Int64N(100)
				fallthrough
			default:
				if change.resizes = what == 0; change.resizes {
					must(t, f.Truncate(change.off))
				} else {
					p := append(bytes.Repeat([]byte{byte(rng.IntN(4))}, 1+rng.IntN(9)), make([]byte, rng.IntN(9))...)
					_, err := f.WriteAt(p, change.off)
					must(t, err)
					change.data = sparse{p, int64(len(p))}
				}
				model.live = change.on(model.live)
				model.pending = append(model.pending, change)
			case 3, 4:
				must(t, f.Sync())
				model.durable, model.pending = model.onDisk(), nil
			case 5:
				m.Fail(OpSync, 1, syscall.EIO)
				if f.Sync() == nil {
					t.Fatal("a sync that must fail has succeeded")
				}
				model.pending = nil
			case 6:
				must(t, f.DropCache())
				model.live = model.onDisk()
			case 7:
				left[m.Crash(0)] = model.durable
				left[m.Kill(seed)] = model.live
				next := m.Kill(seed)
				if rng.IntN(2) == 0 {
					next = m.Crash(0)
					model = memModel{live: model.durable, durable: model.durable}
				}
				m, killed = next, f
				f, err = m.OpenWrite("f")
				must(t, err)
			}
			m.Crash(rng.Uint64()) // changes nothing
			if killed != nil {    // neither does a process that was killed
				end, _ := killed.Size()
				_, err := killed.WriteAt([]byte("late"), end)
				must(t, err)
			}
			if got := content(t, m, "f"); got != model.live {
				t.Fatalf("seed %d: got %q, want %q", seed, got, model.live)
			}
			if got := content(t, m.Crash(0), "f"); got != model.durable {
				t.Fatalf("seed %d: after a crash: got %q, want %q", seed, got, model.durable)
			}
		}
		for old, want := range left {
			if got := content(t, old, "f"); got != want {
				t.Errorf("seed %d: an older state has changed: got %q, want %q", seed, got, want)
			}
		}
	}
}

// TestAgainstOS runs the same random operations on both.
func TestAgainstOS(t *testing.T) {
	m, root := New(1), t.TempDir()
	rng := seed.Rand(t)
	a, err := m.Create("f")
	must(t, err)
	b, err := vfs.OS{}.Create(filepath.Join(root, "f"))
	must(t, err)
	for range 500 {
		switch rng.IntN(4) {
		case 0:
			size := rng.Int64N(3000)
			must(t, a.Truncate(size), b.Truncate(size))
		case 1:
			must(t, a.Sync(), b.Sync(), a.DropCache(), b.DropCache())
		default:
			p, off := bytes.Repeat([]byte{byte(rng.Uint32())}, 1+rng.IntN(400)), rng.Int64N(3000)
			_, err1 := a.WriteAt(p, off)
			_, err2 := b.WriteAt(p, off)
			must(t, err1, err2)
		}
		if x, y := content(t, m, "f"), content(t, vfs.OS{}, filepath.Join(root, "f")); x != y {
			t.Fatalf("memfs has %d bytes, the OS has %d, and they differ", len(x), len(y))
		}
	}
	must(t, a.Close(), b.Close())
}
