package switchover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/need"
)

// fakeWatchdog ends as a test tells it.
type fakeWatchdog chan verdict.Ending

func (fakeWatchdog) Close() {}

func (fakeWatchdog) Started() string { return "" }

func (w fakeWatchdog) Wait(ctx context.Context) (e verdict.Ending) {
	select {
	case e = <-w:
	case <-ctx.Done():
	}
	return e
}

// watched is a leader with a link to db1, which has strict semi-sync.
type watched struct {
	*detect.Monitor
	one, two *fake
	r        *Runner
	link     atomic.Pointer[fleet.Link]
	runs     atomic.Bool // db1 accepts a watchdog although there is no link
	gone     atomic.Bool // it accepts none although there is one
	logins   atomic.Int32
	end      fakeWatchdog
	stop     func()
	reports  *meta.Reports
	// afterCrash is that value of kingbus_failover_accept_loss.
	afterCrash atomic.Bool
}

func newWatched(t *testing.T) *watched {
	w := &watched{one: startFake(t, "db1", uuidOne), two: startFake(t, "db2", uuidTwo), end: make(fakeWatchdog)}
	w.one.semiSync = true
	c, r := newCluster(t, w.one, w.two)
	w.r, c.status.Node.Format = r, formats.Newest
	hostOf(w.r).failover, hostOf(w.r).afterCrash = variable.FailoverAuto, &w.afterCrash
	hostOf(w.r).link = func() fleet.Link { return *w.link.Load() }
	w.connect()
	w.start(t)
	t.Cleanup(func() { w.stop() })
	return w
}

func (w *watched) connect() {
	w.link.Store(&fleet.Link{Since: time.Now(), Followed: true, Guarantee: &verdict.Guarantee{SemiSync: true}})
}

// start begins a Monitor that knows only the settings, as after a restart of all nodes.
func (w *watched) start(t *testing.T) {
	w.reports = &meta.Reports{}
	w.Monitor = detect.NewMonitor(detect.MonitorConfig{
		Fleet: w.r.fleet, Attempt: &detect.Attempt{}, Reports: w.reports, Log: slog.New(slog.DiscardHandler),
		ReportNow: func() {},
		Watchdog: func(context.Context, mysqlctl.Server) (detect.Watchdog, bool, error) {
			w.logins.Add(1)
			if !w.link.Load().Followed && !w.runs.Load() || w.gone.Load() {
				return nil, false, errors.New("refused")
			}
			return w.end, true, nil
		},
	})
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	group.Go(func() { _ = w.Run(ctx) })
	w.stop = func() { cancel(); group.Wait() }
	elapse(3 * time.Second)
}

func elapse(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *watched) wants(t *testing.T, objection string) {
	t.Helper()
	elapse(3 * time.Second)
	if err := w.Objection(); (err == nil) != (objection == "") ||
		err != nil && !strings.Contains(err.Error(), objection) {
		t.Errorf("the objection is %v, want %q", err, objection)
	}
}

// TestShutdownStays: a shutdown without a link blocks the failover, also after a restart of all nodes, and
// after the source's restart until kingbus has the commits that the shutdown has confirmed.
func TestShutdownStays(t *testing.T) { bubble.Test(t, testShutdownStays) }

func testShutdownStays(t *testing.T) {
	w := newWatched(t)
	if v := w.Verdict(); v.Failover.Code != verdict.FailoverReady || v.Failover.To != "db2" {
		t.Errorf("beforehand: %+v", v)
	}
	w.link.Store(&fleet.Link{Drained: time.Now()}) // KILL QUERY has ended the link just before
	w.end <- verdict.EndShutdown
	w.wants(t, "stopped normally")
	w.stop()
	w.start(t)
	w.wants(t, "stopped normally")
	w.one.execute(uuidOne + ":1-6")
	w.connect()
	w.wants(t, "stopped normally")
	w.one.execute(uuidOne + ":1-5")
	elapse(fleet.SlowTime)
	w.wants(t, "")
}

// TestShutdownWithPurged: after its restart, the source gets GTIDs by SET gtid_purged. They are in no binlog,
// so the position settles the shutdown.
func TestShutdownWithPurged(t *testing.T) { bubble.Test(t, testShutdownWithPurged) }

func testShutdownWithPurged(t *testing.T) {
	w := newWatched(t)
	w.link.Store(&fleet.Link{})
	w.end <- verdict.EndShutdown
	elapse(2 * holdTime)
	endsAt := func(file string, pos int) {
		w.one.mu.Lock()
		defer w.one.mu.Unlock()
		w.one.executed = uuidOne + ":1-5," + uuidTwo + ":1-9"
		w.one.rows = func(sql string) [][]any {
			return map[string][][]any{"SHOW BINARY LOG STATUS": {{file, fmt.Sprint(pos)}}}[sql]
		}
	}
	endsAt("binlog.000001", 5) // kingbus is at 4
	w.connect()
	w.wants(t, "stopped normally")
	endsAt("other.000001", 4)
	elapse(fleet.SlowTime)
	w.wants(t, "stopped normally")
	endsAt("binlog.000001", 4)
	elapse(fleet.SlowTime)
	w.wants(t, "")
}

