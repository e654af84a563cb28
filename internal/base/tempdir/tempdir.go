// Package tempdir creates temporary directories for decrypted data, and removes those of killed processes.
//
// A process holds a lock on its directory. So a directory without a lock is abandoned.
package tempdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// Dir is a locked directory.
type Dir struct {
	Path string
	lock *os.File
	// unwatch ends the process of Watch. It may be nil.
	unwatch func()
}

// New creates a directory in parent that only this user can enter. Its name is the prefix and a number.
func New(parent, prefix string) (*Dir, error) {
	for {
		path, err := os.MkdirTemp(parent, prefix)
		if err != nil {
			return nil, err
		}
		d, err := Lock(path)
		switch {
		case errors.Is(err, syscall.EWOULDBLOCK), errors.Is(err, fs.ErrNotExist): // another Sweep was faster
		case err == nil:
			return d, nil
		default: // the filesystem cannot lock a directory, so no Sweep can either
			f, err := os.Open(path)
			if err != nil {
				return nil, errors.Join(err, os.Remove(path))
			}
			return &Dir{Path: path, lock: f}, nil
		}
	}
}

// Lock takes over an abandoned directory. The error for one that is in use is syscall.EWOULDBLOCK.
func Lock(path string) (*Dir, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	if err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err == nil {
		_, err = os.Lstat(path) // the previous holder may have removed it
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &Dir{Path: path, lock: f}, nil
}

// Abandoned locks and returns the directories of New in parent that no process uses, and that this user may read.
func Abandoned(parent, prefix string) (all []*Dir, err error) {
	entries, err := os.ReadDir(parent)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		number, ours := strings.CutPrefix(e.Name(), prefix)
		if !ours || number == "" || strings.Trim(number, "0123456789") != "" {
			continue
		}
		d, err := Lock(filepath.Join(parent, e.Name()))
		if err == nil {
			all = append(all, d)
		}
	}
	return all, nil
}

// Sweep removes the abandoned directories in parent.
func Sweep(parent, prefix string) error {
	all, failed := Abandoned(parent, prefix)
	for _, d := range all {
		err := d.Remove()
		if err != nil && !errors.Is(err, fs.ErrPermission) {
			failed = fmt.Errorf("remove the directory of an interrupted run: %w", err)
		}
	}
	return failed
}

// watchScript waits for the end of its input, which the death of this process causes. It tries twice, because a dying
// child may still create files. It ignores the signals with which a terminal or systemd ends the remaining processes.
const watchScript = `trap '' HUP INT TERM; read line
command -p rm -rf -- "$DIR" || { command -p sleep 5; command -p rm -rf -- "$DIR"; }`

// Watch starts a process that removes the directory if this process dies before Remove or Leave. It knows only the
// present path, so a renamed directory stays. Sweep remains necessary after a crash of the machine.
func (d *Dir) Watch() error {
	path, err := filepath.Abs(d.Path)
	if err != nil {
		return err
	}
	cmd := exec.Command("/bin/sh", "-c", watchScript)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = "/", []string{"DIR=" + path}, &syscall.SysProcAttr{Setsid: true}
	if _, err = cmd.StdinPipe(); err == nil { // cmd keeps the pipe open until Wait
		err = cmd.Start()
	}
	if err != nil {
		return fmt.Errorf("start the process that removes %s after a kill: %w", path, err)
	}
	d.unwatch = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // it reports the kill
	}
	return nil
}

// Remove removes the directory with all its files. It is idempotent, and d may be nil.
func (d *Dir) Remove() error {
	if d == nil || d.lock == nil {
		return nil
	}
	defer d.Leave()
	return os.RemoveAll(d.Path)
}

// Leave unlocks the directory, and keeps its files. Remove then does nothing. d may be nil.
func (d *Dir) Leave() {
	if d != nil && d.lock != nil {
		if d.unwatch != nil {
			d.unwatch()
		}
		// Close alone does not unlock while a new child has a copy of the file descriptor.
		_ = syscall.Flock(int(d.lock.Fd()), syscall.LOCK_UN)
		_ = d.lock.Close() // nothing was written through it
		d.lock = nil
	}
}
