package scratch

import (
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func refused(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("got %v, want an error with %q", err, want)
	}
}

func testDir(t *testing.T, parent string) (Owner, *Dir) {
	t.Helper()
	o, err := FindOwner("", "")
	must(t, err)
	d, err := NewDir(parent, o)
	must(t, err)
	t.Cleanup(func() { must(t, d.Remove()) })
	return o, d
}

func TestOpens(t *testing.T) {
	for data, want := range map[string]bool{
		"8.4.2-log": true, "8.4.0": true, "8.4.3": false, "8.0.33": false, "9.4.0": false, "8.4.2-MariaDB": false,
	} {
		if err := (Program{Version: "8.4.2"}).Opens(data); (err == nil) != want {
			t.Errorf("%s: %v", data, err)
		}
	}
}

func TestInspect(t *testing.T) {
	original := filepath.Join(t.TempDir(), "t.ibd")
	must(t, os.WriteFile(original, nil, 0o600))
	for want, create := range map[string]func(from, to string) error{
		"symbolic link": os.Symlink, "hard link": os.Link,
		"DATA DIRECTORY": func(from, to string) error { return os.WriteFile(to+".isl", []byte(from), 0o600) },
	} {
		dir := t.TempDir()
		must(t, Inspect(dir))
		must(t, create(original, filepath.Join(dir, "t")))
		refused(t, Inspect(dir), want)
	}
	refused(t, NeedSpace(original, 1<<62), "MiB free")
}

// TestSyncAhead: a file that a server has removed is no failure, but each other error is.
func TestSyncAhead(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))
	must(t, SyncAhead(dir)())
	must(t, SyncAhead(filepath.Join(dir, "removed"))())
	refused(t, SyncAhead(filepath.Join(dir, "file", "below"))(), "not a directory")
}

// TestConfined checks that a program reaches only what it was given, as far as this kernel can enforce that.
func TestConfined(t *testing.T) {
	bash, parent := "/bin/bash", mysqltest.OpenDir(t)
	o, own := testDir(t, parent)
	_, other := testDir(t, parent)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	port := l.Addr().(*net.TCPAddr).Port
	run := func(script string, ports ...uint16) error {
		c := Command{Path: bash, Args: []string{"-ec", script}, Owner: o, Writable: []string{own.Path}, Ports: ports}
		return c.Run(t.Context())
	}
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	connect := ": >/dev/tcp/127.0.0.1/" + strconv.Itoa(port)
	must(t, run(`[ $UID != 0 ]; [ -z "$AWS_SECRET_ACCESS_KEY" ]; : >file; `+connect, uint16(port)))
	if Unconfined() == "" {
		refused(t, run(": >"+other.Path+"/file"), "Permission denied")
	}
	if landlock() >= 4 {
		refused(t, run(connect), "Permission denied")
	}
	must(t, os.WriteFile(other.Path+"/ours", nil, 0o600))
}

// TestLog: a program that waits for disk space is ended, and no error quotes a password.
func TestLog(t *testing.T) {
	o, d := testDir(t, mysqltest.OpenDir(t))
	const script = `printf '%s\n' "2026-12-01 12:00:00 5 [ERROR] Error 'x' on query. Query: 'create user a" \
		"identified by 'error-secret''" "2026-12-01 12:00:01 6 [Warning] Disk is full writing 'relay'"; sleep 100000`
	err := Command{Path: "/bin/sh", Args: []string{"-c", script}, Owner: o, Writable: []string{d.Path}}.Run(t.Context())
	refused(t, err, "create user a")
	if !errors.Is(err, ErrDiskFull) || strings.Contains(err.Error(), "secret") {
		t.Error(err)
	}
}

// TestLostRedo: a server that goes on without its redo log is a failure, also after the line has left the log.
func TestLostRedo(t *testing.T) {
	for line, lost := range map[string]bool{
		"[ERROR] [MY-012562] [InnoDB] We scanned the log up to 100.":                      true,
		"[ERROR] InnoDB: Page [page id: space=0] log sequence number 9 is in the future!": true,
		"has valid header, but checksum field contains 3735928559, should be 7":           true,
		"has valid header, but checksum field contains 12, should be 7":                   false, // a torn end
	} {
		s := &Server{process: &process{}}
		for _, part := range []string{line[:len(line)-5], line[len(line)-5:], strings.Repeat("\n", 100<<10)} {
			_, _ = s.process.log.Write([]byte(part))
		}
		if err := s.Explain(nil); (err != nil) != lost {
			t.Errorf("%s: got %v", line, err)
		}
	}
}

// TestInherited: a manifest has these variables without encryption.
func TestInherited(t *testing.T) {
	for _, name := range Inherited {
		if regexp.MustCompile(`secret|password|token$|filekey|filename|keyring|ssl|_auth|init_`).MatchString(name) {
			t.Errorf("%s may be a secret", name)
		}
	}
}

