package install

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/machine"
	"kingbus/internal/base/setupnote"
	"kingbus/internal/mysql/service"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
)

// site is a machine with the option files of a package, and a real binary whose server is stopped.
type site struct {
	*testing.T
	root, binary string
}

// layouts have the lines of the packages. $ is the directory of my.cnf. An operator edits the usual file.
var layouts = map[string]struct {
	flavour mysqltest.Flavour
	usual   string
	files   files
}{
	"Debian": {mysqltest.MariaDB118, "mariadb.conf.d/50-server.cnf", files{
		"my.cnf":           "[client-server]\nsocket = $/sock\n!includedir $/conf.d/\n!includedir $/mariadb.conf.d/\n",
		"conf.d/mysql.cnf": "[mysql]\n",
		"mariadb.conf.d/50-server.cnf": "[mysqld]\ndatadir = $/data\nbind-address = 127.0.0.1\n" +
			"expire_logs_days = 10\ncharacter-set-server = utf8mb4\ncollation-server = utf8mb4_general_ci\n",
	}},
	"Ubuntu": {mysqltest.MySQL84, "conf.d/mysql.cnf", files{
		"my.cnf":                  "!includedir $/conf.d/\n!includedir $/mysql.conf.d/\n",
		"conf.d/mysql.cnf":        "[mysql]\n",
		"mysql.conf.d/mysqld.cnf": "[mysqld]\ndatadir = $/data\nbind-address = 127.0.0.1\nmax_binlog_size = 100M\n",
	}},
	"Oracle's RPM": {mysqltest.MySQL84, "my.cnf", files{
		"my.cnf": "[mysqld]\ndatadir=$/data\n!includedir $/my.cnf.d\n", "my.cnf.d/README": "",
	}},
	"Red Hat": {mysqltest.MariaDB118, "my.cnf.d/mariadb-server.cnf", files{
		"my.cnf":                      "[client-server]\n!includedir $/my.cnf.d\n",
		"my.cnf.d/mariadb-server.cnf": "[mysqld]\ndatadir=$/data\n",
	}},
}

// ofSource are options as `kingbus server options --all` prints them. The last three have the default values.
const ofSource = `[mysqld]
loose_max_binlog_size = "200M"
loose_binlog_expire_logs_seconds = "604800"
loose_character_set_server = "latin2"
loose_collation_server = "latin2_general_ci"
loose_max_allowed_packet = "33554432"
loose_wait_timeout = "28800"
loose_default_time_zone = "SYSTEM"
loose_max_connections = "151"
`

func newSite(t *testing.T, layout string) site {
	s := site{t, t.TempDir(), mysqltest.Installed(t, layouts[layout].flavour)}
	for name, text := range layouts[layout].files {
		s.write(name, text)
	}
	unit := fmt.Sprintf(oneUnit, s.binary+" --defaults-file="+s.root+"/my.cnf")
	s.must(child.WriteScript(s.root+"/systemctl", strings.Replace(unit, "=active", "=inactive", 1), 0o755))
	t.Setenv("PATH", s.root+":"+os.Getenv("PATH"))
	return s
}

func (s site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s site) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(s.root, name))
	return string(text)
}

func (s site) write(name, text string) {
	text = strings.ReplaceAll(text, "$", s.root)
	s.must(machine.File{Path: filepath.Join(s.root, name), Text: text, Mode: 0o644}.Write())
}

// add puts lines where an operator would: at the end of a file, but before the includes of my.cnf.
func (s site) add(name, lines string) {
	before, after, includes := strings.Cut(s.read(name), "!includedir")
	if includes {
		after = "!includedir" + after
	}
	s.write(name, before+"[mysqld]\n"+lines+"\n"+after)
}

func (s site) install(options string) (Result, error) {
	return Run(s.Context(), Config{
		Root: s.root, NoHandover: true, BindAddress: "0.0.0.0", Options: options, Say: func(string) {},
	})
}

