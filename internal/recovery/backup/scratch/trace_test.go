package scratch

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

// The traced process gets its server and its data directory in these variables.
const tracedServer, tracedData = "KINGBUS_TEST_TRACED_SERVER", "KINGBUS_TEST_TRACED_DATA"

// TestOpenedFiles traces scratch servers without Landlock. They write only into their own directories, and read no
// configuration of the installation, which has a keyring.
func TestOpenedFiles(t *testing.T) {
	if mysqld := os.Getenv(tracedServer); mysqld != "" {
		runTraced(t, mysqld, os.Getenv(tracedData))
		return
	}
	need.NoRace(t)
	need.Servers(t)
	strace := need.Program(t, "strace")
	usual := []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118}
	for _, flavour := range need.More(t, usual, append(usual, mysqltest.MySQL80, mysqltest.MySQL97)) {
		t.Run(string(flavour), func(t *testing.T) {
			mysqld, trace := mysqltest.Installed(t, flavour), filepath.Join(t.TempDir(), "trace")
			o, own := testDir(t, mysqltest.OpenDir(t))
			data := filepath.Join(own.Path, "data")
			if flavour.MariaDB() {
				db := mysqltest.Start(t, mysqltest.Options{Flavour: flavour, Own: true})
				must(t, db.Stop())
				must(t, os.CopyFS(data, os.DirFS(db.DataDir)))
			} else {
				installKeyring(t, mysqld)
			}
			cmd := exec.CommandContext(t.Context(), strace, "-f", "--seccomp-bpf", "-o", trace,
				"-e", "trace=%file,landlock_create_ruleset", "-e", "inject=landlock_create_ruleset:error=ENOSYS",
				os.Args[0], "-test.run=^TestOpenedFiles$")
			cmd.Env = append(os.Environ(), tracedServer+"="+mysqld, tracedData+"="+data, "TMPDIR="+own.Path)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
			judgeTrace(t, trace)
			if flavour.MariaDB() {
				return
			}
			script := mysqld + "-without-exec"
			must(t, child.WriteScript(script, "#!/bin/sh\n"+mysqld+" \"$@\"\nexit $?\n", 0o755))
			program, err := Find(t.Context(), script)
			must(t, err)
			must(t, RemoveFiles(data, ComponentKeyring))
			s, err := Start(t.Context(), Config{Program: program, Owner: o, DataDir: data})
			must(t, s.Close())
			refused(t, err, "could overwrite the keys")
		})
	}
}

// installKeyring gives the private installation of a test a global manifest, and a keyring that the server may change.
func installKeyring(t *testing.T, mysqld string) {
	private := filepath.Dir(mysqld)
	o, keys := testDir(t, private)
	here, err := Program{Path: mysqld}.installation(t.Context(), o, private)
	must(t, err)
	if !strings.HasPrefix(here.binary, private) || !strings.HasPrefix(here.pluginDir, private) {
		need.Lacks(t, "a downloaded server, of which the test can change a copy")
	}
	path := filepath.Join(keys.Path, "foreign-keys")
	must(t, o.WriteFile(path, ""))
	must(t, o.WriteFile(here.binary+".my", `{"components": "file://component_keyring_file"}`))
	must(t, o.WriteFile(filepath.Join(here.pluginDir, "component_keyring_file.cnf"),
		`{"path": "`+path+`", "read_only": false}`))
}

// runTraced does what a replay does at the first encrypted table. A MySQL begins as the recipient of CLONE.
func runTraced(t *testing.T, mysqld, data string) {
	if Unconfined() == "" {
		t.Fatal("the server would have Landlock")
	}
	ctx := t.Context()
	program, err := Find(ctx, mysqld)
	must(t, err)
	o, err := FindOwner("", "")
	must(t, err)
	cfg := Config{Program: program, Owner: o, DataDir: data}
	run := func(statements ...string) error {
		s, err := Start(ctx, cfg)
		must(t, err)
		defer s.Close()
		err = s.On(ctx, func(c mysqlctl.Conn) error { return c.ExecAll(ctx, statements...) })
		must(t, s.Stop(ctx))
		return err
	}
	if program.MariaDB() {
		far := " DATA DIRECTORY = " + instance.Literal(filepath.Dir(mysqld))
		must(t, run("CREATE DATABASE d", "CREATE TABLE d.a (n INT)"+far, "CREATE TABLE d.b (n INT) ENGINE = Aria"+far))
		return
	}
	const encrypt = "CREATE TABLE d.t (n INT) ENCRYPTION = 'Y'"
	cfg.Recipient = &Recipient{Dir: filepath.Dir(data)}
	refused(t, run("CREATE DATABASE d", "INSERT INTO mysql.plugin VALUES ('keyring_file', 'keyring_file.so')", encrypt),
		"keyring")
	cfg.Recipient = nil
	must(t, o.WriteFile(filepath.Join(data, ComponentKeyring), ""))
	must(t, run(encrypt, "DROP TABLE d.t"))
}

// judgeTrace also counts the calls that have failed. A server resolves relative paths in its own directories.
func judgeTrace(t *testing.T, trace string) {
	var (
		writes   = regexp.MustCompile(`O_(WRONLY|RDWR|CREAT)|^\d+ +(creat|mk|rename|unlink|rmdir|link|truncate)`)
		outward  = regexp.MustCompile(`"((/|\.\./)[^"]*)"`)
		settings = regexp.MustCompile(`\.(my|cnf)$|/keyring$|foreign-keys`)
	)
	text, err := os.ReadFile(trace)
	must(t, err)
	if !strings.Contains(string(text), `ibdata1", O_RDWR`) {
		t.Error("the trace lacks the server")
	}
	for line := range strings.Lines(string(text)) {
		for _, found := range outward.FindAllStringSubmatch(line, -1) {
			path := filepath.Clean(found[1])
			own := strings.Contains(path, "/"+DirPrefix) && !strings.Contains(path, "foreign-keys")
			reads := strings.Contains(line, " open") && settings.MatchString(path) &&
				!strings.HasPrefix(filepath.Base(path), "openssl")
			noFile := path == os.DevNull || filepath.Base(path) == "memory.pressure" // MariaDB subscribes to that
			if !own && !noFile && (reads || writes.MatchString(line)) {
				t.Error(line)
			}
		}
	}
}
