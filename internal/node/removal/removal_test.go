package removal

import (
	"maps"
	"strings"
	"testing"

	"kingbus/internal/admin/check"
	"kingbus/internal/base/formats"
	"kingbus/test/kit/formattest"
)

func TestRecord(t *testing.T) {
	formattest.Check[record](t, formats.Setting, formats.RemovedNodesKey)
}

// TestOrder: passwords that were rotated while the removed node could still read them stay exposed.
func TestOrder(t *testing.T) {
	for steps, exposed := range map[string]bool{"tokens passwords": false, "passwords tokens": true} {
		present := map[check.SecretKind][]string{check.Tokens: {"old"}, check.Passwords: {"old"}}
		r := record{"k3": {Hashes: maps.Clone(present)}}
		for kind := range strings.FieldsSeq(steps) {
			present[check.SecretKind(kind)] = []string{"new"}
			r.learn(present)
		}
		if got := valid(r["k3"].Hashes, present); (len(got) > 0) != exposed {
			t.Errorf("after %s, these are valid: %v", steps, got)
		}
	}
}
