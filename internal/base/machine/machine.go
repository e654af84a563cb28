// Package machine changes the set-up of a machine: small files, such as those below /etc, and the units of systemd.
package machine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// Owner is the user and the group of a file or a process.
type Owner struct {
	UID, GID int
	// Groups are all groups of the user. A file has none.
	Groups []int
}

// OwnerOf returns a user with its groups. name may be a number.
func OwnerOf(name string) (*Owner, error) {
	u, err := user.Lookup(name)
	if _, notNumber := strconv.Atoi(name); err != nil && notNumber == nil {
		u, err = user.LookupId(name)
	}
	if err != nil {
		return nil, err
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	o := &Owner{UID: uid, GID: gid}
	groups, _ := u.GroupIds() // the primary group is usually enough
	for _, group := range groups {
		if id, err := strconv.Atoi(group); err == nil {
			o.Groups = append(o.Groups, id)
		}
	}
	return o, errors.Join(uidErr, gidErr)
}

// File is a small file with its content.
type File struct {
	Path, Text string
	Mode       fs.FileMode
	// Owner is nil for the owner of this process.
	Owner *Owner
}

// ReadFile returns a file with its mode and its owner, so that Write can restore or change it.
func ReadFile(path string) (File, error) {
	target, err := follow(path)
	if err != nil {
		return File{}, err
	}
	file, err := os.OpenFile(target, os.O_RDONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return File{}, err
	}
	defer func() { _ = file.Close() }() // only read
	info, err := file.Stat()
	if err != nil {
		return File{}, err
	}
	text, err := io.ReadAll(file)
	f := File{Path: path, Text: string(text), Mode: info.Mode().Perm()}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		f.Owner = &Owner{UID: int(stat.Uid), GID: int(stat.Gid)}
	}
	return f, err
}

// follow returns the target of a symbolic link, and any other path as it is. It refuses the link of another user,
// who could make root read or replace any file with it.
func follow(path string) (string, error) {
	if info, _ := os.Lstat(path); info != nil && info.Mode()&fs.ModeSymlink != 0 {
		if uid := int(info.Sys().(*syscall.Stat_t).Uid); uid != 0 && uid != os.Geteuid() {
			return "", fmt.Errorf("%s is a symbolic link of the user %d: check its target, and run "+
				"`chown -h root` on it", path, uid)
		}
		if target, err := filepath.EvalSymlinks(path); err == nil {
			return target, nil
		}
		return "", fmt.Errorf("the target of the link %s: %w", path, fs.ErrNotExist)
	}
	return path, nil
}

// Write creates or replaces the file durably. Nobody sees it before it is complete, and has its owner and its
// mode. A symbolic link stays, and its target is replaced. Missing directories get the mode 755.
func (f File) Write() error {
	path, err := follow(f.Path)
	if errors.Is(err, fs.ErrNotExist) { // the file replaces a link that leads nowhere
		path = f.Path
	} else if err != nil {
		return err
	}
	dir := filepath.Dir(path)
	if err := makeDir(dir); err != nil {
		return err
	}
	// Servers and systemd choose their files by the suffix, so they ignore one that a crash leaves behind.
	tmp, err := os.CreateTemp(dir, "."+filepath.Base(path)+".part-*")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(tmp.Name()) }() // it is gone after the rename
	_, err = tmp.WriteString(f.Text)
	if f.Owner != nil {
		err = errors.Join(err, tmp.Chown(f.Owner.UID, f.Owner.GID))
	}
	if err := errors.Join(err, tmp.Chmod(f.Mode), tmp.Sync(), tmp.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := os.Rename(tmp.Name(), path); err != nil {
		return err
	}
	return SyncDir(dir)
}

// Replace is Write for an existing file, which keeps its mode. If root calls it, the file also keeps its owner, so
// that a service can still read it.
func Replace(path, text string) error {
	f, err := ReadFile(path)
	if err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		f.Owner = nil
	}
	f.Text = text
	return f.Write()
}

// Remove removes a file durably. A missing file is no error.
func Remove(path string) error {
	switch err := os.Remove(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// makeDir ignores the umask, because services read these directories under their own users.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return errors.Join(os.Chmod(dir, 0o755), SyncDir(filepath.Dir(dir)))
}

// SyncDir makes the names in a directory durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// DropIn returns the path of a drop-in of a service. unit has no suffix, and name ends with .conf.
func DropIn(unit, name string) string { return "/etc/systemd/system/" + unit + ".service.d/" + name }

// Systemctl runs systemctl, and returns its standard output, also with an error.
func Systemctl(ctx context.Context, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "systemctl", args...)
	cmd.Stderr = &stderr
	// Only ctx decides whether Ctrl-C ends the wait for a job. Other users than root may be asked for a password.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: os.Geteuid() == 0}
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("`systemctl %s` has failed: %w: %s", strings.Join(args, " "), err,
			bytes.TrimSpace(stderr.Bytes()))
	}
	return strings.TrimSpace(string(out)), err
}
