package wire

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"kingbus/test/kit/mysqltest"
)

// splitWrites sends each write in two parts, so that the server has to wait within a TLS record.
type splitWrites struct{ net.Conn }

func (c splitWrites) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p[:len(p)/2])
	if err != nil {
		return n, err
	}
	time.Sleep(20 * time.Millisecond)
	rest, err := c.Conn.Write(p[n:])
	return n + rest, err
}

// With MariaDB's thread pool, the end of one session must not end the TLS session of an application.
func TestCloseKeepsOtherSessions(t *testing.T) {
	inst := mysqltest.Start(t, mysqltest.Options{Flavour: mysqltest.MariaDB118, Own: true,
		Args: []string{"--thread-handling=pool-of-threads", "--thread-pool-size=1"}})
	createUser(t, inst, "native", "")
	ctx := testContext(t)
	cfg := clientConfig(inst.Addr(), "native")
	cfg.TLSMode = TLSRequired
	slow := cfg
	slow.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, address)
		return splitWrites{c}, err
	}
	application, err := Dial(ctx, slow)
	if err != nil {
		t.Fatal(err)
	}
	defer application.Close()
	for range 10 {
		c, err := Dial(ctx, cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := application.Query(ctx, "SELECT '"+strings.Repeat("a", 1000)+"'"); err != nil {
			t.Fatalf("the application's statement: %v", err)
		}
	}
}
