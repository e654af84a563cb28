package switchover

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"log/slog"
	"net"
	"net/http/httptest"
	"syscall"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/primaryproxy"
	"kingbus/test/kit/bubble"
)

// TestProverTLSAlert: a TLS alert is a refusal, as for an expired certificate of the node. It must not stop the
// applications while the leader's link works.
func TestProverTLSAlert(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	server.TLS = &tls.Config{MinVersion: tls.VersionTLS13}
	server.StartTLS()
	defer server.Close()
	_, err := tls.Dial("tcp", server.Listener.Addr().String(), &tls.Config{MaxVersion: tls.VersionTLS12})
	if err == nil || interrupted(err) {
		t.Errorf("this does not count as a refusal: %v", err)
	}
}

// TestExemptionEnds: the port checks the first response after semi-sync has become strict.
func TestExemptionEnds(t *testing.T) { bubble.Test(t, testExemptionEnds) }

func testExemptionEnds(t *testing.T) {
	one := startFake(t, "db1", uuidOne)
	c, _ := newCluster(t, one)
	host, log := newStubHost(c), slog.New(slog.DiscardHandler)
	host.source = one.Address
	gate, run := primaryproxy.NewGate(log, NewRouter(NewFleet(c, host, nil)).Prover(ProverConfig{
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
	strict := map[string]json.RawMessage{guaranteeKey: json.RawMessage(`{"semi_sync":true}`)}
	if err := c.ChangeSettings(t.Context(), c.Settings().Revision, strict); err != nil {
		t.Fatal(err)
	}
	if lane.Response() == nil {
		t.Error("the last response of a stopped source has passed without a proof")
	}
}
