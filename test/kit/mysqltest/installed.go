package mysqltest

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/base/input"
	"kingbus/test/kit/child"
	"kingbus/test/kit/need"
)

// OpenDir returns a temporary directory that all users can enter. A scratch server does not run as root,
// so it cannot use t.TempDir.
func OpenDir(t testing.TB) string {
	t.Helper()
	return openDir(t, "")
}

func openDir(t testing.TB, parent string) string {
	t.Helper()
	folder, err := child.NewFolder(parent, "kingbus-open-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = folder.Remove() })
	if err := os.Chmod(folder.Path, 0o755); err != nil {
		t.Fatal(err)
	}
	return folder.Path
}

// Installed returns the path of a mysqld for the flag --mysqld: see Server.Install. It has small buffers,
// and args.
func Installed(t testing.TB, flavour Flavour, args ...string) string {
	t.Helper()
	need.Servers(t)
	s, err := Find(t.Context(), flavour, nil)
	if err != nil {
		need.Lacks(t, err)
	}
	args = append(args, "--innodb-use-native-aio=OFF")
	if s.Flavour.Since80() {
		args = append(args, "--innodb-flush-method=nosync", "--innodb-log-buffer-size=4M", smallDoublewrite,
			"--performance-schema-digests-size=100", "--performance-schema-error-size=0",
			"--performance-schema-events-statements-history-long-size=0")
	}
	path, err := s.Install(openDir(t, "/var/tmp"), args...) // usually on the file system of the cache
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// OpenPlugins returns Options.Through for a MariaDB whose plugins each user can read. mariadb-backup loads the
// plugin for keys from the directory that the server names. mysqld is a result of Installed.
func OpenPlugins(mysqld string) []string {
	dirs, _ := filepath.Glob(filepath.Dir(mysqld) + "/*/root/usr/lib/mysql/plugin")
	if len(dirs) == 0 { // a server of the system
		return nil
	}
	return []string{"/bin/sh", "-c", `exec "$@" --plugin-dir="$0"`, dirs[0]}
}

// Install writes a script into dir that runs the server with args, and returns its path. A MariaDB also gets
// mariadb-backup. The cache is usually in a private home, so dir gets links to its files, or copies.
func (s *Server) Install(dir string, args ...string) (string, error) {
	cache, err := cacheDir()
	if err != nil {
		return "", err
	}
	if inside, cached := strings.CutPrefix(s.mysqld, cache+"/"); cached {
		name, _, _ := strings.Cut(inside, "/")
		const script = `cp -al "$1" "$2" || { rm -rf "$2" && cp -a "$1" "$2"; }`
		cmd := exec.Command("/bin/sh", "-c", script, "sh", filepath.Join(cache, name), filepath.Join(dir, name))
		if err := runLines(cmd, func(string) {}); err != nil {
			return "", err
		}
	}
	quoted := func(words ...[]string) (line string) {
		for _, word := range slices.Concat(words...) {
			line += " " + input.Shell(strings.ReplaceAll(word, cache, dir))
		}
		return line
	}
	write := func(name, program string, last ...[]string) error {
		text := "#!/bin/sh\nexec" + quoted(s.loader, []string{program}) + ` "$@"` + quoted(last...) + "\n"
		return child.WriteScript(filepath.Join(dir, name), text, 0o755)
	}
	if s.Flavour.MariaDB() {
		for _, tool := range []string{"mariadb-backup", "mbstream"} {
			if err := write(tool, s.tools.find(tool)); err != nil {
				return "", err
			}
		}
	}
	return filepath.Join(dir, "mysqld"), write("mysqld", s.mysqld, s.args, args)
}

// Readable is MakeReadable for a test.
func Readable(t testing.TB, inst *Instance) {
	t.Helper()
	if err := inst.MakeReadable(); err != nil {
		t.Fatal(err)
	}
}

// MakeReadable lets all users read the files that the server has now. kingbus does not run mariadb-backup as root.
func (i *Instance) MakeReadable() error {
	err := filepath.WalkDir(i.DataDir, func(path string, _ fs.DirEntry, err error) error {
		if err = errors.Join(err, os.Chmod(path, 0o755)); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return errors.Join(err, os.Chmod(i.Dir, 0o755))
}
