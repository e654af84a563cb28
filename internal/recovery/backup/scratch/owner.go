package scratch

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"strconv"
	"syscall"
)

// Owner is the user who runs a scratch server. It is never root.
type Owner struct {
	Name     string
	UID, GID int
}

// FindOwner returns the user of this process, unless that is root. For root, it returns the first that
// exists of: the named user, the owner of dir, mysql, and nobody. named and dir may be "".
func FindOwner(named, dir string) (Owner, error) {
	self := os.Geteuid()
	if named != "" {
		o, err := lookUp(named)
		switch {
		case err != nil:
			return o, fmt.Errorf("--run-as: %w", err)
		case o.UID == 0:
			return o, errors.New("--run-as: the scratch server does not run as root. Name another user")
		case self != 0 && o.UID != self:
			return o, fmt.Errorf("only root can run a server as %s. Use sudo, or leave out --run-as", named)
		}
		return o, nil
	}
	if self != 0 {
		return ownerOf(self, os.Getegid()), nil
	}
	var st syscall.Stat_t
	if syscall.Stat(dir, &st) == nil && st.Uid != 0 {
		o := ownerOf(int(st.Uid), int(st.Gid))
		if known, err := lookUp(o.Name); err == nil { // the directory may have the group root
			return known, nil
		}
		return o, nil
	}
	for _, name := range []string{"mysql", "nobody"} {
		if o, err := lookUp(name); err == nil && o.UID != 0 {
			return o, nil
		}
	}
	return Owner{}, errors.New("the scratch server does not run as root, and there is no user mysql. " +
		"Name a user with --run-as")
}

func lookUp(name string) (Owner, error) {
	u, err := user.Lookup(name)
	if err != nil {
		return Owner{}, err
	}
	uid, badUser := strconv.Atoi(u.Uid)
	gid, badGroup := strconv.Atoi(u.Gid)
	return Owner{Name: name, UID: uid, GID: gid}, errors.Join(badUser, badGroup)
}

func ownerOf(uid, gid int) Owner {
	o := Owner{Name: strconv.Itoa(uid), UID: uid, GID: gid}
	if u, err := user.LookupId(o.Name); err == nil {
		o.Name = u.Username
	}
	return o
}

// Take gives a directory and all its files to the owner. It does nothing unless this process is root.
func (o Owner) Take(dir string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	err = fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if info, err := root.Lstat(name); err == nil { // an overlay copies a file for each chown
			if st := info.Sys().(*syscall.Stat_t); int(st.Uid) == o.UID && int(st.Gid) == o.GID {
				return nil
			}
		}
		return root.Lchown(name, o.UID, o.GID)
	})
	if err = errors.Join(err, root.Close()); err != nil {
		return fmt.Errorf("give %s to the user %s: %w", dir, o.Name, err)
	}
	return nil
}

// WriteFile creates a file that only the owner can read. The file must not exist.
func (o Owner) WriteFile(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.WriteString(text); err == nil && os.Geteuid() == 0 {
		err = f.Chown(o.UID, o.GID)
	}
	return errors.Join(err, f.Close())
}

// credential returns nil if a child keeps the user of this process.
func (o Owner) credential() *syscall.Credential {
	if os.Geteuid() != 0 {
		return nil
	}
	return &syscall.Credential{Uid: uint32(o.UID), Gid: uint32(o.GID)}
}
