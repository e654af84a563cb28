package service

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kingbus/internal/base/machine"
	"kingbus/internal/mysql/optionfile"
	"kingbus/test/kit/mysqltest"
)

// shown returns what `systemctl show` prints for a unit.
func shown(argv, more string) string {
	return "ExecStart={ path=" + strings.Fields(argv)[0] + " ; argv[]=" + argv + " ; ignore_errors=no ; " +
		"start_time=[n/a] ; stop_time=[n/a] ; pid=0 ; code=(null) ; status=0/0 }\nUser=mysql\nId=db.service\n" +
		"LoadState=loaded\nActiveState=active\n" + more
}

func TestParseUnit(t *testing.T) {
	const debian = "/usr/sbin/mariadbd $MYSQLD_OPTS $_WSREP_NEW_CLUSTER"
	for _, tc := range []struct{ name, shown, manager, want string }{
		{"Debian", shown(debian, "Environment="), "LANG=C", "/usr/sbin/mariadbd []"},
		{"set-environment", shown(debian, ""), "MYSQLD_OPTS=$'--a=1 --b'", "/usr/sbin/mariadbd [--a=1 --b]"},
		{
			"drop-in", shown(debian, `Environment=A=1 "MYSQLD_OPTS=--a 1 --b"`), "MYSQLD_OPTS=--c",
			"/usr/sbin/mariadbd [--a=1 --b]",
		},
		{
			"Red Hat", shown("/usr/libexec/mysqld --basedir=/usr ${MYSQLD_OPTS}",
				"Environment=MYSQLD_OPTS=--a\nEnvironmentFiles=/etc/sysconfig/mysql (ignore_errors=yes)"),
			"", "/usr/libexec/mysqld [--basedir=/usr --sync-binlog=0]",
		},
		{
			"script", shown("/bin/sh -c set -f; VAR=`/usr/bin/galera_recovery --x`; exec "+debian+" $VAR", ""),
			"MYSQLD_OPTS=--a", "/usr/sbin/mariadbd [--a]",
		},
		{
			"directory", shown("/usr/sbin/mysqld --tmpdir /run/mysqld", ""), "",
			"/usr/sbin/mysqld [--tmpdir=/run/mysqld]",
		},
		{"init script", shown("/etc/init.d/mysql start", ""), "", " []"},
	} {
		c := parseUnit(tc.shown, tc.manager, func(path string) string {
			return map[string]string{"/etc/sysconfig/mysql": "# x\r\nMYSQLD_OPTS=\"--sync-binlog=0\"\r\n"}[path]
		})
		if got := fmt.Sprint(
			c.Binary,
			" ",
			c.Args,
		); got != tc.want || c.Unit != "db" || !c.Running ||
			c.User != "mysql" {
			t.Errorf("%s: %+v, want %s", tc.name, c, tc.want)
		}
	}
	if c := parseUnit("Id=db.service\nLoadState=not-found", "", nil); c.Unit != "" {
		t.Errorf("a missing unit is %+v", c)
	}
}

// The two versions of mysqld-auto.cnf, each with a dynamic and a static variable.
const (
	persisted1 = `{ "Version" : 1 , "mysql_server" : { "max_connections" : { "Value" : "9" , "Metadata" :
		{ "Timestamp" : 1 , "User" : "root" , "Host" : "" } } ,
		"mysql_server_static_options" : { "back_log" : { "Value" : "7" } } } }`
	persisted2 = `{"Version": 2, "mysql_dynamic_parse_early_variables": {"max_connections": {"Value": "9", "Metadata":
		{"Host": "", "User": "root", "Timestamp": 1}}}, "mysql_static_variables": {"back_log": {"Value": "7"}}}`
)

