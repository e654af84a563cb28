package readproxy

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/passwordsql"
	"kingbus/internal/settings/account"
)

func partialAccount() account.Account {
	tables, _ := account.ParseTableGrants("app.a,app.b,my_shop.*")
	return account.Account{
		Privileges: account.Select | account.Reload, Tables: tables,
		ReadsLogin: account.Login{User: "r", Password: "'"},
	}
}

var byQuote = passwordsql.Clause{SQL: "IDENTIFIED BY ''''"}

func TestLoginSQL(t *testing.T) {
	const tables = "|GRANT REFERENCES ON `app`.*|GRANT SELECT ON `app`.`a`|GRANT SELECT ON `app`.`b`|GRANT SELECT ON "
	for traits, want := range map[Traits]string{
		{Version: "8.4.0", TLS: true, GTIDs: true, Literal: true}: "CREATE USER IF NOT EXISTS 'r'@'%' IDENTIFIED BY " +
			"'''' REQUIRE SSL PASSWORD EXPIRE NEVER|GRANT RELOAD ON *.*" + tables + "`my_shop`.*",
		{Version: "5.6.51"}: "GRANT USAGE ON *.* IDENTIFIED BY ''''|GRANT REPLICATION CLIENT, RELOAD ON *.*" + tables +
			"`my\\_shop`.*",
	} {
		got := strings.ReplaceAll(strings.Join(traits.LoginSQL(partialAccount(), byQuote), "|"), " TO 'r'@'%'", "")
		if got != want {
			t.Errorf("%s: %s", traits.Version, got)
		}
	}
}

// TestLoginViews: without table grants, the login can dump views, as the shared one can.
func TestLoginViews(t *testing.T) {
	a := partialAccount()
	a.Tables = nil
	got := Traits{Version: "8.4.0"}.LoginSQL(a, byQuote)
	if !slices.Contains(got, "GRANT SHOW VIEW ON *.* TO 'r'@'%'") {
		t.Errorf("got %q", got)
	}
}

// TestLoginCheck: the printed grants fit exactly, and each wider one is named.
func TestLoginCheck(t *testing.T) {
	a, traits := partialAccount(), Traits{Version: "8.4.0"}
	printed := traits.LoginSQL(a, byQuote)
	for grant, wide := range map[string]bool{
		"USAGE ON *.*": false, "SELECT ON `my_shop`.`t`": false, "LOCK TABLES ON `app`.*": false,
		"SELECT ON *.*": true, "PROCESS ON *.*": true, "REFERENCES ON `hr`.*": true, "SELECT ON `app`.*": true,
		"SELECT ON `my_shop`.*": true, "SELECT ON `APP`.`a`": true, "SELECT (`x`) ON `app`.`c`": true,
		"ALL PRIVILEGES ON `app`.*": true, "REPLICATION SLAVE ON *.*": true,
	} {
		grants := instance.ParseGrants(append(slices.Clone(printed), "GRANT "+grant+" TO r"))
		if got := traits.excess(a, grants); (got != nil) != wide || traits.unreadable(a, grants) != nil {
			t.Errorf("%s: excess %q, unreadable %q", grant, got, traits.unreadable(a, grants))
		}
	}
	if got := fmt.Sprint(traits.unreadable(a, instance.ParseGrants(printed[:4]))); got != "[app.b my_shop.*]" {
		t.Errorf("unreadable: %s", got)
	}
}
