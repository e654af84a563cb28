package switchover

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"syscall"
	"testing"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/routing"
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
