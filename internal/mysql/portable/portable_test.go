package portable

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/optionfile"
	"kingbus/internal/mysql/service"
	"kingbus/internal/mysql/sysvar"
	"kingbus/test/kit/mysqltest"
)

// started returns a source with the options in a text.
func started(t *testing.T, text string, variables map[string]string, assigned ...string) source {
	lines, err := optionfile.Parse("my.cnf", "[mysqld]\n"+text)
	if err != nil {
		t.Fatal(err)
	}
	s := source{State: instance.Of(variables, true), assigned: assigned}
	s.defaults = map[string]string{"skip_grant_tables": "", "key_buffer_size": "", "a": "", "b": "", "core": ""}
	known := service.Server{MariaDB: true, Defaults: s.defaults}
	for _, l := range lines {
		s.start = append(s.start, known.Resolve(l))
	}
	return s
}

func TestOptions(t *testing.T) {
	for _, tc := range []struct{ name, file, want, named string }{
		{"order", "b = 1\na\nloose-b = 'x#\"y'", `loose_b = "1"|loose_a|loose_b = "x#\"y"`, ""},
		{
			"switches", "skip-name-resolve\nsha256_password=ON",
			`loose_skip_name_resolve|loose_sha256_password = "ON"`, "",
		},
		{
			"plugins", "plugin_load_add=gone\nplugin-load=a.so;x=semisync_master.so\nplugin-load-add=n=b.so",
			`loose_plugin_load_add = "a.so"|loose_plugin_load_add = "n=b.so"`, "kingbus sets it: semisync_master.so",
		},
		{"abbreviations", "skip-grant\nkey_buffer=1G", "", "key_buffer_size"},
		{"named channel and cache", "a.replicate-do-db=x\nhot.key_buffer_size=1M", "", "a.replicate_do_db"},
		{"present value", "sql_mode=ANSI", "", ""},
		{"secret", "ldap_bind_pwd=hidden\nfeedback_url=https://u:hidden@h", "", "feedback_url is not copied"},
		{"unknown plugin", "acme_licence=hidden\nacme.login=hidden", "", "acme.login is not copied"},
		{
			"harmless", "acme_size=4M\nacme_on=ON\nvalidate_password.policy=LOW\ncore=text",
			`loose_acme_size = "4M"|loose_acme_on = "ON"|loose_validate_password.policy = "LOW"|loose_core = "text"`,
			"",
		},
		{"too long", "a=" + strings.Repeat(`"`, 3001), "", "too long"},
	} {
		// As an option, MariaDB would take character_set_client for the handshake.
		variables := map[string]string{"sql_mode": "", "character_set_client": "latin2", "acme_key": "hidden"}
		got := started(t, tc.file, variables, "character_set_client", "acme_key").options(false)
		want := strings.TrimPrefix(tc.want+`|loose_sql_mode = ""`, "|")
		remarks := strings.Join(got.Remarks(), "\n")
		if strings.Join(got.Lines, "|") != want || !strings.Contains(remarks, tc.named) ||
			strings.Contains(remarks, "hidden") {
			t.Errorf("%s: %q\n%s", tc.name, got.Lines, remarks)
		}
	}
}

// FuzzOptions: a value reads back as it was, and cannot add a line.
func FuzzOptions(f *testing.F) {
	for _, value := range []string{"", " a ", `"`, `\`, `a\"#'`, "x\n[client]\n!include /a", "\u200b", "\x00"} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		_, _ = parse(value)
		line, fits := sysvar.Line("a", value)
		if !fits {
			return
		}
		remarks := sysvar.Options{Warnings: []string{value}}.Remarks()
		lines, err := parse("[mysqld]\n" + line + "\n" + strings.Join(remarks, "\n"))
		if err != nil || len(lines) != 1 || lines[0].Value != value {
			t.Errorf("%q: %+v, %v", line, lines, err)
		}
	})
}

func TestOtherMachine(t *testing.T) {
	here, _ := os.Hostname()
	file := filepath.Join(t.TempDir(), "pid")
	for _, variables := range []map[string]string{{"hostname": here + "-not"}, {"hostname": here, "pid_file": file}} {
		if _, _, err := process(variables, ""); err == nil || !strings.Contains(err.Error(), "server's machine") {
			t.Errorf("%v: %v", variables, err)
		}
	}
}

