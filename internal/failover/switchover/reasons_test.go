package switchover

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/doubtmark"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive/backups"
)

// The uses of a server, in the order of the cells of a reasonCase. Each cell says whether that use minds the reason.
var reasonUses = []string{
	"switchover",      // a switchover to db2 is refused
	"failover",        // a failover prefers db3
	"only replica",    // a failover does not take db2 even as its last choice
	"donor",           // the rebuild of db3 prefers the source
	"status",          // db2 has a finding
	"heir",            // a copy of db2 has suspect tables
	"backup",          // a backup of db2 from the interval has a doubt, also after the repair
	"snapshot",        // so has a snapshot
	"other table",     // that backup also has a doubt about d.other
	"older backup",    // an older backup of the source has one, for a later moment
	"compare ends it", // a comparison that finds all tables equal ends the record
}

// reasonCase gives db2 a reason. A reason with a key of its own is stored only there, as before data format 12.
type reasonCase struct {
	cells string
	begin beginReason
}

type beginReason func(ctx context.Context, s *roster.Store, db2 mysqlctl.Server) error

func oldKey(key string, value func() any) beginReason {
	return func(ctx context.Context, s *roster.Store, _ mysqlctl.Server) error {
		return s.Keeper().ChangeSettings(ctx, s.Now().Revision, roster.Change{key: meta.Encode(value())})
	}
}

func ownRecord(why distrust.Reason) beginReason {
	x := distrust.Record{Reason: why, Origin: "id", Scope: tableT}
	return func(ctx context.Context, s *roster.Store, db2 mysqlctl.Server) error { return s.Suspect(ctx, db2, x) }
}

var (
	tableT = distrust.Scope{Tables: []string{"d.t"}}

	reasonCases = map[distrust.Reason]reasonCase{
		distrust.Unsynced: {"y y y y y y y y y - -", oldKey(formats.UnsyncedKey, func() any {
			rebuild := roster.Rebuild{Copy: uuidThree + ":9"}
			return []roster.Unsynced{{ID: "id", UUID: uuidTwo, Started: 1, Rebuild: rebuild}}
		})},
		distrust.Relaxed: {"y y y y y y y y y - -", oldKey(formats.RelaxedKey, func() any {
			return []roster.Relaxed{{UUID: uuidTwo, Crash: health.RelaxedCrash{ID: "id"}}}
		})},
		distrust.Partial: {"y y y y y y y y y - -", oldKey(formats.PartialKey, func() any {
			return []roster.Partial{{ID: "id", UUID: uuidTwo, User: "cdc"}}
		})},
		distrust.Filtered: {"y y y y y y y y y - -", oldKey(formats.FilteredKey, func() any {
			return []roster.Filtered{{ID: "id", UUID: uuidTwo, Filter: "Replicate_Do_DB = d"}}
		})},
		distrust.Hidden: {"y y y y y y y y y - -", oldKey(formats.HiddenKey, func() any {
			return []roster.Hidden{{UUID: uuidTwo, GTID: "0-2-7"}}
		})},
		distrust.Crashed: {"y y - y y y y y - - y", oldKey(roster.CrashedPrefix+"db2", func() any {
			return "d.t"
		})},
		distrust.Unverified: {"y y - y y y y y y - y", oldKey(roster.UnverifiedPrefix+"db2", func() any {
			return "why"
		})},
		distrust.Compared: {"y y y y y y y y - y y", oldKey(formats.DifferencesKey, func() any {
			return []roster.Difference{
				{ID: "id", UUID: uuidTwo, Other: uuidOne, Found: time.Now(), Tables: tableT.Tables},
			}
		})},
		distrust.Tested: {"y y y y y y y y y y y", oldKey(formats.DriftsKey, func() any {
			return backups.Drifts{{Server: "db2", UUID: uuidTwo, Found: time.Now(), Since: time.Now()}}
		})},
		distrust.Corrupt:      {"- y - y y - - - - - -", ownRecord(distrust.Corrupt)},
		distrust.Missing:      {"y y y y y y y y - y -", noteMissing},
		distrust.Unreplicated: {"y y - y y y y y - - y", ownRecord(distrust.Unreplicated)},
		distrust.OwnValues:    {"y y - y y y y y - - y", ownRecord(distrust.OwnValues)},
		distrust.Repeated:     {"- - - - - - - - - - -", ownRecord(distrust.Repeated)},
		distrust.Copied:       {"y y - y y y y y - - y", ownRecord(distrust.Copied)},
		distrust.Restored:     {"y y - y y y y y - - y", noteRestored},
		// These two have ended from the start, so they concern only what can be restored.
		distrust.Unlogged: {"- - - - - - y y - y y", endedRecord(distrust.Unlogged, uuidOne, tableT)},
		distrust.Merged:   {"- - - - - - y y y y y", endedRecord(distrust.Merged, "", distrust.AllTables)},
	}
)

