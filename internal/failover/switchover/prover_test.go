package switchover

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/routing"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/port/primaryproxy"
	"kingbus/test/kit/bubble"
)

// TestExemptionEnds: the port checks the first response after semi-sync has become strict.
func TestExemptionEnds(t *testing.T) { bubble.Test(t, testExemptionEnds) }

func testExemptionEnds(t *testing.T) {
	one := startFake(t, "db1", uuidOne)
	c, _ := newCluster(t, one)
	host, log := newStubHost(c), slog.New(slog.DiscardHandler)
	host.source = one.Address
	gate, run := primaryproxy.NewGate(log, routing.NewRouter(fleet.New(c, host, nil)).Prover(routing.ProverConfig{
		Address: one.Address(), Log: log,
		Dial: func(context.Context) (mysqlctl.Conn, error) {
			return mysqlctl.Conn{}, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		},
	}))
	go run()
	defer gate.Close()
	lane := gate.Lane()
	defer lane.Close()
	if err := lane.Response(); err != nil {
		t.Fatalf("without semi-sync: %v", err)
	}
	strict := map[string]json.RawMessage{roster.GuaranteeKey: json.RawMessage(`{"semi_sync":true}`)}
	if err := c.ChangeSettings(t.Context(), c.Settings().Revision, strict); err != nil {
		t.Fatal(err)
	}
	if lane.Response() == nil {
		t.Error("the last response of a stopped source has passed without a proof")
	}
}

// TestForeignCommit: the port also checks a commit after SET gtid_next, but waits for no GTID that is in no binlog, or
// that the source had before its first client.
func TestForeignCommit(t *testing.T) { bubble.Test(t, testForeignCommit) }

func testForeignCommit(t *testing.T) {
	one := startFake(t, "db1", uuidOne)
	c, r := newCluster(t, one)
	host := newStubHost(c)
	host.source = one.Address
	strict := map[string]json.RawMessage{roster.GuaranteeKey: json.RawMessage(`{"semi_sync":true}`)}
	if err := c.ChangeSettings(t.Context(), c.Settings().Revision, strict); err != nil {
		t.Fatal(err)
	}
	one.semiSync = true
	prover := routing.NewRouter(fleet.New(c, host, nil)).Prover(routing.ProverConfig{
		Address: one.Address(), Log: slog.New(slog.DiscardHandler),
		Dial: func(ctx context.Context) (mysqlctl.Conn, error) {
			client, err := r.fleet.Dial(ctx, one.Server)
			return mysqlctl.Conn{Client: client}, err
		},
		Leader: func(context.Context) (fleet.Stored, error) { return fleet.StoredIn(c.Status()), nil },
	})
	defer prover.Close()
	for _, step := range []struct {
		what, executed, purged, stored string
		passes                         bool
	}{
		{"an inherited GTID", ":1", "", "", true},
		{"an imported GTID", ":1-2", uuidTwo + ":2", "", true},
		{"a commit that kingbus lacks", ":1-3", uuidTwo + ":2", "", false},
		{"a commit that kingbus has", ":1-3", uuidTwo + ":2", uuidTwo + ":3", true},
	} {
		stored, err := gtid.ParseSet(step.stored)
		if err != nil {
			t.Fatal(err)
		}
		c.status.Executed.AddSet(stored)
		one.mu.Lock()
		one.executed, one.purged = uuidOne+":1-5,"+uuidTwo+step.executed, step.purged
		one.mu.Unlock()
		prover.Close() // a new session inherits nothing
		time.Sleep(time.Second)
		arrived := time.Now()
		if passes := !prover.Prove(t.Context(), true).Safe.Before(arrived); passes != step.passes {
			t.Errorf("after %s, a response passes: %t", step.what, passes)
		}
	}
}
