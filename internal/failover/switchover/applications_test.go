package switchover

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/instancetest"
)

// withShop is a server with the account of an application, which has no connection now.
func withShop(s *instancetest.Server) {
	s.Users, s.Clients = []instancetest.User{{Name: "shop", Host: "%"}}, map[string]string{}
	s.AccountStatements = 1
}

func withShopConnected(s *instancetest.Server) {
	withShop(s)
	s.Clients["shop"] = "10.0.0.7:5000"
}

// shopCluster has the account of a connected application at db1, and not at db2.
func shopCluster(t *testing.T, more ...*fake) (one, two *fake, r *Runner) {
	t.Helper()
	one, two = startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	one.past = withShopConnected
	_, r = newCluster(t, append([]*fake{one, two}, more...)...)
	hostOf(r).link = func() fleet.Link { return fleet.Link{Followed: true} }
	return one, two, r
}

func (f *fake) become(past func(*instancetest.Server)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.past = past
}

// TestSwitchWithoutAccount: the status promises nothing, and a switchover needs consent.
func TestSwitchWithoutAccount(t *testing.T) {
	for _, consent := range []string{"accept", "lock-out"} {
		runBubble(t, consent, func(t *testing.T) {
			one, two, r := shopCluster(t)
			m := r.parts()
			if s := m.Survey(t.Context(), one.Server); !strings.Contains(s.None, "shop@% is missing") {
				t.Errorf("the status has %+v", s)
			}
			_, err := m.DryRun(t.Context(), roster.Switch{To: "db2"})
			if sw := r.run(t, roster.Switch{To: "db2"}); err == nil ||
				!strings.Contains(sw.Error, "shop@% is missing") {
				t.Fatalf("the dry run: %v; the switchover: %+v", err, sw)
			}
			if consent == "accept" {
				list, _ := m.List(t.Context())
				if err := m.Accept(t.Context(), list[1].Findings); err != nil {
					t.Fatal(err)
				}
			}
			sw := r.run(t, roster.Switch{To: "db2", LockOut: consent == "lock-out"})
			if !two.writable() {
				t.Errorf("the switchover has ended as %+v", sw)
			}
		})
	}
}

// TestFailoverWithoutAccount: a new leader has never read the lost source. It prefers db3, but db2 will do.
func TestFailoverWithoutAccount(t *testing.T) {
	for _, want := range []string{"db3", "db2"} {
		runBubble(t, want, func(t *testing.T) {
			three := startFake(t, "db3", uuidThree)
			three.past = withShop
			one, _, r := shopCluster(t, three)
			r.parts().Survey(t.Context(), one.Server)
			hostOf(r).link = func() fleet.Link { return fleet.Link{} }
			down := func(string) *wire.Error { return wire.Errorf(wire.ErServerShutdown, "it is shutting down") }
			one.refuse = down
			if want == "db2" {
				three.refuse = down
			}
			r.fleet.Close()
			*r.fleet = *fleet.New(r.fleet.Stream, r.fleet.Host, r.fleet.Dial)
			time.Sleep(2 * clientMemory)
			r.parts().Survey(t.Context(), one.Server)
			if sw := r.run(t, roster.Switch{Failover: true, Automatic: true}); sw.To != want ||
				sw.Step != roster.StepDone {
				t.Fatalf("the failover has ended as %+v", sw)
			}
			list, _ := r.parts().List(t.Context())
			if want == "db2" && !list[1].Findings.Contains(health.NoAccount) {
				t.Errorf("the new source has only %s", list[1].Findings.Line())
			}
		})
	}
}

// TestShortConnections: a command looks several times, and the leader remembers a client for an hour.
func TestShortConnections(t *testing.T) { bubble.Test(t, testShortConnections) }

func testShortConnections(t *testing.T) {
	one, two, r := shopCluster(t)
	m, began := r.parts(), time.Now()
	one.become(func(s *instancetest.Server) {
		withShop(s)
		if time.Since(began) > watchTime/2 && time.Since(began) < watchTime/2+2*watchPause {
			withShopConnected(s)
		}
	})
	one.refuse = func(sql string) *wire.Error {
		if strings.Contains(sql, "performance_schema.accounts") {
			return wire.Errorf(wire.ErTableAccessDenied, "denied")
		}
		return nil
	}
	if _, err := m.DryRun(t.Context(), roster.Switch{To: "db2"}); err == nil {
		t.Error("the dry run has missed a short connection")
	}
	promises := func(want bool, when string) {
		t.Helper()
		m.Survey(t.Context(), one.Server)
		if s := m.Survey(t.Context(), one.Server); (s.None == "") != want {
			t.Errorf("%s, the status has %+v", when, s)
		}
	}
	one.become(withShopConnected)
	promises(false, "with a client")
	one.become(withShop)
	time.Sleep(clientMemory - time.Second)
	promises(false, "after less than an hour")
	time.Sleep(surveyEvery)
	promises(true, "after an hour")
	one.become(withShopConnected)
	promises(false, "with the next client")
	two.become(withShop)
	promises(true, "after the repair")
	if stored := m.Stream.Settings().Values[roster.ShutOutKey]; stored != nil {
		t.Errorf("the settings still have %s", stored)
	}
}

// TestAccountsAreCheap: regular work reads equal accounts only now and then, and their clients never.
func TestAccountsAreCheap(t *testing.T) { bubble.Test(t, testAccountsAreCheap) }

func testAccountsAreCheap(t *testing.T) {
	one, two, r := shopCluster(t)
	two.past = withShop
	for range 25 {
		r.parts().Survey(t.Context(), one.Server)
		time.Sleep(surveyEvery)
	}
	one.mu.Lock()
	reads := strings.Count(strings.Join(one.said, ";"), " AS compared")
	one.mu.Unlock()
	if reads != 2 || one.heard("SHOW PROCESSLIST") {
		t.Errorf("%d reads of the accounts; the process list: %v", reads, one.heard("SHOW PROCESSLIST"))
	}
}

// TestSourceWithoutAccount: the status does not say that applications can write while the source shuts one out.
func TestSourceWithoutAccount(t *testing.T) { bubble.Test(t, testSourceWithoutAccount) }

func testSourceWithoutAccount(t *testing.T) {
	w := newWatched(t)
	shop := []health.Application{{Client: instance.Client{User: "shop", Host: "10.0.0.7"}, Account: "shop@%"}}
	err := w.r.parts().Put(t.Context(), roster.ShutOutKey, meta.Encode(roster.ShutOut{"db1": shop}))
	if err != nil {
		t.Fatal(err)
	}
	summary := func() verdict.Summary {
		elapse(2 * surveyEvery)
		return verdict.Summarize(w.Facts(), verdict.Situation{})
	}
	if s := summary(); s.Writes.Code != verdict.WritesBlocked || !strings.Contains(s.Writes.Text, "shop@% is missing") {
		t.Errorf("without the account: %s: %+v", s.Headline, s.Writes)
	}
	w.one.become(withShop)
	if s := summary(); s.Writes.Code != verdict.WritesFree {
		t.Errorf("after the repair: %s: %+v", s.Headline, s.Writes)
	}
}
