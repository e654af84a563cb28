package health

import (
	"strings"
	"testing"
)

// TestOwnSyncs: only the value that kingbus has set is no finding.
func TestOwnSyncs(t *testing.T) {
	for variables, lost := range map[string]bool{
		"sync_binlog=0": false, "sync_binlog=100": true, "sync_binlog=0 innodb_flush_log_at_trx_commit=2": true,
	} {
		s := newSite(false)
		s.OwnSyncs = true
		s.it.Set(variables)
		found := s.judge(t)
		if (len(found.With(ClaimNoLoss)) > 0) != lost || found.Contains(RelaxedFailover) != lost ||
			(SyncsObstacle(s.Case) != "") != lost {
			t.Errorf("%s: %s; the obstacle is %q", variables, found.Line(), SyncsObstacle(s.Case))
		}
	}
}

// TestSyncsObstacle: an accepted risk is an obstacle, too.
func TestSyncsObstacle(t *testing.T) {
	for want, change := range map[string]func(*site){
		"(sync_binlog = 0)":    set("sync_binlog=0"),
		"AFTER_COMMIT":         set("rpl_semi_sync_source_wait_point=AFTER_COMMIT"),
		"binlog_order_commits": set("binlog_order_commits=OFF"),
		"CLONE plugin":         set("clone_valid_donor_list"),
		"its account lacks":    func(s *site) { s.Rewinds = true },
		"no longer 0":          func(s *site) { s.OwnSyncs = true },
		"has crashed":          func(s *site) { s.Relaxed.ID = "id" },
	} {
		s := newSite(false)
		change(s)
		for _, f := range s.judge(t) {
			s.Accepted = append(s.Accepted, f.Acceptance())
		}
		if got := SyncsObstacle(s.Case); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestOwnCrashAdvice: a source with a short binlog refuses a switchover, so only the status knows the command.
func TestOwnCrashAdvice(t *testing.T) {
	c := Case{Name: "db1", Rebuilds: true}
	c.Relaxed.ID = "id" + OwnCrash
	next := crashedRelaxed(&c)[0].Next
	if strings.Contains(next, "kingbus switchover") || !strings.Contains(next, "`kingbus status`") {
		t.Errorf("the advice is %q", next)
	}
}
