package machine

import (
	"errors"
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

// TestForeignLink: in a directory of the server's user, a link must not lead root to another file.
func TestForeignLink(t *testing.T) {
	dir := t.TempDir()
	target, link := filepath.Join(dir, "target"), filepath.Join(dir, "link")
	if err := errors.Join(os.WriteFile(target, []byte("old"), 0o600), os.Symlink(target, link)); err != nil {
		t.Fatal(err)
	}
	foreign := os.Lchown(link, os.Geteuid()+1, -1) == nil // only root can give it away
	if f, err := ReadFile(link); (err != nil) != foreign {
		t.Errorf("read %+v, %v", f, err)
	}
	err := File{Path: link, Text: "new", Mode: 0o600}.Write()
	if text, _ := os.ReadFile(target); (err != nil) != foreign || (string(text) == "old") != foreign {
		t.Errorf("the target has %q, %v", text, err)
	}
}
