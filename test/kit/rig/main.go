package rig

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

var (
	raceBuild = flag.Bool("kingbus-race", false, "build kingbus with the race detector, too")
	keep      = flag.Bool("keep", false, "keep logs and data directories of tests that pass, too")
)

// Main is the TestMain of a package of end-to-end tests. It does not return.
func Main(m *testing.M) {
	goleak.VerifyTestMain(mysqltest.Pooled(m), goleak.Cleanup(func(code int) {
		if built.dir != nil {
			if err := built.dir.Remove(); err != nil {
				fmt.Fprintln(os.Stderr, err)
			}
		}
		os.Exit(code)
	}))
}

// Declare declares the needs of an end-to-end test. Each test begins with it. The race detector would
// only watch the test, and not the processes that do the work.
func Declare(t *testing.T) {
	t.Helper()
	need.NoRace(t)
	t.Attr(need.Attribute, need.AttrSeed) // the writers and faults take theirs later
	need.Servers(t)
}

// Dir makes the folder for the logs and data folders of a test. It is removed if the test
// passes.
//
// The directories of t.TempDir outlive all processes that the test starts after Dir. So nodes may write
// into them until the test ends.
func Dir(t *testing.T) string {
	t.Helper()
	t.TempDir() // the first call registers the removal of all, and cleanups run in reverse order
	dir, err := os.MkdirTemp("", "kingbus-"+strings.ReplaceAll(t.Name(), "/", "-")+"-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() || *keep {
			t.Logf("logs and data directories are kept in %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// Password is the password of all accounts.
const Password = "s3cret-of-the-e2e-tests"

// FreePort returns a port that no process and no other test uses.
func FreePort(t *testing.T) int {
	t.Helper()
	port, err := child.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// PasswordFile writes the password of all test accounts to a file in dir, for --password-file.
func PasswordFile(t *testing.T, dir string) string {
	t.Helper()
	path := filepath.Join(dir, "password")
	if err := os.WriteFile(path, []byte(Password), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
