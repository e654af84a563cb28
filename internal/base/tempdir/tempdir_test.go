package tempdir

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

func TestSweepRemovesOnlyAbandoned(t *testing.T) {
	parent := t.TempDir()
	create := func(prefix string) *Dir {
		d, err := New(parent, prefix)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(d.Leave)
		return d
	}
	used, killed, foreign := create("a-"), create("a-"), create("a-of-the-user-")
	killed.Leave()
	foreign.Leave()
	link := filepath.Join(parent, "a-1")
	if err := os.Symlink(foreign.Path, link); err != nil {
		t.Fatal(err)
	}
	err := Sweep(parent, "a-")
	left, _ := filepath.Glob(parent + "/*")
	if want := []string{link, used.Path, foreign.Path}; err != nil || !slices.Equal(left, want) {
		t.Errorf("got %v and %v, want %v", left, err, want)
	}
}

// TestLeaveDuringFork: a new child has a copy of each file descriptor until its exec.
func TestLeaveDuringFork(t *testing.T) {
	d, err := New(t.TempDir(), "a-")
	if err != nil {
		t.Fatal(err)
	}
	inherited, err := syscall.Dup(int(d.lock.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Close(inherited) }()
	d.Leave()
	if d, err = Lock(d.Path); err != nil {
		t.Fatal(err)
	}
	d.Leave()
}
