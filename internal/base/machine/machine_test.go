package machine

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestWrite(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))
	dir := t.TempDir()
	target, link := filepath.Join(dir, "new", "my.cnf"), filepath.Join(dir, "link")
	if err := (File{Path: target, Text: "old", Mode: 0o644}).Write(); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(target, link); err != nil {
		t.Fatal(err)
	}
	if err := (File{Path: link, Text: "new", Mode: 0o640}).Write(); err != nil {
		t.Fatal(err)
	}
	if f, err := ReadFile(target); err != nil || f.Text != "new" || f.Mode != 0o640 {
		t.Errorf("the target of the link is %+v, %v", f, err)
	}
	info, err := os.Stat(filepath.Dir(target))
	if files, _ := os.ReadDir(filepath.Dir(target)); err != nil || info.Mode().Perm() != 0o755 || len(files) != 1 {
		t.Errorf("the directory is %v with %v, %v", info, files, err)
	}
}
