package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/settings/account"
)

// users is a set of accounts.
type users struct{ accounts []account.Account }

func (u *users) Table() *account.Table   { return account.NewTable(u.accounts...) }
func (u *users) Own(user, _ string) bool { return user == "own" }
func (u *users) Change(_ context.Context, decide func(*account.Table) ([]account.Change, error)) error {
	changes, err := decide(u.Table())
	if err != nil {
		return err
	}
	for _, c := range changes {
		if u.Own(c.User, c.Host) {
			return account.ErrOwn
		}
		var left []account.Account
		for _, a := range u.accounts {
			if a.User != c.User || a.Host != c.Host {
				left = append(left, a)
			}
		}
		if !c.Drop {
			left = append(left, c.Account)
		}
		u.accounts = left
	}
	return nil
}

// TestUsers: accounts are created, shown, changed and dropped. No answer has a hash.
func TestUsers(t *testing.T) {
	all := &users{accounts: []account.Account{{User: "own", Host: "%", Privileges: account.ReplicationSlave}}}
	s := newServerWith(t, func(c *Config) { c.Users = all })
	for _, tc := range []struct {
		method, path, body string
		code               int
		says               string
	}{
		{
			"POST", "/api/v1/users",
			`{"user":"u","password":"p","privileges":["replication slave"],"require_tls":true}`, 204, "",
		},
		{"POST", "/api/v1/users", `{"user":"u","password":"p"}`, 409, "already"},
		{
			"POST", "/api/v1/users",
			`{"user":"v","host":"10.%","hash":"*2470C0C06DEE42FD1618BB99005ADCA2EC9D1E19",
				"plugin":"mysql_native_password"}`,
			204, "",
		},
		{"POST", "/api/v1/users", `{"user":"w"}`, 400, "password cannot be used"},
		{"POST", "/api/v1/users", `{"user":"w","password":"p","plugin":"pam"}`, 400, "no such authentication plugin"},
		{"POST", "/api/v1/users", `{"user":"w","hash":"p"}`, 400, "hash"},
		{"POST", "/api/v1/users", `{"user":"w","password":"p","privileges":["insert"]}`, 400, "no privilege INSERT"},
		{"POST", "/api/v1/users", `{"user":"","password":"p"}`, 400, "anonymous"},
		{"POST", "/api/v1/users", `{"user":"w","password":"p","admin":true}`, 400, "admin"},
		{"POST", "/api/v1/users", `rubbish`, 400, "not an account"},
		{"PATCH", "/api/v1/users/u/%25", `{"privileges":["all"],"locked":true,"require_tls":false}`, 204, ""},
		{"PATCH", "/api/v1/users/u/%25", `{"user":"x"}`, 400, "cannot be renamed"},
		{"PATCH", "/api/v1/users/u/10.%25", `{"locked":true}`, 404, "no such account: 'u'@'10.%'"},
		{"PATCH", "/api/v1/users/own/%25", `{"locked":true}`, 409, "--replica-user"},
		{"PATCH", "/api/v1/users/v/10.%25", `{"password":"new"}`, 204, ""},
		{"DELETE", "/api/v1/users/x/%25", ``, 404, "no such account"},
	} {
		w := send(s, tc.method, tc.path, asJSON, tc.body)
		if w.Code != tc.code || !strings.Contains(w.Body.String(), tc.says) {
			t.Errorf("%s %s %s: %d %s", tc.method, tc.path, tc.body, w.Code, w.Body)
		}
	}
	w := get(s, "/api/v1/users")
	body := w.Body.String()
	var got []api.User
	if err := json.Unmarshal([]byte(body), &got); err != nil || w.Code != http.StatusOK || len(got) != 3 {
		t.Fatalf("%d %s", w.Code, body)
	}
	if u := got[1]; u.User != "u" || u.Host != "%" || len(u.Privileges) != 7 || u.RequireTLS || !u.Locked || u.OfNode {
		t.Errorf("%+v", u)
	}
	if v := got[2]; v.Plugin != "mysql_native_password" || !v.RequireTLS || !got[0].OfNode {
		t.Errorf("%+v, %+v", v, got[0])
	}
	if strings.Contains(body, "$A$") || strings.Contains(body, "*2470") {
		t.Errorf("a hash is shown: %s", body)
	}
	if w := send(s, "DELETE", "/api/v1/users/u/%25", asJSON, ""); w.Code != 204 || len(all.accounts) != 2 {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}
