package switchover

import (
	"testing"

	"kingbus/internal/storage/stream"
	"kingbus/test/kit/bubble"
)

// TestSource: the source is known behind a proxy. After a change to an address that kingbus has not
// followed yet, the former source does not count.
func TestSource(t *testing.T) { bubble.Test(t, testSource) }

func testSource(t *testing.T) {
	one := startFake(t, "db1", uuidOne)
	c, r := newCluster(t, one)
	c.status.Source = stream.Source{UUID: uuidOne, Host: "proxy", Port: 3306}
	for address, want := range map[string]string{one.Address(): "db1", "proxy:3306": "db1", "other:3306": "", "": ""} {
		hostOf(r).source = func() string { return address }
		if s, known := r.parts().Source(); s.Name != want || known != (want != "") {
			t.Errorf("the source at %q is %q, want %q", address, s.Name, want)
		}
	}
}
