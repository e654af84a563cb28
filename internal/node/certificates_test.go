package node

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/node/certificates"
	"kingbus/test/kit/bubble"
)

// testLog collects log lines. It can be read and written at the same time.
type testLog struct {
	mu   sync.Mutex
	text []byte
}

func (l *testLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, b...)
	return len(b), nil
}

func (l *testLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.text)
}

// TestEndIsTold: the log has a daily warning for a certificate that expires soon, and no warning
// for other certificates.
func TestEndIsTold(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ending := func(in time.Duration) *tls.Config {
			return &tls.Config{Certificates: []tls.Certificate{{Leaf: &x509.Certificate{NotAfter: time.Now().Add(in)}}}}
		}
		log := &testLog{}
		n := &Process{log: slog.New(slog.NewTextHandler(log, nil))}
		n.certificates = &certificates.Set{Log: n.log}
		n.certificates.Show("replicas", ending(10*365*24*time.Hour))
		n.certificates.Show("other nodes", ending(certificates.ExpiresSoon+certificates.WarnEvery/2))
		n.watchCertificates()
		for day := range 4 {
			synctest.Wait()
			text := log.String()
			got := strings.Count(text, `expires soon, or has expired" to="other nodes"`)
			if got != day || strings.Contains(text, "replicas") {
				t.Errorf("on day %d the log has %d warnings:\n%s", day, got, text)
			}
			time.Sleep(certificates.WarnEvery)
		}
		if err := n.stops[0].stop(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
}
