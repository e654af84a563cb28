package removal

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/admin/check"
	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/cluster"
	"kingbus/test/kit/formattest"
)

func TestRecord(t *testing.T) {
	formattest.Check[record](t, formats.Setting, formats.RemovedNodesKey)
}

// TestOrder: a secret stays exposed while any node has it. So do passwords that were rotated while the removed node
// could still read them.
func TestOrder(t *testing.T) {
	for steps, want := range map[string]string{
		"db1 r1 passwords": "[]",
		"passwords db1 r1": "[passwords]",
		"db1 passwords r1": "[passwords]",
		"db1":              "[passwords tokens]",
		"r1":               "[passwords tokens]",
	} {
		names, secrets := []string{"db1", "r1"}, map[string]string{"db1": "old", "r1": "old", "passwords": "old"}
		at := func(self string) (_ map[check.SecretKind][]string, members []cluster.MemberStatus) {
			for _, name := range names {
				m := cluster.MemberStatus{Self: name == self, Leader: name == "db1"}
				m.Name = name
				members = append(members, m)
			}
			return map[check.SecretKind][]string{
				check.Tokens: {secrets[self]}, check.Passwords: {secrets["passwords"]},
			}, members
		}
		had, members := at("db1")
		r := record{}
		r.add("k3", 3, had, members)
		for rotated := range strings.FieldsSeq(steps) {
			secrets[rotated] = "new"
			for _, name := range slices.Concat(names, names) {
				r.update(at(name))
			}
		}
		if got := fmt.Sprint(r["k3"].exposed(members)); got != want {
			t.Errorf("after %s, these are valid: %s", steps, got)
		}
		secrets["r1"] = "old"
		r.update(at("r1"))
		if !slices.Contains(r["k3"].exposed(members), check.Tokens) {
			t.Errorf("after %s, the return of the old tokens goes unnoticed", steps)
		}
	}
}
