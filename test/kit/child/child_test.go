package child

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestFolderIsRemoved(t *testing.T) {
	f, err := NewFolder(t.TempDir(), "x-")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(f.File("x"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := f.Remove(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := os.Stat(f.Path); !os.IsNotExist(err) {
		t.Errorf("%s is still there: %v", f.Path, err)
	}
}

func TestProcess(t *testing.T) {
	for name, end := range map[string]func(*Process){
		"kill":              (*Process).Kill,
		"stop":              func(p *Process) { _ = p.Stop(time.Minute) }, // a sleep that is stopped fails
		"stop while paused": func(p *Process) { p.Pause(); _ = p.Stop(time.Minute) },
	} {
		p, err := Start(exec.Command("sleep", "1000"))
		if err != nil {
			t.Fatal(err)
		}
		if p.Ended() {
			t.Errorf("%s: it has ended before", name)
		}
		end(p)
		if !p.Ended() || p.Err == nil {
			t.Errorf("%s: ended: %v, %v", name, p.Ended(), p.Err)
		}
	}
	if _, err := Start(exec.Command(filepath.Join(t.TempDir(), "none"))); err == nil {
		t.Error("a program that does not exist was started")
	}
}

// TestFreePort: the ports differ, and another process gets others.
func TestFreePort(t *testing.T) {
	seen := map[int]bool{}
	for range rangeSize / 2 {
		port, err := FreePort()
		if err != nil {
			t.Fatal(err)
		}
		if seen[port] {
			t.Errorf("port %d was given twice", port)
		}
		seen[port] = true
	}
	if l, err := listen(ports.first); err == nil {
		_ = l.Close()
		t.Error("another process can take the same range")
	}
}
