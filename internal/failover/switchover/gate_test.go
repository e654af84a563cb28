package switchover

import (
	"encoding/json"
	"errors"
	"reflect"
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

// distrusted has the reasons for which the data of db2 may not match its GTIDs, by their field of health.Distrust.
var distrusted = map[string]func(*fakeCluster, *fake) map[string]json.RawMessage{
	"none": func(*fakeCluster, *fake) map[string]json.RawMessage { return nil },
	"Rewinding": func(_ *fakeCluster, s *fake) map[string]json.RawMessage {
		w := roster.RewindRecord{ID: 1, Server: s.Name, UUID: s.UUID, Address: s.Address(), Step: roster.RewindReset}
		return map[string]json.RawMessage{w.Key(): meta.Encode(w)}
	},
	"Crash": func(_ *fakeCluster, s *fake) map[string]json.RawMessage {
		record := roster.Unsynced{ID: "a", UUID: s.UUID, Started: fakeStart - 1}
		return map[string]json.RawMessage{formats.UnsyncedKey: meta.Encode([]roster.Unsynced{record})}
	},
	"SkipsSyncs": func(_ *fakeCluster, s *fake) map[string]json.RawMessage {
		record := roster.Unsynced{ID: "a", UUID: s.UUID, Started: fakeStart}
		return map[string]json.RawMessage{formats.UnsyncedKey: meta.Encode([]roster.Unsynced{record})}
	},
	"Relaxed": func(_ *fakeCluster, s *fake) map[string]json.RawMessage {
		record := roster.Relaxed{UUID: s.UUID, Crash: health.RelaxedCrash{ID: "a"}}
		return map[string]json.RawMessage{formats.RelaxedKey: meta.Encode([]roster.Relaxed{record})}
	},
	"NonTransactional": func(_ *fakeCluster, s *fake) map[string]json.RawMessage {
		return map[string]json.RawMessage{roster.CrashedPrefix + s.Name: meta.Encode("d.t")}
	},
	"Partial": func(_ *fakeCluster, s *fake) map[string]json.RawMessage {
		return map[string]json.RawMessage{formats.PartialKey: meta.Encode([]roster.Partial{{ID: "a", UUID: s.UUID}})}
	},
	"Filtered": func(_ *fakeCluster, s *fake) map[string]json.RawMessage {
		mark := roster.Filtered{ID: "a", UUID: s.UUID}
		return map[string]json.RawMessage{formats.FilteredKey: meta.Encode([]roster.Filtered{mark})}
	},
	"HiddenErrant": func(_ *fakeCluster, s *fake) map[string]json.RawMessage {
		proof := roster.Hidden{UUID: s.UUID, GTID: "0-1-6"}
		return map[string]json.RawMessage{formats.HiddenKey: meta.Encode([]roster.Hidden{proof})}
	},
	"Removed": func(c *fakeCluster, _ *fake) map[string]json.RawMessage {
		proof, _ := gtid.ParseSet(uuidTwo + ":1")
		value := c.status.Rewinds.With(history.Rewound{GTIDs: c.status.Executed, Proof: proof, History: 1})
		c.status.Rewinds, c.status.Executed = history.Rewinds(value), plus(c.status.Executed, proof)
		return map[string]json.RawMessage{history.RewoundKey: value}
	},
}

const allUses = "switchover failover donor backup balancer promoted reads change rejoin"

// refusedUses has the uses of a server that each reason prevents.
var refusedUses = map[string]string{
	"none": "", "Rewinding": allUses, "Removed": allUses, "Crash": allUses, "Partial": allUses,
	"HiddenErrant":     allUses,
	"SkipsSyncs":       "backup",
	"Filtered":         "switchover failover donor backup",
	"Relaxed":          "switchover failover donor backup",
	"NonTransactional": "switchover",
}

// TestGate holds each field of health.Distrust against each use of a server.
func TestGate(t *testing.T) {
	reasons := []string{"none"}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[health.Distrust]()) {
		reasons = append(reasons, field.Name)
	}
	for _, reason := range reasons {
		runBubble(t, reason, func(t *testing.T) {
			want, decided := refusedUses[reason]
			if !decided || distrusted[reason] == nil {
				t.Fatal("add this field to distrusted and to refusedUses")
			}
			if got := strings.Join(tryUses(t, reason), " "); got != want {
				t.Errorf("refused: %q, want %q", got, want)
			}
		})
	}
}

// tryUses returns the uses of db2 that are refused for a reason.
func tryUses(t *testing.T, reason string) (refused []string) {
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
	now, seen := m.Store.Now(), list[1].Observed()
	if reason != "none" && reflect.ValueOf(now.Distrust(two.Server, seen)).FieldByName(reason).IsZero() {
		t.Error("the field is not set")
	}
	if now.Gate(health.BlocksReads|health.BlocksFollowing, two.Server, seen) != nil && !now.MayDistrust() {
		t.Error("MayDistrust does not know this reason")
	}
	note := func(use string, refuses bool) {
		if refuses {
			refused = append(refused, use)
		}
	}
	for _, use := range []string{"switchover", "failover"} {
		_, err := m.Admit(ctx, roster.Switch{Failover: use == "failover"}, one.Server, two.Server)
		note(use, err != nil)
	}
	note("donor", len(list[1].Findings.With(health.BlocksCopy)) > 0)
	note("backup", now.Gate(health.BlocksBackup, two.Server, seen) != nil)
	note("balancer", list[1].Inconsistent)
	two.readOnly = false
	note("promoted", r.promoted(ctx, &roster.Switch{}, two.Server) != nil)
	two.readOnly = true
	gate := fleet.NewGate(m.Fleet)
	note("reads", gate.Unreadable(ctx, "alias:1", func() (string, error) { return two.UUID, nil }) != nil)
	change := map[string]json.RawMessage{follow.Key: meta.Encode(two.Server)}
	note("change", gate.ForOperators().ChangeSettings(ctx, c.Settings().Revision, change) != nil)
	err = m.Attach(ctx, two.Name)
	note("rejoin", err != nil)
	if err != nil && !errors.Is(err, roster.ErrNeedsCopy) && now.Barred(two.Server) == nil {
		t.Errorf("the rejoin has failed for another reason: %v", err)
	}
	after := m.Store.Now().Distrust(two.Server, m.Polling().Look(ctx, two.Server, health.Parts).Observed())
	if before := now.Distrust(two.Server, seen); !before.SkipsSyncs && !reflect.DeepEqual(before, after) {
		t.Errorf("the rejoin has changed %+v to %+v", before, after)
	}
	return refused
}
