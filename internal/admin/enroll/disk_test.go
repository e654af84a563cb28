package enroll

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"kingbus/internal/base/machine"
)

// TestArchiveWarnings: the package lets each machine choose the id of its user, and NFS compares ids.
func TestArchiveWarnings(t *testing.T) {
	uid, gid := os.Getuid(), os.Getgid()
	owner, stranger := machine.Owner{UID: uid, GID: gid}, machine.Owner{UID: uid + 1, GID: gid + 1}
	member := machine.Owner{UID: uid + 1, GID: gid + 1, Groups: []int{gid}}
	for _, tc := range []struct {
		service    machine.Owner
		top, below fs.FileMode
		warnings   int
	}{
		{owner, 0o750, 0o750, 0},
		{stranger, 0o755, 0o777, 1},
		{stranger, 0o777, 0o750, 1},
		{stranger, 0o777, 0o777, 0},
		{member, 0o770, 0o750, 1},
		{member, 0o770, 0o770, 0},
	} {
		top := t.TempDir()
		below := filepath.Join(top, "state")
		if err := errors.Join(os.Chown(top, -1, gid), os.Mkdir(below, 0o700), os.Chmod(below, tc.below),
			os.Mkdir(filepath.Join(top, "lost+found"), 0o700), os.Chmod(top, tc.top)); err != nil {
			t.Fatal(err)
		}
		if got := (Machine{Service: &tc.service}).ArchiveWarnings("file://" + top); len(got) != tc.warnings {
			t.Errorf("%+v: %q", tc, got)
		}
	}
}
