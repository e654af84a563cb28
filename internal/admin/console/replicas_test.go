package console

import (
	"slices"
	"testing"

	"kingbus/internal/admin/api"
)

// TestGrantFacts: the box of a client, and that of a group, name the table grants of their accounts.
func TestGrantFacts(t *testing.T) {
	var top topology
	top.Partial = []api.User{{User: "cdc", Host: "%", Tables: []string{"app.orders", "shop.*"}}}
	for _, user := range []string{"cdc", "repl"} {
		for _, clients := range []int{1, maxBoxes + 1} {
			facts := top.readerBoxes("n1", slices.Repeat([]api.Reader{{Node: "n1", User: user}}, clients))[0].Facts
			if slices.Contains(facts, "Account cdc@% gets only app.orders, shop.*") != (user == "cdc") {
				t.Errorf("%d of %s: %q", clients, user, facts)
			}
		}
	}
}
