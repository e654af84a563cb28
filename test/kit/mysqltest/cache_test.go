package mysqltest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

func TestCached(t *testing.T) {
	t.Setenv("KINGBUS_CACHE", t.TempDir())
	broken := errors.New("broken off")
	_, err := cached(t.Context(), "thing", nil, func(dir string) error {
		return errors.Join(os.WriteFile(filepath.Join(dir, "half"), nil, 0o644), broken)
	})
	if !errors.Is(err, broken) {
		t.Fatalf("got %v, want the error of build", err)
	}
	var built atomic.Int32
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			dir, err := cached(t.Context(), "thing", nil, func(dir string) error {
				built.Add(1)
				return os.WriteFile(filepath.Join(dir, "whole"), nil, 0o644)
			})
			if err != nil {
				t.Error(err)
				return
			}
			entries, err := os.ReadDir(dir)
			if err != nil || len(entries) != 1 || entries[0].Name() != "whole" {
				t.Errorf("got %v, %v, want only what the second build made", entries, err)
			}
		})
	}
	wg.Wait()
	if built.Load() != 1 {
		t.Errorf("built %d times, want once", built.Load())
	}
}

func TestCacheDirWithoutHome(t *testing.T) {
	t.Setenv("KINGBUS_CACHE", "")
	t.Setenv("XDG_CACHE_HOME", "")
	t.Setenv("HOME", "")
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	if dir, err := cacheDir(); err != nil || !strings.HasPrefix(dir, tmp+"/kingbus-cache-") {
		t.Errorf("got %q, %v, want a folder in %s", dir, err, tmp)
	}
}

func TestNamedServer(t *testing.T) {
	t.Setenv("KINGBUS_TEST_MYSQLD", "/no/such/mysqld")
	if _, err := Find(t.Context(), MySQL97, nil); err == nil || !strings.Contains(err.Error(), "/no/such/mysqld") {
		t.Errorf("a named server that is not there: got %v", err)
	}
	old := filepath.Join(t.TempDir(), "mysqld")
	script := "#!/bin/sh\necho \"$0  Ver 5.7.46 for Linux on x86_64\"\n"
	if err := os.WriteFile(old, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("KINGBUS_TEST_MYSQLD", old)
	if _, err := Find(t.Context(), MySQL97, nil); err == nil || !strings.Contains(err.Error(), "8.0 or later") {
		t.Errorf("a named server that is too old: got %v", err)
	}
	if err := os.WriteFile(old, []byte(strings.Replace(script, "5.7.46", "8.4.6", 1)), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, env := range [][2]string{{"KINGBUS_TEST_MYSQLD", old}, {"PATH", filepath.Dir(old)}} {
		by, value := env[0], env[1]
		t.Setenv("KINGBUS_TEST_MYSQLD", "")
		t.Setenv(by, value)
		s, err := Find(t.Context(), "", nil)
		if err != nil || s.Version != "8.4.6" || s.mysqld != old {
			t.Errorf("a server named by %s: got %+v, %v", by, s, err)
		}
		if err == nil {
			if err := s.Tool(t.Context(), "mysqlnosuch").Run(); err == nil ||
				!strings.Contains(err.Error(), "mysql-client-core") {
				t.Errorf("a tool that is not there: got %v", err)
			}
		}
	}
}

// bareMachine takes all servers and programs away. It returns the only directory on PATH.
func bareMachine(t *testing.T) string {
	bin, system := t.TempDir(), systemServers
	t.Setenv("KINGBUS_CACHE", t.TempDir())
	t.Setenv("KINGBUS_TEST_MYSQLD", "")
	t.Setenv("PATH", bin)
	systemServers = nil
	t.Cleanup(func() { systemServers = system })
	return bin
}

// TestUnavailable looks for servers on a machine that has neither apt nor npm nor conda.
func TestUnavailable(t *testing.T) {
	bareMachine(t)
	for flavour, want := range map[Flavour]string{
		MySQL97: "apt-get install mysql-server", MySQL84: "micromamba", MySQL80: "micromamba", MySQL56: "npm",
		MariaDB1011: "mariadb-server-core", MariaDB118: "trixie",
	} {
		if _, err := Find(t.Context(), flavour, nil); !errors.Is(err, ErrUnavailable) ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want ErrUnavailable and a hint with %s", flavour, err, want)
		}
	}
	t.Setenv("KINGBUS_TEST_MYSQLD", "mysql-8.0")
	if _, err := Find(t.Context(), "", nil); !errors.Is(err, errNoTool) {
		t.Errorf("a named flavour: got %v, want errNoTool", err)
	}
	if _, err := Find(t.Context(), "oracle", nil); err == nil {
		t.Error("unknown flavour: got no error")
	}
}

// TestUbuntu: with the sources of Ubuntu, apt downloads nothing. The default server comes from
// conda-forge, or Find names the command that installs one.
func TestUbuntu(t *testing.T) {
	bin := bareMachine(t)
	script := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(
			filepath.Join(bin, name),
			[]byte("#!/bin/sh\nPATH=/bin:/usr/bin\n"+text),
			0o755,
		); err != nil {
			t.Fatal(err)
		}
	}
	script("apt-get", `[ "$1" = indextargets ] && echo 'http://mirror.invalid/ubuntu/ noble main'`)
	script("dpkg-deb", "exit 1")
	if _, err := Find(t.Context(), "", nil); !errors.Is(err, errNoTool) ||
		!strings.Contains(err.Error(), "sudo apt-get install mysql-server") {
		t.Errorf("without conda: got %v", err)
	}
	script("micromamba", `mkdir -p "$5/bin" && cd "$5/bin" &&
		printf '#!/bin/sh\necho mysqld Ver 8.4.2\n' >mysqld && chmod +x mysqld`)
	if s, err := Find(t.Context(), "", nil); err != nil || s.Version != "8.4.2" || s.Flavour != MySQL97 {
		t.Errorf("with conda: got %+v, %v", s, err)
	}
}