// site has lines of the kind that guides prescribe. The last ones must stay at the source.
const site = `[mysqld]
character-set-server = latin2
auto_increment_increment = 2
auto_increment_offset = 2
max_heap_table_size = 64M
transaction-isolation = READ-COMMITTED
default-time-zone = +05:30
optimizer_switch = index_merge=off
optimizer_switch = mrr=off
init_connect = "SET @key = 'hidden #1'"
skip-show-database
loose-from-another-version = 1
[client]
max_sort_length = 99
[mysqld]
binlog-ignore-db = scratch
replicate-ignore-db = scratch
innodb_io_capacity = 333
`

// TestRealServers gives a replica the options of a source, and compares both.
func TestRealServers(t *testing.T) {
	for flavour, more := range map[mysqltest.Flavour]string{
		mysqltest.MySQL84: "plugin-load-add = auth_socket.so\npassword_history = 5\nloose-Long_Query_Time = 2\n",
		mysqltest.MariaDB118: "plugin-load-add = auth_ed25519\ncharacter-set-client-handshake = FALSE\n" +
			"character_set_collations = utf8mb4=utf8mb4_general_ci\n",
	} {
		t.Run(string(flavour), func(t *testing.T) {
			mysqld := mysqltest.Installed(t, flavour)
			db := mysqltest.Start(t, mysqltest.Options{Flavour: flavour, Own: true, Persist: true})
			execAll(t, db, "CREATE USER dba IDENTIFIED BY 'pw'; GRANT ALL ON *.* TO dba")
			plain := stateOf(t, db)
			restartWith(t, db, site+more)
			execAll(t, db, "SET GLOBAL tmp_table_size = 33554432, GLOBAL max_heap_table_size = 33554432, "+
				"GLOBAL optimizer_switch = 'semijoin=off'")
			source := stateOf(t, db)
			if (source.Variables[sysvar.Handshake] == "OFF") != flavour.MariaDB() ||
				plain.Variables[sysvar.Handshake] != "ON" {
				t.Errorf(
					"the handshake is %s, and was %s",
					source.Variables[sysvar.Handshake],
					plain.Variables[sysvar.Handshake],
				)
			}
			options, err := Read(t.Context(), connect(t, db), mysqld, true)
			if err != nil {
				t.Fatal(err)
			}
			server, err := service.New(t.Context(), service.Command{Binary: mysqld})
			if err != nil {
				t.Fatal(err)
			}
			for name, value := range source.Variables {
				o := sysvar.Original{Variables: map[string]string{name: value}, Changed: []string{name}}
				want := o.Options(false).Lines
				if o.BuiltIn = server.Defaults; !slices.Equal(o.Options(false).Lines, want) {
					t.Errorf("%s counts as the option of an unknown plugin", name)
				}
			}
			text := "[mysqld]\n" + strings.Join(options.Lines, "\n")
			contains(t, strings.Join(options.Warnings, "\n"), "auto_increment_offset is 2",
				"next start: max_heap_table_size, optimizer_switch, tmp_table_size")
			contains(t, strings.Join(options.Omissions(), "\n"), "binlog_ignore_db", "innodb_io_capacity", "datadir")

			restartWith(t, db, "") // the same server is now the replica
			replica := Replica{Conn: connect(t, db), Mysqld: mysqld}
			refusals(t, replica, text)
			checked, err := Check(t.Context(), "\ufeff"+strings.ReplaceAll(text, "\n", "\r\n"), replica)
			if err != nil {
				t.Fatal(err)
			}
			contains(t, strings.Join(checked.Warnings, "\n"), "from_another_version")
			restartWith(t, db, needed(t, replica, checked.Text))
			got := stateOf(t, db)
			for _, name := range slices.Sorted(maps.Keys(source.Variables)) {
				want := source.Variables[name]
				if sysvar.NeverCopied(name) != "" {
					want = plain.Variables[name]
				}
				if got.Variables[name] != want && !strings.HasPrefix(name, "gtid_") { // they are a position
					t.Errorf("%s is %q, and not %q", name, got.Variables[name], want)
				}
			}
			if !maps.EqualFunc(got.Inventory.Lists, source.Inventory.Lists, slices.Equal) {
				t.Errorf("the replica has %v, and the source %v", got.Inventory.Lists, source.Inventory.Lists)
			}
		})
	}
}

