package prepare

import (
	"strings"
	"testing"
)

// TestRewindGrants: the account may change rows only if the operator wants rewinds.
func TestRewindGrants(t *testing.T) {
	for _, c := range []struct{ flag, setting, followOnly, want bool }{
		{}, {flag: true, want: true}, {setting: true, want: true}, {setting: true, followOnly: true},
	} {
		p := pair()
		p.opts.Rewind, p.view.Rewinds, p.opts.FollowOnly = c.flag, c.setting, c.followOnly
		if got := p.accountsOf(p.source(), false)[0].global; strings.Contains(got, "DELETE") != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// TestNewPassword: each node of a cluster can prepare further servers.
func TestNewPassword(t *testing.T) {
	const replicationLimit = 32
	one := NewPassword("one")
	if one != NewPassword("one") || one == NewPassword("two") || len(one) > replicationLimit {
		t.Errorf("the password for a peer secret is %q", one)
	}
	if random := NewPassword(""); random == NewPassword("") {
		t.Errorf("without a peer secret, the password is always %q", random)
	}
}

// TestMayReset: --reset-passwords must not lock the nodes out of a server that they use.
func TestMayReset(t *testing.T) {
	for _, c := range []struct {
		user                     string
		managed, connected, want bool
	}{
		{"kingbus", false, false, true},
		{"kingbus", true, false, false},
		{"kingbus", false, true, false},
		{"kingbus_backup", true, true, true},
	} {
		p := pair()
		p.view.User, p.view.Connected, p.source().managed = "kingbus", c.connected, c.managed
		if got := p.mayReset(p.source(), account{Login: Login{User: c.user}}); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
