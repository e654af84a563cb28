package rejoin

import (
	"errors"
	"testing"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
)

// hide makes db2 a former MariaDB source with a hidden errant transaction.
func (s *site) hide() {
	s.maria()
	s.put(roster.FormerPrefix+"db2", roster.Former{File: "binlog.000002", Pos: 100})
	s.two.hidden = s.set("0-2-6").Position().All()[0]
	s.two.rows["SHOW BINARY LOGS"] = "file|binlog.000002|binlog.000003"
	s.two.rows["LIMIT 3"] = "a,b,c,d,e,f|,,Gtid_list,,,[0-1-5]"
}

func TestHiddenRefusals(t *testing.T) {
	const want = "removed from gtid_binlog_state"
	refuses(t, planRewind, cases{want: (*site).hide})
	refuses(t, surplus, cases{
		want: (*site).hide,
		"If this repeats": func(s *site) {
			s.hide()
			s.two.Refuse = map[string]error{"LIMIT 3": errors.New("broken")}
		},
	})
}

// TestHiddenProof: only a new binlog ends the proof.
func TestHiddenProof(t *testing.T) {
	s := newSite(t)
	s.hide()
	check := func(when string, refused, stored bool) {
		t.Helper()
		err := RecordHidden(t.Context(), s.fleet, s.conn(), s.two.login, s.state())
		if errors.Is(err, roster.ErrNeedsCopy) != refused || (err != nil) != refused {
			t.Errorf("%s: %v", when, err)
		}
		for _, use := range []health.Effect{health.BlocksFollowing, health.BlocksBackup, health.BlocksReads} {
			if err := s.fleet.Now().Gate(use, s.two.login, roster.Observed{}); (err != nil) != stored {
				t.Errorf("%s: the gate for %v says %v", when, use, err)
			}
		}
	}
	check("at first", true, true)
	s.must(s.fleet.Store.TakeOver(t.Context(), s.two.login))
	check("without the record of a former source", true, true)
	s.two.rows["SHOW BINARY LOGS"] = "file|binlog.000003"
	check("after a purge", true, true)
	s.two.Set("read_only=OFF")
	check("while it is writable", true, true)
	s.two.Set("read_only=ON")
	s.two.rows["SHOW BINARY LOGS"] = "file|binlog.000001"
	check("after a restore", false, false)
}

// TestHiddenAfterPromotion: another tool has replaced the source, so kingbus has no position in its binlog.
func TestHiddenAfterPromotion(t *testing.T) {
	for name, tc := range map[string]struct {
		stored, listed string
		asked          bool
		want           error
	}{
		"a former source":         {"0-2-4", "0-2-4", true, roster.ErrNeedsCopy},
		"in a switchover":         {"0-2-4", "0-2-4", false, nil},
		"never the source":        {"0-1-4", "0-1-4", true, nil},
		"it has lost stored ones": {"0-2-5", "0-2-4", true, nil}, // another rule refuses that
	} {
		s := newSite(t)
		s.hide()
		s.must(s.fleet.Store.TakeOver(t.Context(), s.two.login))
		s.status.Executed, s.two.rows["LIMIT 3"] = s.set(tc.stored), "a,b,c,d,e,f|,,Gtid_list,,,["+tc.listed+"]"
		err := recordHidden(t.Context(), s.fleet, s.conn(), s.two.login, s.state(), tc.asked)
		if !errors.Is(err, tc.want) || s.fleet.Now().Hidden(s.two.login.UUID).Exists() != (tc.want != nil) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
