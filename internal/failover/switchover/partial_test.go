package switchover

import (
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/hook"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/instancetest"
	"kingbus/test/kit/need"
)

// TestAdmitPartial: only its own channel marks a managed server, and a replica gets nothing without a mark.
func TestAdmitPartial(t *testing.T) {
	const other = "cccccccc-1111-2222-3333-444444444444"
	for name, tc := range map[string]struct {
		claim           hook.Claim
		hidden          bool
		marked, refusal string
	}{
		"managed":             {claim: hook.Claim{User: "part", UUID: uuidTwo, Server: true}, marked: "db2"},
		"managed, as a tool":  {claim: hook.Claim{User: "part", UUID: uuidTwo}, marked: "db2"},
		"tool with its UUID":  {claim: hook.Claim{User: "cdc", UUID: uuidTwo}},
		"tool with new UUIDs": {claim: hook.Claim{User: "cdc", UUID: other}},
		"twin":                {claim: hook.Claim{User: "cdc", UUID: uuidTwo, Server: true}, refusal: "does not use"},
		"hidden":              {hook.Claim{User: "part", UUID: uuidTwo, Server: true}, true, "", "cannot read"},
		"tool while hidden":   {claim: hook.Claim{User: "cdc", UUID: uuidTwo}, hidden: true},
		"not managed":         {claim: hook.Claim{User: "part", UUID: other, Server: true}, marked: other},
		"MariaDB":             {claim: hook.Claim{User: "part", ServerID: 7, Server: true}, marked: "server-id-7"},
	} {
		runBubble(t, name, func(t *testing.T) {
			two := startFake(t, "db2", uuidTwo)
			_, r := newCluster(t, startFake(t, "db1", uuidOne), two)
			two.past = func(s *instancetest.Server) { s.Channels[0]["Source_User"] = "part" }
			if tc.hidden {
				two.refuse = func(string) *wire.Error { return wire.Errorf(wire.ErSpecificAccessDenied, "denied") }
			}
			holds, err := r.fleet.AdmitPartial(t.Context(), tc.claim)
			marks, marked := r.fleet.Now().PartialFindings(), ""
			for _, f := range marks {
				marked += f.Server
			}
			if marked != tc.marked || !strings.Contains(fmt.Sprint(err), tc.refusal) ||
				tc.refusal == "" && (err != nil || !holds()) {
				t.Fatalf("marked %q: %v", marked, err)
			}
			if err := r.fleet.Store.Accept(t.Context(), marks); err != nil || marked != "" && holds() {
				t.Errorf("the dump may go on without its mark: %v", err)
			}
		})
	}
}

// TestPartialLimit: one account cannot use up the marks, and no mark is evicted.
func TestPartialLimit(t *testing.T) {
	need.NoRace(t)
	runBubble(t, "", func(t *testing.T) {
		_, r := newCluster(t, startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo))
		for id := range uint32(6 * 101) {
			claim := hook.Claim{User: fmt.Sprint(id / 101), ServerID: id + 1, Server: true}
			if _, err := r.fleet.AdmitPartial(t.Context(), claim); (err != nil) != (id%101 == 100 || id/101 == 5) {
				t.Fatalf("%+v: %v", claim, err)
			}
		}
		if err := r.fleet.Store.MarkPartial(t.Context(), uuidTwo, "0", true); err != nil {
			t.Errorf("a managed server: %v", err)
		}
		if got := len(r.fleet.Now().PartialFindings()); got != 501 {
			t.Errorf("%d marks", got)
		}
	})
}
