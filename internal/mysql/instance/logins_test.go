package instance_test

import (
	"strings"
	"testing"

	"kingbus/internal/mysql/instance"
)

func TestWritesAtLogin(t *testing.T) {
	for text, want := range map[string]bool{
		"":                   false,
		"SET NAMES utf8mb4;": false,
		"set autocommit=0; SET sql_mode = CONCAT(@@sql_mode, ',ANSI'), @who = current_user ()": false,
		"INSERT INTO audit.logins (who) VALUES (CURRENT_USER())":                               true,
		"SET NAMES utf8mb4;\nupdate audit.seen set n = n + 1":                                  true,
		"CALL audit.login":                           true,
		"SET @id = audit.user()":                     true,
		"SELECT `log`(1) INTO @id":                   true,
		"DO audit.log/* who */()":                    true,
		"/* names */ SET @a = 'x; f(1)'":             false,
		"DO prüf()":                                  true,
		"/* audit */ REPLACE audit.t VALUES (1)":     true,
		"SET STATEMENT a = 1 FOR DELETE FROM a.seen": true,
	} {
		if got := instance.Of(map[string]string{"init_connect": text}, false).WritesAtLogin(); got != want {
			t.Errorf("%q: got %v", text, got)
		}
	}
}

func TestExempts(t *testing.T) {
	for version, want := range map[string]string{
		"5.7.44": "SUPER", "8.4.2": "CONNECTION_ADMIN,SUPER", "10.4.34-MariaDB": "SUPER",
		"10.11.6-MariaDB": "CONNECTION ADMIN,SUPER", "11.8.2-MariaDB": "CONNECTION ADMIN",
	} {
		s := instance.Of(map[string]string{"version": version}, strings.Contains(version, "MariaDB"))
		var got []string
		for _, privilege := range []string{"CONNECTION_ADMIN", "CONNECTION ADMIN", "SUPER", "REPLICATION SLAVE"} {
			if s.Exempts(instance.ParseGrants([]string{"GRANT " + privilege + " ON *.* TO `u`@`%`"})) {
				got = append(got, privilege)
			}
		}
		if strings.Join(got, ",") != want || got[0] != s.ExemptingGrant() {
			t.Errorf("%s: %q exempt, and the advice is %s", version, got, s.ExemptingGrant())
		}
	}
}
