package switchover

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/instancetest"
)

func withBinlogFilter(s *instancetest.Server) { s.DoDB = "shop" }

// inChannel returns a past with a value in SHOW REPLICA STATUS.
func inChannel(column, value string) func(*instancetest.Server) {
	return func(s *instancetest.Server) {
		for _, c := range s.Channels {
			c[column] = value
		}
	}
}

// TestCallersAgree: the list, the status, a dry run and the switch itself give one answer.
func TestCallersAgree(t *testing.T) {
	for id, tc := range map[string]struct {
		source, replica      func(*instancetest.Server)
		switchover, failover bool
	}{
		"binlog_filter":       {withBinlogFilter, withBinlogFilter, true, true},
		"other_binlog_filter": {nil, withBinlogFilter, false, true},
		"replication_filter":  {nil, inChannel("Replicate_Do_DB", "shop"), false, false},
		"sync_binlog":         {nil, func(s *instancetest.Server) { s.Set("sync_binlog=0") }, true, true},
	} {
		for failover, want := range map[bool]bool{false: tc.switchover, true: tc.failover} {
			runBubble(t, fmt.Sprint(id, " ", failover), func(t *testing.T) {
				one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
				one.past, two.past = tc.source, tc.replica
				_, r := newCluster(t, one, two)
				m, sw := r.parts(), roster.Switch{To: "db2", Failover: failover, Force: failover}
				list, err := m.List(t.Context())
				if err != nil || !list[1].Findings.Contains(id) ||
					list[1].Obstacle == "" && len(list[1].Warnings) == 0 {
					t.Fatalf("%+v: %v", list[1].Findings, err)
				}
				shown := list[1].Obstacle == ""
				if failover {
					shown = m.Survey(t.Context(), one.Server).Candidate == "db2"
				}
				_, err = m.DryRun(t.Context(), sw)
				sw = r.run(t, sw)
				if shown != want || (err == nil) != want || two.writable() != want {
					t.Errorf(
						"want %v; shown: %v, the dry run: %v, the switch: %s %s",
						want,
						shown,
						err,
						sw.Step,
						sw.Error,
					)
				}
			})
		}
	}
}

// TestSuspected: a failover takes a replica whose backup was corrupt only if there is no other one.
func TestSuspected(t *testing.T) {
	for _, want := range []string{"db2", "db3"} {
		runBubble(t, want, func(t *testing.T) {
			one := startFake(t, "db1", uuidOne)
			two, three := startFake(t, "db2", uuidTwo), startFake(t, "db3", uuidThree)
			_, r := newCluster(t, one, two, three)
			suspected := []mysqlctl.Server{two.Server}
			if want == "db2" {
				suspected = append(suspected, three.Server)
			}
			for _, s := range suspected {
				x := distrust.Record{Reason: distrust.Corrupt, Origin: s.Name, Scope: distrust.AllTables}
				if err := r.fleet.Store.Suspect(t.Context(), s, x); err != nil {
					t.Fatal(err)
				}
			}
			shown := r.parts().Survey(t.Context(), one.Server).Candidate
			name, err := r.parts().Choose(t.Context(), roster.Switch{}, one.Server, nil)
			if name != want || shown != want {
				t.Errorf("the choice is %q, and the status shows %q: %v", name, shown, err)
			}
		})
	}
}

// TestAvoided: a failover prefers the replica that logs everything.
func TestAvoided(t *testing.T) { bubble.Test(t, testAvoided) }

func testAvoided(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	two.past = withBinlogFilter
	_, r := newCluster(t, one, two, startFake(t, "db3", uuidThree))
	if name, err := r.parts().Choose(t.Context(), roster.Switch{}, one.Server, nil); name != "db3" {
		t.Errorf("the choice is %q: %v", name, err)
	}
}