func noteMissing(ctx context.Context, s *roster.Store, db2 mysqlctl.Server) error {
	found := health.Finding{ID: health.MissingTables, Detail: "d.t", Acceptable: true}
	return s.NoteMissing(ctx, db2, uuidOne, roster.Lack{Finding: found, Names: "d.t", Scope: tableT})
}

func noteRestored(ctx context.Context, s *roster.Store, db2 mysqlctl.Server) error {
	doubt := doubtmark.Entry{Kind: "memory", Tables: []lexer.TableName{{Schema: "d", Table: "t"}}}
	mark := doubtmark.Mark{Restored: time.Now(), Doubts: []doubtmark.Entry{doubt}}
	return s.NoteRestored(ctx, db2, db2.UUID, mark)
}

func endedRecord(why distrust.Reason, uuid string, s distrust.Scope) beginReason {
	return func(ctx context.Context, store *roster.Store, _ mysqlctl.Server) error {
		return store.ChangeWrong(ctx, func(_ *roster.Roster, t distrust.Table, now time.Time) distrust.Table {
			end := now.Add(time.Hour)
			return t.Add(distrust.Record{Reason: why, UUID: uuid, Scope: s, Since: now, Found: end, Until: end}, now)
		})
	}
}

// TestReasons has a cell for each reason to distrust a server, and each use of that server.
func TestReasons(t *testing.T) {
	for _, why := range distrust.Reasons() {
		tc := reasonCases[why]
		want := strings.Fields(tc.cells)
		if len(want) != len(reasonUses) {
			t.Errorf("the reason %s needs a cell for each of %q", why, reasonUses)
			continue
		}
		runBubble(t, string(why), func(t *testing.T) {
			for i, minds := range tc.try(t, why) {
				if minds != (want[i] == "y") {
					t.Errorf("%s: got %t", reasonUses[i], minds)
				}
			}
		})
	}
}

// try returns the cells of a reason.
func (tc reasonCase) try(t *testing.T, why distrust.Reason) []bool {
	ctx := t.Context()
	one, two, three := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo), startFake(t, "db3", uuidThree)
	_, r := newCluster(t, one, two, three)
	m, store := r.parts(), r.fleet.Store
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
	}
	older := backups.Manifest{ID: "older", Began: time.Now()}
	older.Server = backups.Server{UUID: uuidOne, Role: backups.RoleSource}
	must(nil)
	must(tc.begin(ctx, store, two.Server))
	must(store.StampWrong(ctx))
	if !slices.ContainsFunc(store.Now().Wrong.Records, func(x distrust.Record) bool { return x.Reason == why }) {
		t.Fatalf("the table lacks the reason: %+v", store.Now().Wrong)
	}
	backup := backups.Manifest{ID: "backup", Began: time.Now()}
	backup.Server = backups.Server{UUID: uuidTwo, Role: backups.RoleReplica}
	snapshot := backup
	snapshot.Method, snapshot.Committed, snapshot.Began = backups.Handed, time.Now(), time.Now().Add(24*time.Hour)
	must(nil)

	_, refused := m.DryRun(ctx, roster.Switch{To: "db2"})
	chosen, _ := m.Choose(ctx, roster.Switch{Failover: true}, one.Server, nil)
	list, err := r.fleet.Poll(ctx)
	must(err)
	three.mu.Lock()
	three.executed += "," + uuidThree + ":1"
	three.mu.Unlock()
	rebuild, err := m.PlanRebuild(ctx, "db3")
	must(err)
	heir := store.Now().Wrong.Inherit(uuidThree, "db3", distrust.Copying{Donor: uuidTwo, Began: time.Now()}, time.Now())

	began := time.Now()
	equal := roster.Result{Source: uuidOne, Replica: uuidTwo, Began: began, Counts: roster.Counts{Equal: 2, Full: true}}
	equal.Settled = map[string][]string{"id": tableT.Tables}
	must(store.RecordComparison(ctx, equal, began))
	ended := len(store.Now().Wrong.Open(uuidTwo)) == 0

	// An older node ends each record that has a key. The archive has only the table then.
	repaired := store.Now().Wrong.End(func(distrust.Record) bool { return true }, time.Now())
	archived := distrust.Read(roster.Change{formats.DistrustKey: repaired.Encode(time.Now())})
	listed := []backups.Backup{{Manifest: backup}, {Manifest: snapshot}, {Manifest: older}}
	marked, _ := backups.Binlog{Wrong: archived}.Mark(listed)
	doubts := marked[0].DoubtsAt(backups.Latest, "it")
	return []bool{
		refused != nil,
		chosen == "db3",
		len(list[1].Findings.With(health.BlocksFailover)) > 0,
		rebuild.From == "db1",
		len(list[1].Findings.Without(health.Remark)) > 0,
		len(heir.Open(uuidThree)) > 0,
		len(doubts) > 0,
		len(marked[1].Doubts()) > 0,
		slices.ContainsFunc(doubts, func(d backups.RowsDoubt) bool { return d.Has("d.other") }),
		len(marked[2].Doubts()) > 0,
		ended,
	}
}
