package rejoin

import (
	"errors"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
)

// TestForceCopyEvidence: the server has an earlier copy, and nothing was committed since. Only a new copy fulfils the
// demand, and ends the doubts.
func TestForceCopyEvidence(t *testing.T) {
	const first = "Log_name|binlog.000001|binlog.000002"
	for files, copied := range map[string]bool{first: true, first + "|binlog.000003": false} {
		s := newSite(t)
		with(answers("AS purged", "purged|"+shared), answers("SHOW BINARY LOGS", first))(s)
		s.put(roster.CrashedPrefix+"db2", "d.myisam")
		s.put(roster.UnverifiedPrefix+"db2", "its donor was db3")
		s.put(formats.RelaxedKey, []roster.Relaxed{{UUID: uuidTwo, Crash: health.RelaxedCrash{ID: "a"}}})
		plan, err := s.rejoiner.DryRebuild(t.Context(), "db2", true)
		s.must(err)
		s.must(errOf(s.rejoiner.ForceCopy(t.Context(), "db2", gtid.Set{}, *plan.Baseline)))

		with(answers("AS started", "started|200"), answers("SHOW BINARY LOGS", files))(s)
		crash, err := s.fleet.Syncs().NoteRestarts(t.Context(), s.conn(), s.two.login)
		s.must(err)
		s.two.changes = nil
		if copied { // the mock cannot become a replica
			s.two.Refuse = map[string]error{"SET ": denied}
		}
		far, err := s.rejoiner.ForceCopy(t.Context(), "db2", gtid.Set{}, *plan.Baseline)
		if far.Done != copied || s.two.got("CLONE INSTANCE") == copied {
			t.Errorf("%s: got %+v, %v after %q", files, far, err, s.two.changes)
		}
		record := s.fleet.Now().Of("db2")
		for i, doubt := range []string{record.Crashed, record.Unverified, crash.ID} {
			if (doubt == "") != copied {
				t.Errorf("%s: doubt %d is %q", files, i, doubt)
			}
		}
	}
}

// TestForceCopyAfterDump: the server has loaded all transactions, and still writes its first binlog file.
func TestForceCopyAfterDump(t *testing.T) {
	loaded := with(answers("AS purged", "purged|"+shared), answers("SHOW BINARY LOGS", "Log_name|binlog.000001"))
	refuses(t, dryRebuild, cases{"FLUSH LOCAL BINARY LOGS": loaded})
}

// TestRestartIsNoCopy: the binlog of a server begins after all transactions of the donor, even before its rebuild. A
// mere restart adds a binlog file, and does not end its record. A copy removes the files, and ends it.
func TestRestartIsNoCopy(t *testing.T) {
	const before = "Log_name|binlog.000001|binlog.000002"
	for key, record := range map[string]any{
		formats.UnsyncedKey: []roster.Unsynced{{ID: "a", UUID: uuidTwo}},
		formats.PartialKey:  []roster.Partial{{ID: "a", UUID: uuidTwo}},
	} {
		for after, stays := range map[string]bool{before + "|binlog.000003": true, "Log_name|binlog.000001": false} {
			s := newSite(t)
			with(answers("AS purged", "purged|"+shared), answers("SHOW BINARY LOGS", before))(s)
			s.put(key, record)
			s.must(s.fleet.Rebuilds().NoteCopy(t.Context(), s.two.login, s.one.login, s.set(shared)))

			with(answers("AS started", "started|200"), answers("SHOW BINARY LOGS", after))(s)
			err := errors.Join(s.fleet.Syncs().Resync(t.Context(), s.conn(), s.two.login),
				s.fleet.Rebuilds().Unmark(t.Context(), s.conn(), s.two.login))
			if errors.Is(err, roster.ErrNeedsCopy) != stays || (s.fleet.Now().Values[key] != nil) != stays {
				t.Errorf("%s, with %s: got %v, and %s", key, after, err, s.fleet.Now().Values[key])
			}
		}
	}
}
