package routing

import (
	"crypto/tls"
	"net/http/httptest"
	"testing"

	"kingbus/internal/mysql/wire"
)

// TestProverTLSAlert: a TLS alert is a refusal, as for an expired certificate of the node. It must not stop the
// applications while the leader's link works.
func TestProverTLSAlert(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	server.TLS = &tls.Config{MinVersion: tls.VersionTLS13}
	server.StartTLS()
	defer server.Close()
	_, err := tls.Dial("tcp", server.Listener.Addr().String(), &tls.Config{MaxVersion: tls.VersionTLS12})
	if err == nil || wire.Interrupted(err) {
		t.Errorf("this does not count as a refusal: %v", err)
	}
}