// starts requires that the binary ends up with some values, each as NAME=VALUE.
func (s site) starts(values ...string) {
	s.Helper()
	help, err := exec.CommandContext(s.Context(), s.binary, "--defaults-file="+s.root+"/my.cnf",
		"--datadir="+s.TempDir(), "--secure-file-priv=", "--verbose", "--help").Output()
	s.must(err)
	for _, want := range values {
		name, value, _ := strings.Cut(want, "=")
		if got := service.Values(string(help))[name]; got != value {
			s.Errorf("%s is %q, and not %q", name, got, value)
		}
	}
}

// loses requires that the node would name one line for each of some texts.
func (s site) loses(persisted map[string]string, want ...string) {
	s.Helper()
	notes, _, err := setupnote.Read(s.root)
	s.must(err)
	var files OptionFiles
	s.must(json.Unmarshal(notes[0].Options, &files))
	got := files.Losing(persisted)
	for i := range max(len(got), len(want)) {
		if len(got) != len(want) || !strings.Contains(fmt.Sprint(got[i]), want[i]) {
			s.Fatalf("got %+v, want %q", got, want)
		}
	}
}

func TestChangedOption(t *testing.T) {
	for name, layout := range layouts {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, name)
			r, err := s.install(ofSource)
			s.must(err)
			s.starts("max_binlog_size=209715200", "binlog_expire_logs_seconds=604800", "max_allowed_packet=33554432",
				"collation_server=latin2_general_ci")
			for _, name := range []string{"loose_wait_timeout", "time_zone", "max_connections", "loose_collation"} {
				if strings.Contains(fmt.Sprint(r.Files), name) {
					t.Errorf("the copy has %s: %v", name, r.Files)
				}
			}
			s.loses(nil)

			s.add(layout.usual, "max_allowed_packet = 256M\ncharacter-set-server = latin1\nmax_relay_log_size = 1G")
			s.starts("max_allowed_packet=268435456", "collation_server=latin1_swedish_ci")
			var tuned []string
			if layout.usual == "my.cnf" { // it is read before all included directories
				tuned = []string{tuningFile + ":3 overrides its " + relayLog}
			} else {
				s.starts("max_relay_log_size=1073741824")
			}
			s.loses(map[string]string{"max_allowed_packet": "268435456"}, tuned...)
			s.loses(map[string]string{"max_allowed_packet": "1024"},
				append([]string{"RESET PERSIST max_allowed_packet"}, tuned...)...)
			if r, err := s.install(""); err != nil || r.Changed {
				t.Errorf("got %+v, %v", r, err)
			}
			// The old value of the source must not revert the change.
			_, err = s.install(ofSource)
			if err == nil || strings.Count(err.Error(), layout.usual+":") != 2 {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestSameSpelling(t *testing.T) {
	for _, name := range []string{"Red Hat", "Ubuntu"} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, name)
			s.write("my.cnf", s.read("my.cnf")+"[mysqld]\ncharacter-set-server = utf8\n"+
				"collation-server = utf8_general_ci\nsql-mode = TRADITIONAL\nmax_allowed_packet = 500MB\n"+
				"sort_buffer_size = 1m\nbinlog_cache_size = 100000\noptimizer_switch = mrr=off\n")
			_, err := s.install("[mysqld]\ncharacter_set_server = utf8mb3\ncollation_server = utf8mb3_general_ci\n" +
				"sql_mode = STRICT_TRANS_TABLES,TRADITIONAL\nmax_allowed_packet = 524288000\n" +
				"binlog_cache_size = 98304\noptimizer_switch = mrr=off\n")
			s.must(err)
			paths, _ := filepath.Glob(s.root + "/*/" + firstFile)
			if text, err := os.ReadFile(strings.Join(paths, "")); string(text) != copyHeader+"[mysqld]\n" {
				t.Errorf("the copy is %q, %v", text, err)
			}
		})
	}
}

