package prepare

import "testing"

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
