package server

import (
	"strings"
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/stream"
)

func rootOfUsersRig(t *testing.T) (*rig, *wire.Client) {
	t.Helper()
	r := newUsersRig(t)
	r.follow(stream.Source{UUID: "aaaaaaaa-1111-2222-3333-444444444444", Version: "9.7.0"})
	return r, dial(t, r.addr, "root", testPassword, wire.TLSRequired)
}

// TestGrantTables: each statement gets its error, and leaves the grants that SHOW GRANTS then has.
func TestGrantTables(t *testing.T) { virtual(t, testGrantTables) }

func testGrantTables(t *testing.T) {
	_, root := rootOfUsersRig(t)
	const slave, both = "REPLICATION SLAVE ON ", "SELECT ON *.*|`app`.`order`|`shop`.*"
	for _, step := range [][3]string{
		{"CREATE USER u IDENTIFIED BY 'p'", "", "USAGE ON *.*"},
		{"GRANT " + slave + "shop.* TO u", "", "USAGE ON *.*|`shop`.*"},
		{"GRANT SELECT ON *.* TO u", "", "SELECT ON *.*|`shop`.*"},
		{"GRANT " + slave + "TABLE `app`.order TO u", "", both},
		{"GRANT " + slave + "shop.* TO u", "", both},
		{"GRANT " + slave + "*.* TO u", "revoke one of them", both},
		{"GRANT SUPER ON *.* TO u", "revoke one of them", both},
		{"GRANT " + slave + "more.* TO u, root", "revoke one of them", both},
		{"GRANT ALL ON more.* TO u", "only REPLICATION SLAVE", both},
		{"GRANT " + slave + "mysql.* TO u", "has the accounts", both},
		{"GRANT " + slave + "app.`` TO u", "syntax", both},
		{"GRANT " + slave + "``.* TO u", "syntax", both},
		{"GRANT " + slave + "*.t TO u", "syntax", both},
		{"REVOKE " + slave + "shop.t FROM u", "no such grant", both},
		{"REVOKE IF EXISTS " + slave + "other.* FROM u", "", both},
		{"REVOKE ALL ON shop.* FROM u", "", "SELECT ON *.*|`app`.`order`"},
		{"REVOKE " + slave + "app.order FROM u", "", "USAGE ON *.*"}, // SELECT would open the shared login
		{"GRANT " + slave + "shop.* TO u", "", "USAGE ON *.*|`shop`.*"},
		{"REVOKE ALL PRIVILEGES, GRANT OPTION FROM u", "", "USAGE ON *.*"},
	} {
		if _, got := answerText(t, root, step[0]); !strings.Contains(got, step[1]) || step[1] == "" && got != "" {
			t.Errorf("%s: %q", step[0], got)
		}
		res, err := root.Query(t.Context(), "SHOW GRANTS FOR u")
		if err != nil {
			t.Fatal(err)
		}
		var lines []string
		for _, row := range res.Rows {
			lines = append(lines, string(row[0]))
		}
		want := "GRANT " + strings.ReplaceAll(step[2], "|", " TO `u`@`%`|GRANT "+slave) + " TO `u`@`%`"
		if got := strings.Join(lines, "|"); got != want {
			t.Errorf("after %s: %s", step[0], got)
		}
	}
}

// TestSecondPassword: each statement leaves the passwords valid that it leaves in MySQL.
func TestSecondPassword(t *testing.T) { virtual(t, testSecondPassword) }

func testSecondPassword(t *testing.T) {
	r, root := rootOfUsersRig(t)
	const retain = " RETAIN CURRENT PASSWORD"
	plugins := []string{wire.PluginCachingSHA2, wire.PluginNative}
	for i, plugin := range plugins {
		for _, step := range [][3]string{
			{"CREATE USER u IDENTIFIED BY 'a'" + retain, "syntax", ""},
			{"CREATE USER u IDENTIFIED WITH " + plugin + " BY 'a'", "", "a"},
			{"ALTER USER u IDENTIFIED BY 'b'" + retain, "", "ab"},
			{"ALTER USER u IDENTIFIED BY 'c'", "", "ac"},
			{"SET PASSWORD FOR u = 'b'" + retain, "", "bc"},
			{"ALTER USER u DISCARD OLD PASSWORD", "", "b"},
			{"ALTER USER u IDENTIFIED WITH " + plugin + " BY 'a'" + retain, "", "ab"},
			{"ALTER USER u IDENTIFIED WITH " + plugins[1-i] + " BY 'c'" + retain, "can not be retained", "ab"},
			{"ALTER USER u IDENTIFIED WITH " + plugins[1-i] + " BY 'c'", "", "c"},
			{"DROP USER u", "", ""},
		} {
			if _, got := answerText(t, root, step[0]); !strings.Contains(got, step[1]) || step[1] == "" && got != "" {
				t.Errorf("%s: %q", step[0], got)
			}
			for _, password := range []byte("abc") {
				c, err := tryLogin(t, wire.ClientConfig{
					Address: r.addr, User: "u", Password: []byte{password}, TLSMode: wire.TLSRequired,
				})
				if err == nil {
					_ = c.Close()
				}
				if (err == nil) != strings.Contains(step[2], string(password)) {
					t.Errorf("%s, after %s: password %c: %v", plugin, step[0], password, err)
				}
			}
		}
	}
}