// TestSilentLink: a connection over which nothing arrives does not let applications write.
func TestSilentLink(t *testing.T) { bubble.Test(t, testSilentLink) }

func testSilentLink(t *testing.T) {
	w := newWatched(t)
	link := *w.link.Load()
	link.Heard = time.Now()
	w.link.Store(&link)
	if v := w.Verdict(); v.Writes.Code != verdict.WritesFree {
		t.Errorf("after a sign of life: %+v", v)
	}
	elapse(fleet.MaxSilence)
	if v := w.Verdict(); v.Writes.Code != verdict.WritesBlocked || v.Loss.Code != verdict.LossUnknown {
		t.Errorf("after %s of silence: %+v", fleet.MaxSilence, v)
	}
	elapse(time.Second)
	w.link.Store(&fleet.Link{Followed: true}) // a follower has only the report of the leader
	r := string(w.reports.Own())
	if !strings.Contains(r, `"silent":true`) || w.Verdict().Writes.Code != verdict.WritesBlocked {
		t.Errorf("with the report %+v: %+v", r, w.Verdict())
	}
}

// TestWatchOutlastsSilentLink: the source's machine has lost power. Its node starts again before the link has timed
// out, and must not prevent the failover.
func TestWatchOutlastsSilentLink(t *testing.T) { bubble.Test(t, testWatchOutlastsSilentLink) }

func testWatchOutlastsSilentLink(t *testing.T) {
	w := newWatched(t)
	link := *w.link.Load()
	link.Heard = time.Now()
	w.link.Store(&link)
	w.gone.Store(true)
	w.end <- verdict.EndUnknown
	elapse(3 * crashAge)
	if err := w.reports.Receive("n2", []byte(`{"watch":{"paused":true}}`)); err != nil {
		t.Fatal(err)
	}
	w.wants(t, "")
}

// TestFirstManagedServer: a node that has started without managed servers has no doubt about the first one.
func TestFirstManagedServer(t *testing.T) { bubble.Test(t, testFirstManagedServer) }

func testFirstManagedServer(t *testing.T) {
	_, r := newCluster(t, startFake(t, "db1", uuidOne))
	if err := r.fleet.Store.Put(t.Context(), roster.ServerPrefix+"db1", nil); err != nil {
		t.Fatal(err)
	}
	reports := &meta.Reports{}
	m := detect.NewMonitor(detect.MonitorConfig{
		Fleet: r.fleet, Attempt: &detect.Attempt{}, Reports: reports, Log: r.cfg.Log, ReportNow: func() {},
	})
	paused := func() bool { return strings.Contains(string(reports.Own()), `"paused":true`) }
	before := paused()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_ = m.Run(ctx) // always nil
	if !before || paused() {
		t.Errorf("paused at the start: %v; with the present settings: %v", before, paused())
	}
}

// TestShutdownRead: a link that outlives the shutdown has all confirmed commits.
func TestShutdownRead(t *testing.T) { bubble.Test(t, testShutdownRead) }

func testShutdownRead(t *testing.T) {
	w := newWatched(t)
	w.link.Store(&fleet.Link{})
	w.end <- verdict.EndShutdown
	elapse(holdTime)
	w.link.Store(&fleet.Link{Drained: time.Now()})
	w.wants(t, "")
}

// TestCrashExpires: with after-crash, a crash allows the failover of a source without semi-sync. It says
// nothing about the next loss of that source.
func TestCrashExpires(t *testing.T) { bubble.Test(t, testCrashExpires) }

func testCrashExpires(t *testing.T) {
	w := newWatched(t)
	w.afterCrash.Store(true)
	unsafe := func() *fleet.Link {
		return &fleet.Link{
			Since:     time.Now(),
			Followed:  true,
			Guarantee: &verdict.Guarantee{Bypasses: []string{"it is off"}},
		}
	}
	w.link.Store(unsafe())
	w.wants(t, "it is off")
	w.link.Store(&fleet.Link{})
	w.end <- verdict.EndCrash
	w.wants(t, "")
	w.link.Store(unsafe())
	w.wants(t, "it is off")
}

// TestKilledWatchdog: commits hang without a link, so an operator kills all sessions. That looks like a
// crash. Then the operator stops the source, which confirms the commits that wait.
func TestKilledWatchdog(t *testing.T) {
	need.RaceInSoak(t)
	bubble.Test(t, testKilledWatchdog)
}