func TestPersisted(t *testing.T) {
	for _, text := range []string{persisted1, persisted2} {
		if got := fmt.Sprint(
			persisted("f", []byte(text)),
		); got != "[{max_connections 9 true f 0} {back_log 7 true f 0}]" {
			t.Errorf("got %s from %s", got, text)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(shown("/usr/sbin/mysqld $A --b 'c d'", `Environment="A=--x y"`))
	f.Add(persisted1)
	f.Add("mysqld\nDefault options are read from\n/a ~/b\nThe following groups are read: c\n" +
		"\nVariables (--variable-name=value)\nd-e   1\n")
	f.Fuzz(func(_ *testing.T, text string) {
		parseUnit(text, text, func(string) string { return text })
		persisted("", []byte(text))
		s := &Server{}
		_ = s.parseHelp(text, "")
		s.Resolve(optionfile.Line{Name: text})
		Same(text, "")
	})
}

// TestOptions compares our reading with the values that real binaries end up with.
func TestOptions(t *testing.T) {
	for _, flavour := range []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			binary, dir := mysqltest.Installed(t, flavour), t.TempDir()
			for name, text := range map[string]string{
				"real.cnf": "[mysqld]\nsync_binlog=5\nread_only\nskip_slave_start\nmax_connect_errors=1\n" +
					"net_retry_count=1\n!includedir $DIR/d/\nback_log=11\n" +
					"[client]\nback_log=12\n!include $DIR/missing\n",
				"d/a.cnf": "[server]\nloose-sync-binlog = '6' # no\r\nskip-read_only\n" +
					"back_log=13\nmax_allowed_packet=2M\n",
				"d/Z.cnf": "[MYSQLD]\nsync_binlog=7\nenable-local-infile=0\nskip-skip-slave-start\n",
				"d/b.bak": "[mysqld]\nsync_binlog=8\n",
				"d/c.cnf": "[mysqld-8.4]\nwait_timeout=84\n[mariadb]\nwait_timeout=118\nmax_connect_err=2\n" +
					"[mysqld-5.7]\nwait_timeout=57\n",
				"d/all.cnf": "[mysqld]\nsync_binlog=9\n",
			} {
				f := machine.File{
					Path: filepath.Join(dir, name),
					Text: strings.ReplaceAll(text, "$DIR", dir),
					Mode: 0o644,
				}
				if name == "d/all.cnf" {
					f.Mode = 0o666
				}
				if err := f.Write(); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.Symlink("real.cnf", dir+"/my.cnf"); err != nil {
				t.Fatal(err)
			}
			args := []string{"--defaults-file=" + dir + "/my.cnf", "--net-retry-count=3", "--datadir=" + t.TempDir()}
			s, err := New(t.Context(), Command{Binary: binary, Args: args})
			if err != nil {
				t.Fatal(err)
			}
			o, err := s.Options(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			help, err := s.run(t.Context(), append(args, "--verbose", "--help")...)
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range []string{
				"sync_binlog", "read_only", "skip_slave_start", "max_connect_errors", "net_retry_count", "back_log",
				"max_allowed_packet", "local_infile", "wait_timeout", "port",
			} {
				want := regexp.MustCompile(
					`\n` + strings.ReplaceAll(name, "_", "-") + ` +(.*)`,
				).FindStringSubmatch(
					help,
				)
				if want == nil || !Same(o.Get(name), want[1]) {
					t.Errorf("%s is %q, but the server has %q", name, o.Get(name), want)
				}
			}
			last, _ := o.Last("sync_binlog")
			if last.Place() != dir+"/d/a.cnf:2" || !o.Confirms(last) || o.Confirms(o.All[0]) || len(o.Ignored) != 1 {
				t.Errorf(
					"sync_binlog comes from %s, the server ignores %v, and prints%s",
					last.Place(),
					o.Ignored,
					o.printed,
				)
			}
		})
	}
}

// TestBinaryDecides has what only the binary knows: its data directory, and the options that it reads.
func TestBinaryDecides(t *testing.T) {
	for _, flavour := range []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			binary, dir := mysqltest.Installed(t, flavour), t.TempDir()
			include, name := "!includedir", "password_history" // MySQL prints that as --password=*****
			if flavour.MariaDB() {
				include, name = "?includedir", "join_buffer_size"
			}
			for path, text := range map[string]string{
				"my.cnf":  "[mysqld]\ndatadir=relative\n" + include + " " + dir + "/d\n",
				"d/a.cnf": "[mysqld]\n" + name + "=500\n",
				// The script has an option that is in no file, and another built-in data directory.
				"mysqld": "#!/bin/sh\n" + binary + ` "$@" | sed '/=500 \|password=/s/$/--back-log=9 /; ` +
					`/^datadir /{/relative\|nonexistent/!s,/.*,/var/lib/mariadb/,}'`,
			} {
				if err := (machine.File{Path: filepath.Join(dir, path), Text: text, Mode: 0o755}).Write(); err != nil {
					t.Fatal(err)
				}
			}
			read := func(arg string) *Options {
				s, err := New(t.Context(), Command{Binary: dir + "/mysqld", Args: []string{arg}})
				if err != nil {
					t.Fatal(err)
				}
				o, err := s.Options(t.Context(), nil)
				if err != nil {
					t.Fatal(err)
				}
				return o
			}
			o := read("--defaults-file=" + dir + "/my.cnf")
			found, _ := o.Last(name)
			unfound, _ := o.Last("back_log")
			if found.Place() != dir+"/d/a.cnf:2" || unfound.File != Unfound ||
				o.Get("datadir") != filepath.Join(o.Defaults["basedir"], "relative") {
				t.Errorf("got %v, %v and %s", found, unfound, o.Get("datadir"))
			}
			if got := read("--no-defaults").Get("datadir"); got != "/var/lib/mariadb" {
				t.Errorf("the built-in data directory is %q", got)
			}
		})
	}
}
