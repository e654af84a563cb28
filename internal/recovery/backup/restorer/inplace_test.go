package restorer

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/datacopy"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/stream"
)

// filesOf returns the paths below a directory, with their times and contents.
func filesOf(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err == nil {
			text, _ := os.ReadFile(filepath.Join(dir, name)) // a directory has none
			files[name] = fmt.Sprint(info.ModTime(), string(text))
		}
		return err
	})
	wantError(t, err, "")
	return files
}

// confinedUser returns the --run-as that a clone needs on this machine.
func confinedUser(t *testing.T) string {
	if scratch.Unconfined() == "" {
		return ""
	}
	owner, err := scratch.FindOwner("", "")
	wantError(t, err, "")
	return owner.Name
}

func TestJudgeClone(t *testing.T) {
	write := func(name, text string) func(string, *Request) error {
		return func(dir string, _ *Request) error { return os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600) }
	}
	configured := func(confirmed bool) func(string, *Request) error {
		return func(dir string, r *Request) error {
			r.Clone.Confirmed = confirmed
			return os.WriteFile(r.Mysqld+".options", []byte("--datadir="+dir+"/\n"), 0o600)
		}
	}
	mysql84 := "12345678\x00\x01\x3a\x12" + strings.Repeat("\x00", 50)
	outside := t.TempDir()
	writeFiles(t, outside, "d/o.ibd", "d/t.ibd")
	names := func(path string) func(string, *Request) error {
		return write("mysql.ibd", mysql84+"\x01/x"+outside+path)
	}
	for name, tc := range map[string]struct {
		change func(dir string, r *Request) error
		want   string
	}{
		"a clone":         {write("auto.cnf", ""), ""},
		"the server's":    {configured(false), "add --confirm-clone"},
		"a confirmed one": {configured(true), ""},
		"another version": {write("mysql.ibd", "12345678\x00\x01\x38\xa8"), "the data are of MySQL 8.0.40"},
		"encrypted":       {write("d/t.ibd", strings.Repeat("\x00", 56)+"\x20\x00"), "encrypted data"},
		"a table outside": {write("d/t.isl", "/data/d/t.ibd"), "outside of the data directory"},
		"one of MySQL":    {names("/d/o.ibd"), outside + "/d/o.ibd, which is outside"},
		"a dropped one":   {names("/d/dropped.ibd"), ""},
		"the original's":  {names("/d/t.ibd"), ""},
		"used":            {write(cloneDir, ""), "make a new clone"},
		"a link": {func(dir string, _ *Request) error { return os.Symlink("/data/e", filepath.Join(dir, "e")) },
			"symbolic link"},
		"no data": {func(dir string, _ *Request) error { return os.Remove(filepath.Join(dir, "mysql.ibd")) },
			"is no data directory"},
		"a wrong path": {func(dir string, r *Request) error {
			r.Clone.Dir = dir + "2"
			return nil
		}, "needs the clone of a snapshot"},
	} {
		t.Run(name, func(t *testing.T) {
			top := t.TempDir()
			dir := filepath.Join(top, "clone")
			r := Request{Clone: &Clone{Dir: dir}, Mysqld: filepath.Join(top, "mysqld"), RunAs: confinedUser(t)}
			writeFiles(t, dir, "ibdata1", "undo_001", "undo_002", "d/t.ibd")
			wantError(t, errors.Join(os.Chmod(filepath.Dir(top), 0o755), os.Chmod(top, 0o755),
				os.WriteFile(r.Mysqld, []byte(standIn), 0o755), write("mysql.ibd", mysql84)(dir, nil),
				tc.change(dir, &r)), "")
			before := filesOf(t, top)
			j := &restoreJob{Request: r, from: &archived.Archive{}, clone: &inPlace{}}
			defer j.clone.close()
			wantError(t, j.judgeClone(t.Context(), nil), tc.want)
			if after := filesOf(t, top); !maps.Equal(before, after) {
				t.Errorf("the files were %q, and are %q", before, after)
			}
		})
	}
}

// TestEnclose: whichever step of a restore in place is the last, nothing removes a file of the clone.
func TestEnclose(t *testing.T) {
	dir, self := t.TempDir(), scratch.Owner{UID: os.Getuid(), GID: os.Getgid()}
	files := []string{"binlog.000001", "ca-key.pem", "d/t.ibd", "ibdata1", "lost+found/1", "mysql/db.frm"}
	writeFiles(t, dir, files...)
	clone := &target{path: dir}
	_, err := clone.read()
	wantError(t, errors.Join(err, clone.enclose(self)), "")
	data, old := clone.file(cloneDir, cloneData), clone.file(cloneDir, cloneOld)
	survives := func() {
		t.Helper()
		clone.close()
		clone = &target{path: dir}
		wantError(t, clone.guard(self), "make a new clone") // as an ordinary restore does
		r := &Restored{data: data, release: func() {}}
		wantError(t, errors.Join(r.Close(), scratch.Sweep(dir), scratch.Sweep(clone.file(cloneDir))), "")
		all := slices.Collect(maps.Values(filesOf(t, dir)))
		for _, name := range files { // each has its name as its content
			if !slices.ContainsFunc(all, func(text string) bool { return strings.HasSuffix(text, name) }) {
				t.Fatalf("%s is lost", name)
			}
		}
	}
	survives()
	if top, _ := filepath.Glob(dir + "/*"); len(top) != 4 || !scratch.HasFile(dir, startGuard+"/.") {
		t.Fatalf("got %v, want the guards, %s and lost+found", top, cloneDir)
	}
	writeFiles(t, old, "binlog.index")
	wantError(t, moveFiles(data, old+"/", "binlog.*", "*.pem"), "")
	writeFiles(t, dir, "mysql/in the way")
	wantError(t, clone.fill(data), "move mysql")
	survives()

	wantError(t, errors.Join(os.Remove(clone.file("mysql/in the way")), clone.fill(data)), "")
	pattern, err := clone.leave()
	wantError(t, err, "")
	clone.close()
	prefix := strings.TrimSuffix(filepath.Base(pattern), "*")
	want := []string{
		".", "d", "d/t.ibd", "ibdata1", prefix + "binlog.000001", prefix + "ca-key.pem", "lost+found", "lost+found/1",
		"mysql", "mysql/db.frm",
	}
	if got := slices.Sorted(maps.Keys(filesOf(t, dir))); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAdviseSnapshot(t *testing.T) {
	j := &restoreJob{from: &archived.Archive{}}
	unarchived := errors.Join(&datacopy.UnarchivedError{Err: fmt.Errorf("%w: 0-1-5", restore.ErrUnarchived)})
	purged := &restore.Refusal{Err: fmt.Errorf("after this backup: %w", stream.ErrPurged), Next: "use a newer backup"}
	for want, err := range map[string]error{
		"0-1-5). Use a replica's snapshot, or an older one":                  unarchived,
		"Use a newer snapshot, and a moment after it. kingbus keeps no list": purged,
		"use an older backup. With --in-place, the backup is your snapshot": &restore.Refusal{
			Err: restore.ErrNewer, Next: "use an older backup",
		},
		"the backup's own words": errors.New("the backup's own words"),
	} {
		wantError(t, j.advise(err), want)
	}
}