func testKilledWatchdog(t *testing.T) {
	w := newWatched(t)
	w.link.Store(&fleet.Link{})
	w.runs.Store(true)
	w.end <- verdict.EndCrash
	elapse(3 * time.Second)
	if v := w.Verdict(); v.Loss.Code != verdict.LossUnknown {
		t.Fatalf("after KILL: %+v", v)
	}
	w.runs.Store(false)
	w.end <- verdict.EndShutdown
	w.wants(t, "stopped normally")
	logins := w.logins.Load()
	elapse(time.Hour)
	if more := w.logins.Load() - logins; more > 0 {
		t.Errorf("%d more logins without a link", more)
	}
}

// TestSemiSyncOffWithoutLink: an operator frees the commits that wait for kingbus. Then the source crashes.
func TestSemiSyncOffWithoutLink(t *testing.T) { bubble.Test(t, testSemiSyncOffWithoutLink) }

func testSemiSyncOffWithoutLink(t *testing.T) {
	w := newWatched(t)
	w.link.Store(&fleet.Link{})
	w.wants(t, "")
	w.one.mu.Lock()
	w.one.semiSync = false
	w.one.mu.Unlock()
	w.wants(t, "was turned off")
	w.end <- verdict.EndCrash
	w.wants(t, "`kingbus failover --despite loss`")
	w.afterCrash.Store(true)
	w.wants(t, "")
	if loss := w.Verdict().Loss; loss.Code != verdict.LossPossible {
		t.Errorf("the loss is %+v", loss)
	}
}

// TestSemiSyncStored: a failover after a restart of all nodes keeps semi-sync.
func TestSemiSyncStored(t *testing.T) { bubble.Test(t, testSemiSyncStored) }

func testSemiSyncStored(t *testing.T) {
	w := newWatched(t)
	w.stop()
	w.link.Store(&fleet.Link{})
	w.one.hangUp = func(string) bool { return true }
	if sw := w.r.run(t, roster.Switch{Failover: true}); sw.Step != roster.StepDone || !w.two.semiSync {
		t.Errorf("the failover has ended as %+v; semi-sync there: %v", sw, w.two.semiSync)
	}
}

// TestSourceBackInTime: the source answers again while the new server of a failover lags. The failover
// ends without a fence.
func TestSourceBackInTime(t *testing.T) {
	linked := func(silence time.Duration) fleet.Link {
		return fleet.Link{Since: time.Now().Add(-time.Hour), Heard: time.Now().Add(-silence), Followed: true}
	}
	resume := func(l fleet.Link) fleet.Link {
		l.Heard = time.Now()
		return l
	}
	none := func() fleet.Link { return fleet.Link{} }
	frozen := func() fleet.Link { return linked(2 * fleet.MaxSilence) }
	works := func() fleet.Link { return linked(0) }
	for name, tc := range map[string]struct {
		before          func() fleet.Link
		then            func(fleet.Link) fleet.Link
		automatic, back bool
	}{
		"it restarts":              {none, func(fleet.Link) fleet.Link { return works() }, true, true},
		"it resumes":               {frozen, resume, true, true},
		"it resumes, by hand":      {frozen, resume, false, true},
		"it was back at the check": {works, resume, true, true},
		"it resumes, with --force": {frozen, resume, false, false},
		"it stays frozen":          {frozen, func(l fleet.Link) fleet.Link { return l }, true, false},
		"the link works, by hand":  {works, resume, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newWatched(t)
				w.stop()
				w.link.Store(new(tc.before()))
				w.one.hangUp = func(string) bool { return true }
				fenced := false
				hostOf(w.r).unfollow = func(context.Context, meta.Keeper) error {
					fenced = true
					return nil
				}
				w.two.rows = func(sql string) [][]any {
					if strings.Contains(sql, "WAIT_FOR_EXECUTED_GTID_SET") {
						w.link.Store(new(tc.then(*w.link.Load())))
					}
					return nil
				}
				sw := w.r.run(t,
					roster.Switch{Failover: true, Automatic: tc.automatic, Force: strings.Contains(name, "--force")})
				if (sw.Error == errBack.Error()) != tc.back || fenced == tc.back || w.two.writable() == tc.back {
					t.Errorf("the failover has ended as %+v; fenced: %v", sw, fenced)
				}
			})
		})
	}
}

// TestAnswerExpires: the answer of a source behind a dead proxy says nothing about the loss of a later link.
func TestAnswerExpires(t *testing.T) { bubble.Test(t, testAnswerExpires) }

func testAnswerExpires(t *testing.T) {
	w := newWatched(t)
	w.link.Store(&fleet.Link{})
	if w.Alive(t.Context(), &detect.LifeCheck{}, "proxy:3306", true) == nil {
		t.Error("the source counts as lost")
	}
	elapse(time.Second)
	if v := w.Verdict().Failover; v.Code != verdict.FailoverBlocked {
		t.Errorf("while the source answers: %+v", v)
	}
	w.connect()
	elapse(time.Second)
	w.link.Store(&fleet.Link{})
	if v := w.Verdict().Failover; v.Code != verdict.FailoverReady {
		t.Errorf("after another link: %+v", v)
	}
}