// TestDonorWithPast: a rebuild copies only complete data, or leaves a finding until an operator accepts it.
func TestDonorWithPast(t *testing.T) {
	myISAM := func(s *instancetest.Server) { s.Uncloned = []string{"shop.prices"} }
	blind := func(s *instancetest.Server) { s.Grants = instance.ManageGrants + ", " + instance.CloneGrants }
	for name, tc := range map[string]struct {
		source, replica func(*instancetest.Server)
		from            string
		unverified      bool
	}{
		"filtered":            {nil, inChannel("Replicate_Wild_Ignore_Table", "billing.%"), "db1", false},
		"MyISAM":              {myISAM, myISAM, "", false},
		"no grant":            {blind, blind, "db3", true},
		"one grant":           {nil, blind, "db1", false},
		"MyISAM, seen at one": {myISAM, blind, "", false},
	} {
		runBubble(t, name, func(t *testing.T) {
			one, two, three := startFake(
				t,
				"db1",
				uuidOne,
			), startFake(
				t,
				"db2",
				uuidTwo,
			), startFake(
				t,
				"db3",
				uuidThree,
			)
			one.past, three.past = tc.source, tc.replica
			_, r := newCluster(t, one, two, three)
			two.executed += "," + uuidTwo + ":1"
			m := r.parts()
			plan, _ := m.PlanRebuild(t.Context(), "db2")
			if plan.From != tc.from || len(plan.Warnings) > 0 != tc.unverified || two.heard("STOP REPLICA") {
				t.Errorf("the plan is %+v", plan)
			}
			far, err := m.Rebuild(t.Context(), "db2", gtidSet(t, two.executed))
			if far.From != tc.from || two.heard("CLONE INSTANCE") != (tc.from != "") ||
				m.Store.Now().Of("db2").Unverified != "" != tc.unverified {
				t.Errorf("%+v, unverified: %q: %v", far, m.Store.Now().Of("db2").Unverified, err)
			}
			err = m.Accept(t.Context(), health.Findings{{ID: health.UnverifiedCopy, Server: "db2"}})
			if err != nil || m.Store.Now().Of("db2").Unverified != "" {
				t.Errorf("the finding stays: %v", err)
			}
		})
	}
}

// TestPoller: regular work logs in once a minute, and reads the binlog filter once for each start.
func TestPoller(t *testing.T) { bubble.Test(t, testPoller) }

func testPoller(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	c, r := newCluster(t, one, two)
	since := time.Now()
	hostOf(r).link = func() fleet.Link { return fleet.Link{Since: since, Followed: true} }
	var logins atomic.Int32
	r.fleet.Dial = func(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
		logins.Add(1)
		return one.dial(ctx, s)
	}
	for range 170 {
		if err := r.upkeep.round(t.Context(), c.Settings().Revision); err != nil {
			t.Fatal(err)
		}
		r.parts().Survey(t.Context(), one.Server)
		time.Sleep(time.Second)
	}
	two.mu.Lock()
	filters := strings.Count(strings.Join(two.said, ";"), "SHOW BINARY LOG STATUS")
	two.past = func(s *instancetest.Server) { s.DoDB, s.Uptime = "shop", time.Second }
	two.mu.Unlock()
	if logins.Load() != 6 || filters != 1 {
		t.Errorf("in three minutes: %d logins at two servers, and %d queries for one filter", logins.Load(), filters)
	}
	if list, err := r.parts().Poll(t.Context()); err != nil || !list[1].Findings.Contains(health.BinlogFilter) {
		t.Errorf("the filter of a restarted server is not seen: %v", err)
	}
}

// TestTablesOfReplica: a refused rebuild prints `finding accept not_innodb REPLICA`, which selects from the list.
func TestTablesOfReplica(t *testing.T) { bubble.Test(t, testTablesOfReplica) }

func testTablesOfReplica(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	two.past = func(s *instancetest.Server) { s.Uncloned = []string{"shop.prices"} }
	_, r := newCluster(t, one, two)
	list, err := r.parts().List(t.Context())
	if err != nil || !list[1].Findings.Contains("not_innodb") || list[1].Obstacle != "" || len(list[1].Warnings) > 0 {
		t.Errorf("%+v: %v", list[1].Findings, err)
	}
}

// TestWarningsOfChoice: a dry run has the warnings of a server also if kingbus has chosen it.
func TestWarningsOfChoice(t *testing.T) { bubble.Test(t, testWarningsOfChoice) }

func testWarningsOfChoice(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	two.past = withBinlogFilter
	_, r := newCluster(t, one, two)
	for _, to := range []string{"db2", ""} {
		sw, err := r.parts().DryRun(t.Context(), roster.Switch{To: to, Failover: true})
		if err != nil || sw.To != "db2" || !strings.Contains(strings.Join(sw.Warnings, "\n"), "binlog_do_db") {
			t.Fatalf("with the name %q: %+v, %v", to, sw, err)
		}
		if last := sw.Warnings[len(sw.Warnings)-1]; !strings.HasPrefix(last, "db2: ") {
			t.Errorf("after a warning about the source, this one does not name its server: %s", last)
		}
	}
}

// TestSurveyOfUnreachable: the findings for the metric have a replica that is down, as those of the check do.
func TestSurveyOfUnreachable(t *testing.T) { bubble.Test(t, testSurveyOfUnreachable) }

func testSurveyOfUnreachable(t *testing.T) {
	one := startFake(t, "db1", uuidOne)
	_, r := newCluster(t, one, startFake(t, "db2", uuidTwo), startFake(t, "db3", uuidThree))
	r.fleet.Dial = func(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
		if s.Name == "db2" {
			return nil, context.DeadlineExceeded
		}
		return one.dial(ctx, s)
	}
	s := r.parts().Survey(t.Context(), one.Server)
	if s.Candidate != "db3" || len(s.Findings) != 1 || s.Findings[0].ID != "not_inspected" {
		t.Errorf("%+v", s)
	}
}
