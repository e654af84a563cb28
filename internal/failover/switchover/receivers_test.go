package switchover

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/test/kit/bubble"
)

// receiver is what SHOW REPLICA STATUS says about a replica that does not receive.
type receiver struct {
	io, sql, errno, text, retries string
}

// show returns the answer to SHOW REPLICA STATUS.
func (r receiver) show(from mysqlctl.Node) (columns []string, rows [][]string) {
	columns = strings.Fields("Replica_IO_Running Replica_SQL_Running Last_IO_Errno Last_IO_Error " +
		"Source_Retry_Count Source_Host Source_Port")
	return columns, [][]string{{r.io, r.sql, r.errno, r.text, r.retries, from.Host, fmt.Sprint(from.Port)}}
}

const (
	lastAttempt = "Error connecting to source 'kingbus-db2@127.0.0.1:1'. This was attempt 1/1, with a delay of " +
		"1 seconds between attempts. Message: …"
	lastAttemptOld = "error connecting to master 'kingbus-db2@127.0.0.1:1' - retry-time: 1 retries: 1 message: …"
)

// brokenHandshake is a receiver whose node has died during the TLS handshake.
var brokenHandshake = receiver{"No", "Yes", "2026", lastAttempt, "1"}

// idleFor lets the leader look after the servers for some time.
func idleFor(t *testing.T, r *Runner, d time.Duration) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		if err := r.lead(t.Context()); !errors.Is(err, errIdle) {
			t.Fatal(err)
		}
	}
}

// TestStoppedReceiver: the leader restarts a receiver that has stopped after a failed login at a
// node, and no other one.
func TestStoppedReceiver(t *testing.T) {
	for name, tc := range map[string]struct {
		receiver
		elsewhere, want bool
		stops           int
	}{
		"broken handshake":      {receiver: brokenHandshake, want: true},
		"older MySQL":           {receiver: receiver{"No", "Yes", "2026", lastAttemptOld, "1"}, want: true},
		"unknown host":          {receiver: receiver{"No", "Yes", "2005", lastAttempt, "1"}, want: true},
		"another source":        {receiver: brokenHandshake, elsewhere: true},
		"stopped in handshakes": {receiver: brokenHandshake, stops: 1},
		"stopped after that":    {receiver: receiver{"No", "No", "2026", lastAttempt, "1"}},
		"stopped":               {receiver: receiver{"No", "Yes", "0", "", "1"}},
		"stopped in a failover": {receiver: receiver{"No", "Yes", "2003", lastAttempt, "1"}},
		"stopped in a retry":    {receiver: receiver{"No", "Yes", "2026", lastAttemptOld, "10"}},
		"purged binlog":         {receiver: receiver{"No", "Yes", "13114", "Got fatal error 1236 from source", "1"}},
	} {
		runBubble(t, name, func(t *testing.T) {
			one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
			_, r := newCluster(t, one, two)
			two.receiver, two.from, two.stops = &tc.receiver, hostOf(r).nodes()[0], tc.stops
			if tc.elsewhere {
				two.from.Port++
			}
			idleFor(t, r, 2*receiversEvery)
			if got := two.heard("START REPLICA"); got != tc.want {
				t.Errorf("the receiver was restarted: %v, want %v", got, tc.want)
			}
		})
	}
}

// TestFailoverRestartsReceiver loses the source just after the receiver of the only replica has
// stopped.
func TestFailoverRestartsReceiver(t *testing.T) { bubble.Test(t, testFailoverRestartsReceiver) }

func testFailoverRestartsReceiver(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	_, r := newCluster(t, one, two)
	one.hangUp = func(string) bool { return true }
	two.receiver, two.from, two.executed = &brokenHandshake, hostOf(r).nodes()[0], uuidOne+":1-4"
	if _, err := r.fleet.Store.Begin(t.Context(), roster.Switch{Failover: true, Seconds: 10}, time.Now()); err != nil {
		t.Fatal(err)
	}
	idleFor(t, r, time.Second)
	if sw, err := r.fleet.Store.Switch(); err != nil || !two.writable() {
		t.Errorf("db2 is not the source: %+v, %v", sw, err)
	}
}

// TestNewReplicaGetsNothing: a switchover and a rejoin report it if the old source receives no
// binlog. The new source accepts writes while kingbus waits for that.
func TestNewReplicaGetsNothing(t *testing.T) {
	const advice, purged = "set --mysql-advertise", "Got fatal error 1236 from source"
	for name, tc := range map[string]struct {
		receiver
		want string
	}{
		"unknown host":  {receiver{"No", "Yes", "2005", lastAttempt, "1"}, advice},
		"closed port":   {receiver{"Connecting", "Yes", "2003", lastAttempt, "1"}, advice},
		"no response":   {receiver{"Connecting", "Yes", "0", "", "1"}, advice},
		"purged binlog": {receiver{"No", "Yes", "13114", purged, "1"}, purged},
	} {
		runBubble(t, name, func(t *testing.T) {
			one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
			_, r := newCluster(t, one, two)
			one.hangUp = func(sql string) bool {
				if sql == "START REPLICA FOR CHANNEL ''" {
					one.receiver = &tc.receiver
					if sw, err := r.fleet.Store.Switch(); err != nil || sw.Fenced() || !two.writable() {
						t.Errorf("writes are still refused: %+v, %v", sw, err)
					}
				}
				return false
			}
			if _, err := r.fleet.Store.Begin(
				t.Context(),
				roster.Switch{To: "db2", Seconds: 10},
				time.Now(),
			); err != nil {
				t.Fatal(err)
			}
			idleFor(t, r, time.Second)
			if sw, err := r.fleet.Store.Switch(); err != nil || sw.Step != roster.StepDone ||
				!strings.Contains(sw.Error, tc.want) {
				t.Errorf("the switchover: %+v, %v; want %q", sw, err, tc.want)
			}
			err := r.parts().Attach(t.Context(), "db1")
			if !errors.Is(err, mysqlctl.ErrNotReceiving) || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("the rejoin: %v, want %q", err, tc.want)
			}
		})
	}
}
