package node

import (
	"strings"
	"testing"
	"unicode/utf8"

	"kingbus/internal/settings/account"
	"kingbus/internal/settings/config"
)

// TestReplicaUser: each managed server has an account of its own, however long its name is.
func TestReplicaUser(t *testing.T) {
	long := strings.Repeat("ü", account.MaxUser/2)
	seen := map[string]bool{}
	for _, name := range []string{"db1", long + "1", long + "2", long} {
		user := replicaUser(name)
		if seen[user] || len(user) > account.MaxUser || !utf8.ValidString(user) {
			t.Errorf("%s has the account %q", name, user)
		}
		seen[user] = true
	}
	if !seen["kingbus-db1"] {
		t.Errorf("accounts: %v", seen)
	}
}

// TestAdvertisedAddress: MySQL servers get the address of --mysql-advertise.
func TestAdvertisedAddress(t *testing.T) {
	n := &Node{core: &core{Process: &Process{cfg: &config.Config{MySQLAdvertise: "[fd00::1]:3306"}}}}
	if got := n.replicaAddress(); got.Host != "fd00::1" || got.Port != 3306 {
		t.Errorf("got %+v", got)
	}
}
