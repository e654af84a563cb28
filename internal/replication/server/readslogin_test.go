package server

import (
	"strings"
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/account"
)

// ownLogin gives the account part table grants while it reads. No session keeps the shared login.
func (r *readsRig) ownLogin(t *testing.T, root, c *wire.Client) {
	gets := func(c *wire.Client, sql, want string) {
		t.Helper()
		if got := says(t, c, sql); !strings.Contains(got, want) {
			t.Errorf("%s: %s", sql, got)
		}
	}
	login := func(user string) {
		t.Helper()
		if err := r.server.cfg.Users.Change(t.Context(), func(all *account.Table) ([]account.Change, error) {
			a, _ := all.Get("part", "%")
			a.ReadsLogin = account.Login{User: user, Password: "p"}
			return []account.Change{{Account: a}}, nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	const hidden = "SELECT note FROM shop.customers"
	exec(t, r.inst, "SET sql_log_bin = 0; CREATE USER own IDENTIFIED BY 'p'; GRANT SELECT ON shop.orders TO own")
	idle, snapshot := r.as(t, "part"), r.as(t, "part")
	gets(snapshot, "BEGIN", "OK")
	for _, each := range []*wire.Client{c, idle, snapshot} {
		gets(each, hidden, "OK")
	}
	gets(root, "GRANT REPLICATION SLAVE ON shop.orders TO part", "OK")
	for _, sql := range []string{
		hidden, "SHOW CREATE TABLE shop.customers", "SHOW DATABASES", "FLUSH TABLES WITH READ LOCK",
		"SET @a = (" + hidden + " LIMIT 1)",
	} {
		gets(c, sql, "its own MySQL user")
	}
	login(readsUser)
	gets(c, hidden, "also the reads-user")
	login("own")
	gets(snapshot, hidden, "connect again")
	gets(idle, hidden, "denied to user 'own'")
	gets(idle, "SELECT * FROM shop.orders", "OK")
	gets(idle, "SELECT * FROM information_schema.column_statistics", "may not read")
	gets(idle, "SET @a = (SELECT histogram FROM information_schema.column_statistics)", "may not read")
}
