package admin

import (
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/settings/account"
)

// TestUserGrants: only *.* widens an account to the whole binlog, or to the shared login.
func TestUserGrants(t *testing.T) {
	all := &users{accounts: []account.Account{{User: "u", Host: "%", Privileges: account.ReplicationSlave}}}
	s := newServerWith(t, func(c *Config) { c.Users = all })
	for _, step := range [][2]string{
		{`{"tables":["b.t,a.*"]}`, "USAGE [a.* b.t] /false"},
		{`{"privileges":["replication slave","select"]}`, "SELECT [a.* b.t] /false"},
		{`{"privileges":["all"]}`, "together with SUPER"},
		{`{"tables":[]}`, "is empty"},
		{`{"tables":[""]}`, "is empty"},
		{`{"tables":["a.*","*.*"]}`, "is not DATABASE"},
		{`{"reads_password":"p"}`, "needs a name"},
		{`{"privileges":["select"]}`, "USAGE [] /false"},
		{`{"privileges":["select"],"tables":["a.*"],"reads_user":"r"}`, "SELECT [a.*] r/false"},
		{`{"tables":["*.*"],"reads_password":"secret","password":"p"}`, "REPLICATION SLAVE, SELECT [] r/false"},
		{`{"retain_current_password":true}`, "give a new one"},
		{`{"retain_current_password":true,"password":"q","plugin":"mysql_native_password"}`, "plugin changes"},
		{`{"retain_current_password":true,"password":"q"}`, "REPLICATION SLAVE, SELECT [] r/true"},
		{`{"discard_old_password":true,"reads_user":""}`, "REPLICATION SLAVE, SELECT [] /false"},
	} {
		w := send(s, "PATCH", "/api/v1/users/u/%25", asJSON, step[0])
		a := all.accounts[0]
		got := fmt.Sprintf("%v %v %v/%v", a.Privileges, a.Tables, a.ReadsLogin, a.Retained != nil)
		if (w.Code != 204 || got != step[1]) && (w.Code != 400 || !strings.Contains(w.Body.String(), step[1])) {
			t.Errorf("%s: %s, %d %s", step[0], got, w.Code, w.Body)
		}
		shown := get(s, "/api/v1/users").Body.String() + briefUser(api.UserChange{ReadsPassword: "secret"})
		if strings.Contains(shown, "secret") || a.Partial() != strings.Contains(shown, "a.*") {
			t.Errorf("%s: %s", step[0], shown)
		}
	}
}
