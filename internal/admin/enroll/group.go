package enroll

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"kingbus/internal/base/input"
)

// ArchiveGroup owns the directory of an archive. It has the same number on all machines, because NFS knows groups
// by their numbers.
const ArchiveGroup = "kingbus-archive"

const (
	defaultGID = 2500
	sharedMode = fs.ModeSetgid | 0o770
)

// LocalGID returns the number of ArchiveGroup on this machine, or 0.
func LocalGID() int {
	g, err := user.LookupGroup(ArchiveGroup)
	if err != nil {
		return 0
	}
	gid, _ := strconv.Atoi(g.Gid) // it is a number on Linux
	return gid
}

// SharedGID returns the number of the group that may write into a directory, or 0.
func SharedGID(dir string) int {
	info, err := os.Stat(dir)
	if err != nil || info.Mode()&0o070 != 0o070 {
		return 0
	}
	return int(info.Sys().(*syscall.Stat_t).Gid)
}

// ShareArchive gives an empty directory to a group, and adds the service to that group. If gid is 0, it keeps a
// group that has the directory already. Without a service, it does nothing.
func (m Machine) ShareArchive(ctx context.Context, dir string, gid int) error {
	if m.Service == nil {
		return nil
	}
	has := SharedGID(dir)
	gid = cmp.Or(gid, has, LocalGID(), defaultGID)
	if err := m.CheckGroup(gid); err != nil {
		return fmt.Errorf("nothing was changed: %w. Or choose another number with --archive-gid", err)
	}
	if gid == has {
		return m.JoinGroup(ctx, gid)
	}
	byHand := fmt.Sprintf("`chgrp %d %s; chmod 2770 %[2]s`", gid, input.Shell(dir))
	if err := CheckMounted(dir); err != nil {
		return fmt.Errorf("nothing was changed: %w. If you do want to use this disk, first run %s", err, byHand)
	}
	_, err := os.ReadDir(dir) // what root cannot list may not be empty
	if err == nil {
		err = os.Chown(dir, -1, gid)
	}
	if err == nil {
		err = os.Chmod(dir, sharedMode)
	}
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("root may not change the archive's directory, as on an NFS share with root_squash (%w). "+
			"At the NFS server, run %s, with the path that it has there. Then run this command again", err, byHand)
	}
	if err != nil {
		return fmt.Errorf("give the archive's directory to the group %d: %w", gid, err)
	}
	return m.JoinGroup(ctx, gid)
}

// CheckGroup returns an error if JoinGroup could not give ArchiveGroup this number.
func (m Machine) CheckGroup(gid int) error {
	if m.inGroup(gid) {
		return nil
	}
	if g, err := user.LookupGroupId(strconv.Itoa(gid)); err == nil && g.Name != ArchiveGroup {
		return fmt.Errorf("the archive needs the group number %d, which belongs to %s on this machine. If that group "+
			"may use the archive, run `usermod -aG %s kingbus`", gid, g.Name, input.Shell(g.Name))
	}
	if own := LocalGID(); own != 0 && own != gid {
		return fmt.Errorf("the archive needs the group number %d, but %s has %d on this machine. To change that, run "+
			"`groupmod --gid %[1]d %[2]s; usermod -aG %[2]s kingbus`", gid, ArchiveGroup, own)
	}
	return nil
}

// inGroup reports whether the service needs no change to use the group.
func (m Machine) inGroup(gid int) bool {
	return m.Service == nil || gid == 0 || gid == m.Service.GID || slices.Contains(m.Service.Groups, gid)
}

// JoinGroup adds the service to the group with a number. It creates ArchiveGroup if that is missing.
func (m Machine) JoinGroup(ctx context.Context, gid int) error {
	if err := m.CheckGroup(gid); err != nil || m.inGroup(gid) {
		return err
	}
	commands := [][]string{
		{"groupadd", "--gid", strconv.Itoa(gid), ArchiveGroup}, {"usermod", "-aG", ArchiveGroup, "kingbus"},
	}
	if LocalGID() == gid {
		commands = commands[1:]
	}
	for _, c := range commands {
		program, err := exec.LookPath(c[0])
		if err != nil { // after su, PATH lacks sbin
			program = "/usr/sbin/" + c[0]
		}
		if out, err := exec.CommandContext(ctx, program, c[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("`%s`: %w: %s", strings.Join(c, " "), err, bytes.TrimSpace(out))
		}
	}
	m.Service.Groups = append(m.Service.Groups, gid)
	return nil
}

// CheckMounted returns an error if a directory seems to be a mount point without its mount. A node would write the
// archive to the machine's own disk, where the mount hides it later.
func CheckMounted(dir string) error {
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		dir = resolved
	}
	mounts, _ := os.ReadFile("/proc/self/mounts") // without it, nothing is known
	fstab, _ := os.ReadFile("/etc/fstab")         // containers have none
	return checkMounted(dir, string(mounts), string(fstab))
}

func checkMounted(dir, mounts, fstab string) error {
	switch now, wanted := mountPoint(dir, mounts), mountPoint(dir, fstab); {
	case now != "" && len(wanted) > len(now):
		return fmt.Errorf("%s is in /etc/fstab, but is not mounted: run `mount %s`", wanted, input.Shell(wanted))
	case now == "/":
		return fmt.Errorf("%s is on the root file system, and the archive must outlive this machine: mount the "+
			"shared storage there", dir)
	}
	return nil
}

// mountPoint returns the innermost mount point above a directory, from a table in the format of fstab.
func mountPoint(dir, table string) (found string) {
	for line := range strings.Lines(table) {
		f := strings.Fields(line)
		if len(f) < 2 || f[0][0] == '#' {
			continue
		}
		point := filepath.Clean(strings.ReplaceAll(f[1], `\040`, " "))
		if len(point) > len(found) && (point == "/" || strings.HasPrefix(dir+"/", point+"/")) {
			found = point
		}
	}
	return found
}
