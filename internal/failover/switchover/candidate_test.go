package switchover

import (
	"strings"
	"testing"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/bubble"
)

const uuidThree = "cccccccc-1111-2222-3333-444444444444"

// TestNextCandidate loses the source while the disk of one replica is full. That replica cannot be
// promoted. After the first failure, kingbus must choose the other one.
func TestNextCandidate(t *testing.T) { bubble.Test(t, testNextCandidate) }

func testNextCandidate(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	three := startFake(t, "db3", uuidThree)
	_, r := newCluster(t, one, two, three)
	one.refuse = func(string) *wire.Error { return wire.Errorf(wire.ErServerShutdown, "the server is shutting down") }
	two.refuse = func(sql string) *wire.Error {
		if strings.Contains(sql, "PERSIST") {
			return wire.Errorf(3549, "Variables cannot be persisted. Please retry.")
		}
		return nil
	}
	for range 2 {
		if sw := r.run(t, roster.Switch{Failover: true, Automatic: true}); sw.Step == roster.StepFailed {
			t.Logf("%s: %s", sw.To, sw.Error)
		}
	}
	if !three.writable() {
		t.Error("kingbus does not try db3, although it is healthy")
	}
}

// TestCatchUpFirst switches to a server that lags. The source must stay writable.
func TestCatchUpFirst(t *testing.T) { bubble.Test(t, testCatchUpFirst) }

func testCatchUpFirst(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	_, r := newCluster(t, one, two)
	two.rows = func(sql string) [][]any {
		if strings.Contains(sql, "WAIT_FOR_EXECUTED_GTID_SET") {
			return [][]any{{"1"}}
		}
		return nil
	}
	sw := r.run(t, roster.Switch{To: "db2", Seconds: 0.1})
	if sw.Step != roster.StepFailed || strings.Count(sw.Error, "did not catch up") != 1 {
		t.Errorf("the switch has ended as %+v", sw)
	}
	if one.heard("super_read_only = ON") {
		t.Error("the source was read-only for a switch that could not succeed")
	}
}

// TestUnfencedCandidate: a failed promotion has left a server writable. A failover does not choose it
// before its fence, which would interrupt writes if it arrived late.
func TestUnfencedCandidate(t *testing.T) { bubble.Test(t, testUnfencedCandidate) }

func testUnfencedCandidate(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	_, r := newCluster(t, one, two)
	if err := r.fleet.Store.Put(t.Context(), roster.FencePrefix+"db2", []byte("true")); err != nil {
		t.Fatal(err)
	}
	for _, two.readOnly = range []bool{false, true} {
		name, err := r.parts().Choose(t.Context(), roster.Switch{}, one.Server, nil)
		if (err == nil) != two.readOnly {
			t.Errorf("read-only: %v; the choice is %q, %v", two.readOnly, name, err)
		}
	}
}

// TestImported: the source has loaded a dump, and so has db3. db2 can replace only a lost source, and
// only if db3 cannot.
func TestImported(t *testing.T) { bubble.Test(t, testImported) }

func testImported(t *testing.T) {
	const dumped = "11111111-1111-1111-1111-111111111111:1-3"
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	three := startFake(t, "db3", uuidThree)
	c, r := newCluster(t, one, two, three)
	c.status.Imported = gtidSet(t, dumped)
	one.executed += "," + dumped
	three.executed += "," + dumped
	m := r.parts()
	list, err := m.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range list {
		lacks := l.Name == "db2"
		if !l.Errant.IsEmpty() || l.Lacks.IsEmpty() == lacks || strings.Contains(l.Obstacle, dumped) != lacks {
			t.Errorf("%s lacks %q, has the errant %q, and the obstacle %q", l.Name, l.Lacks, l.Errant, l.Obstacle)
		}
	}
	if got := m.Survey(t.Context(), one.Server).Unimported; got != "db2" {
		t.Errorf("the verdict names %q", got)
	}
	if name, err := m.Choose(t.Context(), roster.Switch{}, one.Server, nil); name != "db3" {
		t.Errorf("a failover chooses %q, %v", name, err)
	}
	if _, err := m.Admit(t.Context(), roster.Switch{Failover: true}, one.Server, two.Server); err != nil {
		t.Errorf("a failover to db2: %v", err)
	}
	if sw := r.run(t, roster.Switch{To: "db2", Seconds: 1}); sw.Step != roster.StepFailed ||
		!strings.Contains(sw.Error, dumped) {
		t.Errorf("the switch to db2 has ended as %+v", sw)
	}
	if sw := r.run(t, roster.Switch{To: "db3", Seconds: 1}); sw.Step != roster.StepDone {
		t.Errorf("the switch to db3 has ended as %+v", sw)
	}
}

// TestListUnderLoad: kingbus has a transaction that the source is still committing. Without a link, the source
// may have lost it.
func TestListUnderLoad(t *testing.T) {
	for _, followed := range []bool{true, false} {
		bubble.Test(t, func(t *testing.T) {
			c, r := newCluster(t, startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo))
			c.status.Executed = gtidSet(t, uuidOne+":1-1000000")
			hostOf(r).link = func() fleet.Link { return fleet.Link{Followed: followed} }
			list, err := r.parts().List(t.Context())
			if err != nil || len(list) != 2 {
				t.Fatal(list, err)
			}
			for _, l := range list {
				if l.Lacks.IsEmpty() != (followed && l.Name == "db1") {
					t.Errorf("with a link: %v, %s lacks %q", followed, l.Name, l.Lacks)
				}
			}
		})
	}
}