// TestKilled kills a process whose Command is a wrapper script. The script's child must end, and its
// directory must go. The directories that the process has left or renamed must stay.
func TestKilled(t *testing.T) {
	const variable = "KINGBUS_TEST_SCRATCH_PARENT"
	if parent := os.Getenv(variable); parent != "" {
		_, left := testDir(t, parent+"/kept")
		_, renamed := testDir(t, parent+"/kept")
		left.Leave()
		must(t, os.Rename(renamed.Path, parent+"/kept/renamed"))
		o, d := testDir(t, parent)
		args := []string{"-c", "mkfifo alive; (echo; exec sleep 100000) >alive & wait"}
		must(t, Command{Path: "/bin/sh", Args: args, Owner: o, Writable: []string{d.Path}}.Run(t.Context()))
		return
	}
	parent := mysqltest.OpenDir(t)
	must(t, os.Mkdir(parent+"/kept", 0o755))
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestKilled$")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = append(os.Environ(), variable+"="+parent)
	must(t, cmd.Start())
	var found []string
	wait.For(t, "the script", func() error {
		found, _ = filepath.Glob(parent + "/*/alive")
		return wait.That(len(found) == 1, "no file")
	})
	must(t, Sweep(parent)) // leaves a directory that is in use
	alive, err := os.Open(found[0])
	must(t, err)
	defer alive.Close()
	_, err = alive.Read(make([]byte, 1))
	must(t, err)
	must(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)) // the whole group, as `timeout` does
	refused(t, cmd.Wait(), "killed")
	_, err = io.ReadAll(alive) // ends with the last writer
	must(t, err)
	wait.For(t, "the removal", func() error {
		left, _ := filepath.Glob(parent + "/" + DirPrefix + "*")
		return wait.That(len(left) == 0, "%v is left", left)
	})
	if kept, _ := os.ReadDir(parent + "/kept"); len(kept) != 2 {
		t.Errorf("got %v, want two directories", kept)
	}
}

// TestServer starts a scratch server on the directory of a replica, and the replica again afterwards.
func TestServer(t *testing.T) {
	for _, flavour := range []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			ctx := t.Context()
			db := mysqltest.Start(t, mysqltest.Options{Flavour: flavour, Own: true})
			past := "SET PERSIST event_scheduler = ON; CHANGE REPLICATION SOURCE TO SOURCE_USER = 'u', " +
				"SOURCE_HOST = '127.0.0.1', SOURCE_PORT = "
			if flavour.MariaDB() {
				past = "INSTALL SONAME 'ha_federatedx'; CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = "
			}
			must(t, db.Exec(ctx, past+strconv.Itoa(db.Port)))
			must(t, os.Chmod(db.Dir, 0o755))
			program, err := Find(ctx, mysqltest.Installed(t, flavour))
			must(t, err)
			o, d := testDir(t, mysqltest.OpenDir(t))
			cfg := Config{Program: program, Owner: o, DataDir: db.DataDir, TempDir: d.Path}
			_, err = Start(ctx, cfg)
			refused(t, err, "a running server")
			must(t, db.Stop())

			cfg.Options = map[string]string{"default_storage_engine": "klingon"}
			_, err = Start(ctx, cfg)
			refused(t, err, "klingon")

			original := instance.Libraries{
				"a": "absent.so", "b": "../plugin/semisync_master.so", "federated": "absent_too.so", "innodb": "",
			}
			lacking, err := program.Lacks(ctx, o, d.Path, original)
			if err != nil || strings.Join(lacking, " ") != "absent.so ../plugin/semisync_master.so" {
				t.Errorf("the installation lacks %v: %v", lacking, err)
			}

			cfg.Options, cfg.Plugins = nil, original
			s, err := Start(ctx, cfg)
			must(t, err)
			defer s.Close()
			must(t, s.On(ctx, func(c mysqlctl.Conn) error {
				st, err := instance.Need(ctx, c, instance.Settings|instance.Channels)
				must(t, err)
				remote, err := instance.Column(ctx, c,
					"SELECT engine FROM information_schema.engines WHERE engine = 'FEDERATED' AND support = 'YES'")
				if v := st.Variables; st.Channel != nil || v["event_scheduler"] == "ON" || len(remote) > 0 {
					t.Errorf("channel %v, scheduler %s, engines %v", st.Channel, v["event_scheduler"], remote)
				}
				if err == nil && c.MariaDB() { // the tests give a MySQL another innodb_flush_method
					var cached []string
					cached, err = instance.Column(ctx, c, "SELECT @@innodb_data_file_buffering + 0")
					if strings.Join(cached, "") != "1" {
						t.Errorf("innodb_data_file_buffering is %v", cached)
					}
				}
				return err
			}))
			must(t, s.Stop(ctx))
			must(t, db.Start(ctx))
			left, err := db.Query(ctx, "SELECT user FROM mysql.user WHERE user LIKE 'kingbus%'; SHOW REPLICA STATUS")
			if err != nil || len(left) > 0 {
				t.Errorf("left: %v, %v", left, err)
			}
		})
	}
}

// TestFullTable: a server can report a full disk only to its client.
func TestFullTable(t *testing.T) {
	s := &Server{process: &process{}}
	for code, full := range map[uint16]bool{1114: true, 1146: false} {
		if err := s.Explain(&wire.Error{Code: code}); errors.Is(err, ErrDiskFull) != full {
			t.Errorf("got %v", err)
		}
	}
}

func TestDiskFullLines(t *testing.T) {
	for line, full := range map[string]bool{
		"InnoDB: preallocating 3145728 bytes for file ./shop/big.ibd failed with error 28": true,
		"InnoDB: Operating system error number 122 in a file operation":                    true,
		"failed with error 1227": false,
	} {
		if diskFull.MatchString(line) != full {
			t.Errorf("%s: want %v", line, full)
		}
	}
}
