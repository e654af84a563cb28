package backup

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// TestDistrustedDonor: a backup refuses only a server whose data may not match its GTIDs.
func TestDistrustedDonor(t *testing.T) {
	settings := map[string]json.RawMessage{formats.UnsyncedKey: []byte(`[{"id":"a","uuid":"server-id-2"}]`)}
	settings[formats.PartialKey] = []byte(`[{"id":"b","uuid":"server-id-4","user":"cdc"}]`)
	settings[formats.HiddenKey] = []byte(`[{"uuid":"server-id-9","gtid":"0-9-74"}]`)
	a := &archived.Archive{
		State: func(context.Context) (archive.State, error) { return archive.State{Settings: settings}, nil },
	}
	rewound := history.Rewound{History: 1, GTIDs: setOf(t, "0-3-5-5"), Proof: setOf(t, "0-1-6-6")}
	now := stream.Status{Executed: setOf(t, "0-3-9,0-1-73")}
	now.Rewinds, now.Source.ServerID = history.Rewinds(now.Rewinds.With(rewound)), 1
	for _, tc := range []struct{ uuid, has, want string }{
		{"server-id-1", "0-3-9,0-1-73", ""},
		{"server-id-2", "0-3-9,0-1-73", "it skips syncs"},
		{"server-id-3", "0-3-5,0-1-73", "a rewind has removed"},
		{"server-id-4", "0-3-9,0-1-73", "the table grants of cdc"},
		{"server-id-9", "0-3-9,0-1-73", "such as 0-9-74"},
	} {
		st := instance.State{UUID: tc.uuid, Executed: setOf(t, tc.has)}
		wantError(t, checkTrusted(t.Context(), a, st, now), tc.want)
	}
}

// TestDifferingDonor: a server whose rows have differed comes last. If it is the source, so does the other one.
func TestDifferingDonor(t *testing.T) {
	const record = `[{"id":"a","uuid":"replica","other":"former","with":"db1","tables":["d.t"]}]`
	state := archive.State{Settings: map[string]json.RawMessage{formats.DifferencesKey: []byte(record)}}
	state.Settings[formats.DistrustKey] = []byte(`{"known":{"renewed":"replica"}}`) // it has got a new UUID
	for _, tc := range []struct{ uuid, source, want string }{
		{"renewed", "former", "has found different rows, for d.t"},
		{"replica", "former", "differ from those of db1 in d.t"},
		{"replica", "replica", "differ from those of db1 in d.t"},
		{"former", "replica", "differ from those of the source in d.t"},
		{"former", "former", ""},
		{"third", "replica", ""},
		{"", "former", ""},
	} {
		var d donor
		d.differs, _ = doubtsOf(state, stream.Source{UUID: tc.source}, tc.uuid)
		if last := d.rank() > staleServer; last != (tc.want != "") || !strings.HasSuffix(d.differs, tc.want) {
			t.Errorf("%+v: rank %d, %q", tc, d.rank(), d.differs)
		}
	}
}

// TestCommonZone: the zone of a replica does not stand for a source with another one.
func TestCommonZone(t *testing.T) {
	replica, down, source := &donor{zone: "+00:00/+00:00"}, &donor{}, &donor{zone: "+01:00/+02:00"}
	if zone, warning := commonZone([]*donor{down, replica, down, replica}); zone != replica.zone || warning != "" {
		t.Errorf("got %q and %q", zone, warning)
	}
	if zone, warning := commonZone([]*donor{replica, down, source}); zone != "" || warning == "" {
		t.Errorf("got %q and %q", zone, warning)
	}
}
