package switchover

import (
	"encoding/json"
	"strings"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/history"
)

// distrusted has the reasons for which the data of db2 may not match its GTIDs.
var distrusted = map[string]func(*fakeCluster, *fake) map[string]json.RawMessage{
	"none": func(*fakeCluster, *fake) map[string]json.RawMessage { return nil },
	"unfinished rewind": func(_ *fakeCluster, s *fake) map[string]json.RawMessage {
		w := roster.RewindRecord{ID: 1, Server: s.Name, UUID: s.UUID, Address: s.Address(), Step: roster.RewindReset}
		return map[string]json.RawMessage{w.Key(): meta.Encode(w)}
	},
	"restart without syncs": func(_ *fakeCluster, s *fake) map[string]json.RawMessage {
		record := roster.Unsynced{ID: "a", UUID: s.UUID, Started: fakeStart - 1}
		return map[string]json.RawMessage{formats.UnsyncedKey: meta.Encode([]roster.Unsynced{record})}
	},
	"table grants": func(_ *fakeCluster, s *fake) map[string]json.RawMessage {
		return map[string]json.RawMessage{formats.PartialKey: meta.Encode([]roster.Partial{{ID: "a", UUID: s.UUID}})}
	},
	"rewound GTIDs": func(c *fakeCluster, _ *fake) map[string]json.RawMessage {
		proof, _ := gtid.ParseSet(uuidTwo + ":1")
		value := c.status.Rewinds.With(history.Rewound{GTIDs: c.status.Executed, Proof: proof, History: 1})
		c.status.Rewinds, c.status.Executed = history.Rewinds(value), plus(c.status.Executed, proof)
		return map[string]json.RawMessage{history.RewoundKey: value}
	},
}

// TestGate has the uses of a server that each reason to distrust it prevents. Package backup tests the backup.
func TestGate(t *testing.T) {
	for reason, want := range map[string]string{
		"none":                  "",
		"unfinished rewind":     "candidate donor balancer promoted reads change",
		"restart without syncs": "candidate donor balancer promoted reads change",
		"table grants":          "candidate donor balancer promoted reads change",
		"rewound GTIDs":         "candidate donor balancer promoted reads change",
	} {
		runBubble(t, reason, func(t *testing.T) {
			ctx, one, two := t.Context(), startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
			c, r := newCluster(t, one, two)
			m := r.parts()
			if err := c.ChangeSettings(ctx, 0, distrusted[reason](c, two)); err != nil {
				t.Fatal(err)
			}
			list, err := m.List(ctx)
			if err != nil || list[1].Error != "" {
				t.Fatal(list, err)
			}
			var got []string
			note := func(use string, refused bool) {
				if refused {
					got = append(got, use)
				}
			}
			note("candidate", len(list[1].Findings.With(health.BlocksFailover)) > 0)
			note("donor", len(list[1].Findings.With(health.BlocksCopy)) > 0)
			note("balancer", list[1].Inconsistent)
			two.readOnly = false
			note("promoted", r.promoted(ctx, &roster.Switch{}, two.Server) != nil)
			gate := fleet.NewGate(m.Fleet)
			note("reads", gate.Unreadable(ctx, "alias:1", func() (string, error) { return two.UUID, nil }) != nil)
			change := map[string]json.RawMessage{follow.Key: meta.Encode(two.Server)}
			note("change", gate.ForOperators().ChangeSettings(ctx, c.Settings().Revision, change) != nil)
			if got := strings.Join(got, " "); got != want {
				t.Errorf("refused: %q, want %q", got, want)
			}
		})
	}
}
