package store

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
)

// TestPermissionErrors: an error names the user of the process, and the step that is missing.
func TestPermissionErrors(t *testing.T) {
	f := &folder{t.TempDir()}
	for cause, want := range map[syscall.Errno]string{
		syscall.EACCES: userName(os.Geteuid()) + " lacks permissions", syscall.EROFS: "ReadWritePaths=" + f.dir + " ",
	} {
		if err := f.explain(cause); !errors.Is(err, cause) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	for id, want := range map[int]string{0: "the user root (id 0)", 1234567: "the user with the id 1234567"} {
		if got := userName(id); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for _, c := range []struct {
		mode  fs.FileMode
		group int
		want  string
	}{
		{0o750, 2500, "mode 2770"}, {0o775, 0, "mode 2770"},
		{0o770, 2500, "add that user to the group with the id 2500"}, {0o770, 100, "chgrp -R 100"},
	} {
		if got := groupAdvice(c.mode, c.group, []int{100}); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
