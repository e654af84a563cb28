package stream

import (
	"encoding/json"
	"errors"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/formattest"
)

// TestRecords: the types that other releases read have the fields of the recorded data formats.
func TestRecords(t *testing.T) {
	formattest.Check[peerReport](t, formats.Report, "extra")
	formattest.Check[uint32](t, formats.Setting, OwnFilesKey)
	formattest.Check[gtid.Set](t, formats.Setting, RecoveredKey)
	formattest.Check[Imports](t, formats.Setting, ImportsKey)
	formattest.Check[PurgeGaps](t, formats.Setting, GapsKey)
}

// TestSettingsDuringUpgrade: the log of a cluster of format 3 never gets a field of format 5.
func TestSettingsDuringUpgrade(t *testing.T) { bubble.Test(t, testSettingsDuringUpgrade) }

func testSettingsDuringUpgrade(t *testing.T) {
	cfg := goldenConfig(t.TempDir())
	cfg.Cluster.Peering.MinFormat, cfg.Cluster.Peering.MaxFormat = 3, 3
	if err := New(cfg).ChangeSettings(t.Context(), 0, nil); !errors.Is(err, cluster.ErrNoLeader) {
		t.Errorf("before the start: %v", err)
	}
	s := openGolden(t, cfg)
	if _, err := s.Lead(t.Context()); err != nil {
		t.Fatal(err)
	}
	undeclared := map[string]json.RawMessage{"undeclared": json.RawMessage(`1`)}
	if err := s.ChangeSettings(t.Context(), 0, undeclared); !errors.Is(err, formats.ErrUndeclared) {
		t.Fatalf("an undeclared key: %v", err)
	}
	late := map[string]json.RawMessage{formats.VariablesKey: json.RawMessage(`{"kingbus_archive_retain_age":1}`)}
	if err := s.ChangeSettings(t.Context(), 0, late); !errors.Is(err, meta.ErrOldFormat) {
		t.Fatalf("a variable of format 5: %v", err)
	}
	values := map[string]json.RawMessage{"switch": json.RawMessage(`{"to":"b","older":true}`)}
	if err := s.ChangeSettings(t.Context(), 0, values); !errors.Is(err, meta.ErrOldFormat) {
		t.Fatalf("an operator's change: %v", err)
	}
	if err := s.ChangeSettings(meta.Automatic(t.Context()), 0, values); err != nil {
		t.Fatalf("an automatic change: %v", err)
	}
	if got := string(s.Settings().Values["switch"]); got != `{"to":"b"}` {
		t.Errorf("the settings have %s", got)
	}
}
