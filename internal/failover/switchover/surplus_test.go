package switchover

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/bubble"
)

// TestSurplusRefused asks for the surplus of servers that have none, or may get more of it.
func TestSurplusRefused(t *testing.T) { bubble.Test(t, testSurplusRefused) }

func testSurplusRefused(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	_, r := newCluster(t, one, two)
	m := r.parts()
	refused := func(name, want string) {
		t.Helper()
		var out bytes.Buffer
		err := m.WriteSurplus(t.Context(), name, &out)
		if err == nil || !strings.Contains(err.Error(), want) || out.Len() > 0 {
			t.Errorf("%s: %v and %d bytes, want %q", name, err, out.Len(), want)
		}
	}
	refused("db1", "it is the source")
	refused("db2", "kingbus has all of its transactions")
	refused("db3", "manages no such server")
	two.executed, two.readOnly = uuidOne+":1-5,"+uuidTwo+":1", false
	refused("db2", "`kingbus server rejoin db2` makes it read-only")
	if err := m.Attach(t.Context(), "db2"); err == nil ||
		!strings.Contains(err.Error(), "never got: "+uuidTwo+":1") ||
		!strings.Contains(err.Error(), "`kingbus server surplus db2`") {
		t.Errorf("rejoin with a surplus: %v", err)
	}
	if two.writable() {
		t.Error("the server still accepts writes")
	}
}

// TestRebuildRefused asks to replace the data of servers that must keep it.
func TestRebuildRefused(t *testing.T) { bubble.Test(t, testRebuildRefused) }

func testRebuildRefused(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	_, r := newCluster(t, one, two)
	m := r.parts()
	two.executed = uuidOne + ":1-5," + uuidTwo + ":1-2"
	saved := gtidSet(t, uuidTwo+":1")
	for _, tc := range []struct {
		server   *fake
		readOnly bool
		want     string
	}{
		{one, true, "it is the source"},
		{two, false, "it still accepts writes"},
		{two, true, "were not saved: " + uuidTwo + ":2"},
	} {
		tc.server.readOnly = tc.readOnly
		_, err := m.Rebuild(t.Context(), tc.server.Name, saved)
		if err == nil || !strings.Contains(err.Error(), tc.want) || tc.server.heard("CLONE INSTANCE") {
			t.Errorf("%s: %v, want %q", tc.server.Name, err, tc.want)
		}
	}
	if _, err := m.Rebuild(t.Context(), "db2", gtidSet(t, two.executed)); err != nil || !two.heard("CLONE INSTANCE") {
		t.Errorf("no data were copied: %v", err)
	}
}

// TestRebuildWithSparedClient: the copy cannot begin while a session may write that kingbus may not end. The
// operator must learn that, unless the session ends soon.
func TestRebuildWithSparedClient(t *testing.T) { bubble.Test(t, testRebuildWithSparedClient) }

func testRebuildWithSparedClient(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	_, r := newCluster(t, one, two)
	two.executed, two.readOnly = uuidOne+":1-5,"+uuidTwo+":1-2", true
	ends := time.Now().Add(time.Hour)
	two.rows = func(sql string) [][]any {
		if strings.Contains(sql, "AS client") && time.Now().Before(ends) {
			return [][]any{{"7", "root@localhost"}}
		}
		return nil
	}
	two.refuse = func(sql string) *wire.Error {
		if sql == "KILL 7" {
			return wire.Errorf(wire.ErKillDenied, "You are not owner of thread 7")
		}
		return nil
	}
	_, err := r.parts().Rebuild(t.Context(), "db2", gtidSet(t, two.executed))
	if cloned := two.heard("CLONE INSTANCE"); !errors.Is(err, mysqlctl.ErrSpared) || cloned {
		t.Errorf("got %v, and the copy has begun: %v", err, cloned)
	}
	time.Sleep(time.Until(ends) - time.Second)
	_, err = r.parts().Rebuild(t.Context(), "db2", gtidSet(t, two.executed))
	if cloned := two.heard("CLONE INSTANCE"); err != nil || !cloned {
		t.Errorf("with a short session: got %v, and the copy has begun: %v", err, cloned)
	}
}

func gtidSet(t *testing.T, text string) gtid.Set {
	t.Helper()
	set, err := gtid.ParseSet(text)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

// TestQuotedNames: the commands in errors can be copied into a shell, whatever the server's name is.
func TestQuotedNames(t *testing.T) { bubble.Test(t, testQuotedNames) }

func testQuotedNames(t *testing.T) {
	const name, want = "db2;$x", "`kingbus server rejoin 'db2;$x'`"
	one, two := startFake(t, "db1", uuidOne), startFake(t, name, uuidTwo)
	_, r := newCluster(t, one, two)
	m := r.parts()
	complete := m.WriteSurplus(t.Context(), name, io.Discard)
	two.readOnly = false
	writable := m.WriteSurplus(t.Context(), name, io.Discard)
	two.executed = uuidOne + ":1-5," + uuidTwo + ":1"
	for _, err := range []error{complete, writable, m.Attach(t.Context(), name)} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}
