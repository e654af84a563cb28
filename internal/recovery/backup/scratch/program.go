package scratch

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"kingbus/internal/mysql/version"
)

// Program is an installed mysqld or mariadbd.
type Program struct {
	Path string
	// Version is what the program prints for --version, such as 8.4.2 or 11.8.9-MariaDB.
	Version string

	known *installation // filled at its first use; may be nil
}

var versionLine = regexp.MustCompile(`Ver (\d+\.\d+\.\d+\S*)`)

// Find returns the named server. For "", it searches PATH, and the directories of the usual packages.
func Find(ctx context.Context, named string) (p Program, err error) {
	if named != "" {
		if p.Path, err = firstProgram(named); err != nil {
			return p, fmt.Errorf("--mysqld: %w", err)
		}
	} else if p.Path, err = firstProgram("mariadbd", "mysqld", "/usr/sbin/mariadbd", "/usr/sbin/mysqld",
		"/usr/libexec/mariadbd", "/usr/libexec/mysqld", "/usr/local/mysql/bin/mysqld"); err != nil {
		return p, errors.New("this machine has neither mysqld nor mariadbd. Install the server's package in " +
			"the version of your servers, or name the program with --mysqld")
	}
	cmd := exec.CommandContext(ctx, p.Path, "--no-defaults", "--version")
	cmd.Env = environment()
	out, err := cmd.CombinedOutput()
	if err != nil {
		return p, fmt.Errorf("%s --version: %w: %.500s", p.Path, err, out)
	}
	found := versionLine.FindSubmatch(out)
	if found == nil {
		return p, fmt.Errorf("%s prints no version of MySQL or MariaDB: name the server with --mysqld", p.Path)
	}
	p.Version, p.known = string(found[1]), &installation{}
	if v := version.Of(p.Version); !v.MySQLAtLeast(8, 0, 26) && (!v.MariaDB || !v.AtLeast(10, 5, 0)) {
		return p, fmt.Errorf("%s is %s, and backups need MySQL 8.0.26 or MariaDB 10.5. Name a newer server with "+
			"--mysqld, or use your own backups with `kingbus restore replay`", p.Path, Release(p.Version))
	}
	return p, nil
}

func firstProgram(names ...string) (path string, err error) {
	for _, name := range names {
		if path, err = exec.LookPath(name); err == nil {
			return filepath.Abs(path)
		}
	}
	return "", err
}

// Tool returns the path of another program of the installation.
func (p Program) Tool(name string) (string, error) {
	dir := filepath.Dir(p.Path)
	return firstProgram(filepath.Join(dir, name), filepath.Join(dir, "../bin", name), name)
}

// MariaDB reports whether the program is a MariaDB.
func (p Program) MariaDB() bool { return version.IsMariaDB(p.Version) }

// Opens returns an error unless the program fits a data directory of some version. A newer series would
// upgrade the directory for good, and an older release may not start.
func (p Program) Opens(data string) error {
	have, want := version.Of(p.Version), version.Of(data)
	if have.MariaDB == want.MariaDB && have.Major == want.Major && have.Minor == want.Minor &&
		have.Patch >= want.Patch {
		return nil
	}
	return fmt.Errorf("the data are of %s, but %s is %s. Install that version or a later %d.%d, or name it with "+
		"--mysqld", Release(data), p.Path, Release(p.Version), want.Major, want.Minor)
}

// Release returns a version as in "MySQL 8.4.2".
func Release(text string) string {
	v, name := version.Of(text), "MySQL"
	if v.MariaDB {
		name = "MariaDB"
	}
	return fmt.Sprintf("%s %d.%d.%d", name, v.Major, v.Minor, v.Patch)
}

// Reaches returns an error unless the program may read a file in a directory. AppArmor and SELinux can forbid that
// whatever the permissions are. The owner must be able to enter the directory.
func (p Program) Reaches(ctx context.Context, o Owner, dir string) (err error) {
	trial, err := NewDir(dir, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, trial.Remove()) }()
	file, option := filepath.Join(trial.Path, "my.cnf"), "init-connect=kingbus"
	if err := o.WriteFile(file, "[mysqld]\n"+option+"\n"); err != nil {
		return err
	}
	var out strings.Builder
	err = Command{
		Path: p.Path, Args: []string{"--defaults-file=" + file, "--print-defaults", "--datadir=" + trial.Path},
		Owner: o, Writable: []string{trial.Path}, Stdout: &out,
	}.Run(ctx)
	if err == nil && !strings.Contains(out.String(), option) {
		err = errors.New("it has ignored an option file there")
	}
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%s cannot open files in %s. AppArmor or SELinux may forbid that, so allow this path there, "+
			"or use one below /var/tmp: %w", p.Path, dir, err)
	}
	return err
}