// needed returns those lines of a text that a server without options of its own needs.
func needed(t *testing.T, r Replica, text string) string {
	s, err := service.New(t.Context(), service.Command{Binary: r.Mysqld})
	if err != nil {
		t.Fatal(err)
	}
	lines, _ := parse(text)
	var all []service.Option
	for _, l := range lines {
		all = append(all, s.Resolve(l))
	}
	r.PluginDir = s.Defaults["plugin_dir"]
	fit, err := r.Fit(t.Context(), s, all, nil, all)
	if err != nil || fit.Conflicts != nil {
		t.Fatal(fit.Conflicts, err)
	}
	kept := "[mysqld]\n"
	for _, o := range fit.First {
		kept += strings.Split(text, "\n")[o.Number-1] + "\n"
	}
	for _, name := range []string{"collation_server", "sql_mode", "wait_timeout", "max_connections", "long_query"} {
		if strings.Contains(strings.ToLower(kept), name) {
			t.Errorf("%s does not differ, but is in:\n%s", name, kept)
		}
	}
	return kept
}

// refusals edits a good file.
func refusals(t *testing.T, r Replica, text string) {
	refused := func(text string, want ...string) {
		t.Helper()
		_, err := Check(t.Context(), text, r)
		if err == nil || strings.Contains(err.Error(), "hidden") {
			t.Fatalf("%v: %v", want, err)
		}
		contains(t, err.Error(), want...)
	}
	refused("", "has succeeded")
	refused(text[:strings.Index(text, "loose_sql_mode")], "cut off")
	refused(text+"\n!includedir /nonexistent", "includes a file")
	refused(text+"\n[mysqld_safe]", "another group")
	refused(text+"\nloose-skip-grant-tables\nsync-binlog=0\nskip-log-bin\nplugin_load_add=absent.so\n"+needsLibrary+
		"gone.so\nplugin_load_add=semisync_master.so\nsecure_file_priv=/nonexistent\ndefault_time_zone=Mars/Base\n"+
		"innodb_page_size=8k\ndefault_storage_engine=RocksDB",
		"skip_grant_tables must not", "sync_binlog must not", "log_bin must not", "absent.so", "gone.so",
		"semisync_master.so", "/nonexistent", "Mars/Base", "innodb_page_size is", "RocksDB")
	refused(text+"\nloose_sql_mode=WRONG", "WRONG")
	refused(text+"\nlong_querry_time = 2", "long_querry_time")
	if !r.Conn.MariaDB() {
		refused(text+"\ntime_zone = +01:00", "time_zone=")
		refused(text+"\nLONG_QUERY_TIME = 2", "LONG_QUERY_TIME")
	}
	r.Replaced = true
	if _, err := Check(t.Context(), text+"\ndefault_time_zone=Europe/Berlin\nlower_case_table_names=1", r); err != nil {
		t.Error(err)
	}
}

// A backup keeps no init_connect, so a restored server would silently treat each login differently.
func TestLacking(t *testing.T) {
	remarks := sysvar.Options{NotCopied: []sysvar.NotCopied{
		{Variable: "init_connect", Reason: sysvar.HasSecret}, {Variable: "ft_stopword_file", Reason: "it is a path"},
	}}.Remarks()
	text := "[mysqld]\nloose-ft-stopword-file = /added\n" + strings.Join(remarks, "\n")
	lines, _ := parse(text)
	got := lacking(text, lines, &service.Server{})
	if len(got) != 1 {
		t.Fatalf("%q", got)
	}
	contains(t, got[0], "init_connect", "--show-secrets")
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is not in: %s", part, text)
		}
	}
}

func execAll(t *testing.T, db *mysqltest.Instance, sql string) {
	if err := db.Exec(t.Context(), sql); err != nil {
		t.Fatal(err)
	}
}

func restartWith(t *testing.T, db *mysqltest.Instance, text string) {
	if err := os.WriteFile(filepath.Join(db.Dir, "empty.cnf"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := db.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, db *mysqltest.Instance) instance.Conn {
	c, err := mysqlctl.Dial(
		t.Context(),
		mysqlctl.Server{Host: db.Host, Port: uint16(db.Port), User: "dba", Password: "pw"},
	)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func stateOf(t *testing.T, db *mysqltest.Instance) instance.State {
	s, err := instance.Need(t.Context(), connect(t, db),
		instance.Settings|instance.Privileges|instance.Installed|instance.Handshake)
	if err != nil {
		t.Fatal(err)
	}
	return s
}
