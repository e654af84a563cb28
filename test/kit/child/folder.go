package child

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
)

// Folder is a temporary folder. Remove deletes it. If this process ends without Remove, a small
// helper process deletes the folder.
type Folder struct {
	Path   string
	helper *exec.Cmd
	stdin  io.Closer // when this is closed, the helper removes the folder
	once   sync.Once
	err    error
}

// NewFolder creates a folder in dir, or in the system's folder for temporary files if dir is "".
// Its name begins with prefix.
func NewFolder(dir, prefix string) (*Folder, error) {
	path, err := os.MkdirTemp(dir, prefix)
	if err != nil {
		return nil, fmt.Errorf("make a temporary folder: %w", err)
	}
	f := &Folder{Path: path}
	// Other children may live a moment longer than this process and still write. So the helper
	// tries several times.
	f.helper = exec.Command("/bin/sh", "-c",
		`cat >/dev/null; for i in 1 2 3 4 5 6 7 8 9; do rm -rf -- "$1" && exit; sleep 1; done`,
		"kingbus-remover", path)
	f.helper.Dir = "/"
	f.helper.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not end the helper
	if f.stdin, err = f.helper.StdinPipe(); err == nil {
		err = f.helper.Start()
	}
	if err != nil {
		_ = os.RemoveAll(path)
		return nil, fmt.Errorf("start the helper that removes %s: %w", path, err)
	}
	return f, nil
}

// Remove removes the folder and waits until it is gone. It is idempotent.
func (f *Folder) Remove() error {
	f.once.Do(func() {
		_ = f.stdin.Close()
		if err := f.helper.Wait(); err != nil {
			f.err = fmt.Errorf("remove %s: %w", f.Path, err)
		}
	})
	return f.err
}

// File returns the path of a file in the folder.
func (f *Folder) File(name string) string { return filepath.Join(f.Path, name) }
