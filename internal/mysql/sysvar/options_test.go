package sysvar

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

func TestNotCopied(t *testing.T) {
	for _, tc := range []struct{ name, value, reason string }{
		{"init_connect", "SET @key = 'hidden'", "--show-secrets"},
		{"mandatory_roles", strings.Repeat("r", 1024), "too long"},
		{"mandatory_roles", "\x1b[2J", "unprintable"},
		{"ft_stopword_file", "/etc/words", "Copy /etc/words"},
		{"unique_checks", "OFF", "SET PERSIST unique_checks = OFF;"},
		{"unique_checks", "ON", ""},
		{"ft_stopword_file", "(built-in)", ""},
		{"innodb_buffer_pool_size", "1", ""},
	} {
		got := Original{Variables: map[string]string{tc.name: tc.value}}.Options(false)
		var reason string
		for _, left := range got.NotCopied {
			reason += left.Reason
		}
		if len(got.Lines) > 0 || !strings.Contains(reason, tc.reason) || (reason == "") != (tc.reason == "") ||
			strings.Contains(reason, "hidden") {
			t.Errorf("%s = %.20q: %+v", tc.name, tc.value, got)
		}
	}
}

// unusual has a value other than the default for each variable for which otherValue cannot derive one.
var unusual = map[string]string{
	"character_set_server": "latin2", "collation_server": "latin2_bin", "default_storage_engine": "MyISAM",
	"innodb_default_row_format": "compact", "disabled_storage_engines": "ARCHIVE,BLACKHOLE",
	"system_versioning_alter_history": "KEEP", "innodb_ft_server_stopword_table": "shop/words", "ft_stopword_file": "",
	"mandatory_roles": "`a#b`@`%`", "init_connect": "SET @a = \"#ü\\\\n\",\r\n\t@b = 'x\"' # \\", "sql_mode": "",
	"time_zone": "US/Pacific", "old_mode": "", "block_encryption_mode": "aes-256-cbc", "default_regex_flags": "DOTALL",
	"completion_type": "CHAIN", "transaction_isolation": "READ-COMMITTED", "tx_isolation": "READ-COMMITTED",
	"lc_time_names": "de_DE", "max_allowed_packet": "33554432", "max_statement_time": "600.500000",
	"max_execution_time": "600000", "max_user_connections": "50",
	"character_set_collations": "utf8mb4=utf8mb4_bin", "auto_increment_increment": "3",
}

func otherValue(t *testing.T, name, value string) string {
	other, has := unusual[name]
	switch n, err := strconv.ParseUint(value, 10, 64); {
	case has && other != value:
		return other
	case value == "ON":
		return "OFF"
	case value == "OFF":
		return "ON"
	case value == "0":
		return "1"
	case err == nil:
		return strconv.FormatUint(n-1, 10)
	}
	t.Errorf("add a value other than %q for %s to unusual", value, name)
	return value
}

// TestRealStart starts a server with the lines for a source at which each variable has an unusual value.
func TestRealStart(t *testing.T) {
	mysqls := need.More(t, []mysqltest.Flavour{mysqltest.MySQL84},
		[]mysqltest.Flavour{mysqltest.MySQL80, mysqltest.MySQL84, mysqltest.MySQL97})
	for _, flavour := range append(mysqls, mysqltest.MariaDBs(t)...) {
		t.Run(string(flavour), func(t *testing.T) {
			server := mysqltest.Start(t, mysqltest.Options{Flavour: flavour, Own: true, Persist: true})
			err := server.Exec(t.Context(), `INSERT INTO mysql.time_zone VALUES (1, 'N');
				INSERT INTO mysql.time_zone_name VALUES ('US/Pacific', 1);
				INSERT INTO mysql.time_zone_transition_type VALUES (1, 0, 0, 0, 'UTC')`)
			if err != nil {
				t.Fatal(err)
			}
			defaults := variablesOf(t, server)
			if need.More(t, false, true) {
				startLike(t, server, defaults)
			}
			source := maps.Clone(defaults)
			for _, name := range compared(defaults) {
				if initial, has := withoutOption[name]; has && defaults[name] != initial {
					t.Errorf("%s starts as %s", name, defaults[name])
				}
				source[name] = otherValue(t, name, defaults[name])
			}
			if !flavour.MariaDB() { // its data directory and the command line of mysqltest decide these
				for _, name := range With(Start) {
					source[name] = defaults[name]
				}
			}
			if defaults["ssl_cert"] == "" {
				source["require_secure_transport"] = "OFF"
			}
			startLike(t, server, source)
		})
	}
}

// compared returns those of a server's variables that other_settings and lower_limits compare.
func compared(variables map[string]string) []string {
	return slices.DeleteFunc(append(With(Statements|Limit), "tx_isolation"), func(name string) bool {
		_, has := variables[name]
		return !has
	})
}

// startLike requires that a restart with the lines reproduces exactly the variables that are not reported.
func startLike(t *testing.T, server *mysqltest.Instance, source map[string]string) {
	options := Original{Variables: source, MariaDB: server.Server.Flavour.MariaDB()}.Options(true)
	// Without the prefix, the server refuses a wrong name.
	text := "[mysqld]\n" + strings.ReplaceAll(strings.Join(options.Lines, "\n"), "loose_", "") + "\n"
	reported := map[string]bool{}
	for _, left := range options.NotCopied {
		reported[left.Variable] = true
		text += "loose_" + left.Variable + " = " + source[left.Variable] + "\n" // this must have no effect
	}
	if err := os.WriteFile(filepath.Join(server.Dir, "empty.cnf"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := server.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	got := variablesOf(t, server)
	for _, name := range compared(source) {
		if (got[name] != source[name]) != reported[name] {
			t.Errorf("%s is %q, and %q at the source; reported: %t", name, got[name], source[name], reported[name])
		}
	}
	t.Logf("%d variables; reported: %v", len(compared(source)), reported)
}

func variablesOf(t *testing.T, server *mysqltest.Instance) map[string]string {
	c, err := wire.Dial(t.Context(), wire.ClientConfig{Network: "unix", Address: server.Socket, User: "root"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	res, err := c.Query(t.Context(), "SHOW GLOBAL VARIABLES")
	if err != nil {
		t.Fatal(err)
	}
	variables := map[string]string{}
	for _, row := range res.Rows {
		variables[strings.ToLower(string(row[0]))] = string(row[1])
	}
	return variables
}
