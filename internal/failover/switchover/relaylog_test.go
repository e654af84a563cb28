package switchover

import (
	"context"
	"maps"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/instancetest"
)

// oneByOne sends statements singly, as a fake needs them.
type oneByOne struct{ mysqlctl.Client }

func (c oneByOne) ExecAll(ctx context.Context, statements ...string) error {
	for _, sql := range statements {
		if _, err := c.Exec(ctx, sql); err != nil {
			return err
		}
	}
	return nil
}

// refetches counts how often a fake has discarded its relay log. The caller holds mu.
func (f *fake) refetches() int {
	return strings.Count(strings.Join(f.said, ";"), "TO SOURCE_AUTO_POSITION = 1")
}

// tearRelayLog stops the applier of a replica until it has discarded its relay log some times.
func tearRelayLog(r *Runner, f *fake, times int, columns instance.Channel) {
	r.fleet.Dial = func(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
		c, err := f.dial(ctx, s)
		return oneByOne{c}, err
	}
	f.from = hostOf(r).nodes()[0]
	f.past = func(s *instancetest.Server) {
		if f.refetches() >= times || !f.replicating {
			return
		}
		s.Executed = uuidOne + ":1-3"
		maps.Copy(s.Channels[0], instance.Channel{
			"Replica_SQL_Running": "No", "Last_SQL_Errno": "13121", "Source_User": "kingbus-db2",
			"Auto_Position": "1", "Retrieved_Gtid_Set": uuidOne + ":1-5",
		})
		maps.Copy(s.Channels[0], columns)
	}
}

// TestUnreadableRelayLog: the leader discards only a relay log that it can replace, and only once at one place.
func TestUnreadableRelayLog(t *testing.T) {
	for name, tc := range map[string]struct {
		column, value, purged string
		recovered             string
		stops, want           int
		archived              bool
	}{
		"torn":                 {want: 1},
		"no receiver":          {column: "Replica_IO_Running", value: "No", want: 1},
		"stopped":              {column: "Replica_IO_Running", value: "No", stops: 1},
		"empty file":           {column: "Last_SQL_Errno", value: "13117", want: 1},
		"another error":        {column: "Last_SQL_Errno", value: "1062"},
		"another account":      {column: "Source_User", value: "repl"},
		"another source":       {column: "Source_Host", value: "db9"},
		"by position":          {column: "Auto_Position", value: "0"},
		"limited":              {column: "Until_Condition", value: "SQL_BEFORE_GTIDS"},
		"the only copy":        {column: "Retrieved_Gtid_Set", value: uuidOne + ":1-6"},
		"purged":               {purged: uuidOne + ":1-4"},
		"purged, but archived": {purged: uuidOne + ":1-4", archived: true, want: 1},
		"purged, but applied":  {purged: uuidOne + ":1-3", want: 1},
		"after a recovery":     {column: "Retrieved_Gtid_Set", recovered: uuidOne + ":1-3"},
		"has replicated since": {column: "Retrieved_Gtid_Set", recovered: uuidOne + ":1-2", want: 1},
	} {
		runBubble(t, name, func(t *testing.T) {
			one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
			c, r := newCluster(t, one, two)
			c.status.Purged, two.stops = gtidSet(t, tc.purged), tc.stops
			if tc.archived {
				r.fleet.Served = func() stream.Status { return stream.Status{Executed: gtidSet(t, uuidOne+":1-5")} }
			}
			if tc.recovered != "" {
				err := r.fleet.Store.Put(t.Context(), stream.RecoveredKey, meta.Encode(gtidSet(t, tc.recovered)))
				if err != nil {
					t.Fatal(err)
				}
			}
			tearRelayLog(r, two, 100, instance.Channel{tc.column: tc.value})
			idleFor(t, r, 4*receiversEvery)
			two.mu.Lock()
			defer two.mu.Unlock()
			if got := two.refetches(); got != tc.want {
				t.Errorf("the relay log was discarded %d times, want %d", got, tc.want)
			}
		})
	}
}

// TestFailoverRefetchesRelayLog: both servers have lost power, and only the replica has returned.
func TestFailoverRefetchesRelayLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
		_, r := newCluster(t, one, two)
		one.hangUp = func(string) bool { return true }
		tearRelayLog(r, two, 1, nil)
		sw := r.run(t, roster.Switch{Failover: true, Seconds: 10})
		if !two.writable() {
			t.Errorf("db2 is not the source: %+v", sw)
		}
	})
}