// TestConvert has the file of 0.9.0, which was read last.
func TestConvert(t *testing.T) {
	for name, dir := range map[string]string{"Debian": "mariadb.conf.d/", "Oracle's RPM": "my.cnf.d/"} {
		t.Run(name, func(t *testing.T) {
			s, usual, written := newSite(t, name), layouts[name].usual, time.Unix(1e9, 0)
			s.write(dir+lastFile, ofSource+"innodb_io_capacity = 333\nloose_net_retry_count = 4\n")
			s.must(os.Chtimes(filepath.Join(s.root, dir, lastFile), written, written))
			s.add(usual, "max_allowed_packet = 256M")
			s.write(dir+"zzz.cnf", "[mysqld]\nnet_retry_count = 5\n")
			values := []string{
				"max_binlog_size=209715200", "binlog_expire_logs_seconds=604800", "collation_server=latin2_general_ci",
				"innodb_io_capacity=333", "net_retry_count=5", "max_allowed_packet=33554432",
			}
			s.starts(values...)
			r, err := s.install("")
			s.must(err)
			s.starts(values...)
			if !strings.Contains(fmt.Sprint(r.Warnings), "sets max_allowed_packet") {
				t.Errorf("the warnings are %q", r.Warnings)
			}
			s.loses(nil, lastFile+" overrides its max_allowed_packet")
			for _, f := range r.Files {
				if info, err := os.Stat(f.Path); isCopy(f.Path) && (err != nil || !info.ModTime().Equal(written)) {
					t.Errorf("%s would ask for a restart: %v", f.Path, err)
				}
			}

			s.write(dir+lastFile, strings.Replace(s.read(dir+lastFile), "loose_max_allowed", "#", 1))
			_, err = s.install("")
			s.must(err)
			s.add(usual, "max_binlog_size = 1M")
			s.starts(append(values[1:5], "max_allowed_packet=268435456", "max_binlog_size=1048576")...)
			s.loses(nil)
			if text := s.read(dir + lastFile); text != "" {
				t.Errorf("the old file stays with %q", text)
			}
		})
	}
}

// TestLostInclude: a configuration management may write my.cnf again.
func TestLostInclude(t *testing.T) {
	s := newSite(t, "Oracle's RPM")
	before := s.read("my.cnf")
	_, err := s.install(ofSource)
	s.must(err)
	s.write("my.cnf", before)
	s.loses(nil, "add `!include ")
	if _, err := s.install(""); err == nil || !strings.Contains(err.Error(), "add `!include ") {
		t.Errorf("got %v", err)
	}
}

// TestTuning: the operator's lines override our tuning, also if 0.9.0 has put that into the file that is read last.
func TestTuning(t *testing.T) {
	for name, dir := range map[string]string{"Debian": "", "Red Hat": "my.cnf.d/"} {
		s := newSite(t, name)
		if dir != "" {
			s.write(
				dir+mainFile,
				optionText([]string{connectErrors, "slave_parallel_threads = 8 # edited", durable[2]}),
			)
		}
		_, err := s.install("")
		s.must(err)
		s.starts("max_connect_errors=1000000", "max_relay_log_size=8388608", "sync_binlog=1")
		if dir != "" {
			s.starts("slave_parallel_threads=8")
		}
		s.add(layouts[name].usual, "max_connect_errors = 500\nslave_parallel_threads = 2\nssl_cert = /own.pem")
		s.starts("max_connect_errors=500", "slave_parallel_threads=2", "ssl_cert=/own.pem")
		s.loses(nil)
	}
}

// TestLostCopy: only a run with the source's options ends the node's finding about a deleted copy.
func TestLostCopy(t *testing.T) {
	s := newSite(t, "Debian")
	path := filepath.Join(s.root, "conf.d", firstFile)
	_, err := s.install(ofSource)
	s.must(errors.Join(err, os.Remove(path)))
	_, err = s.install("")
	s.must(err)
	if notes, _, err := setupnote.Read(s.root); err != nil || !slices.Contains(notes[0].Files, path) {
		t.Errorf("the notes are %+v, %v", notes, err)
	}
}
