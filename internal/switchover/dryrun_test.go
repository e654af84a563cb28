package switchover

import (
	"context"
	"net"
	"strings"
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/mysqlctl"
)

// TestRefusalIsNoCircle: if the source refuses a login, neither command recommends the other one.
func TestRefusalIsNoCircle(t *testing.T) {
	db1 := mysqlctl.Server{Name: "db1", Host: "db1", Port: 3306}
	for code, want := range map[uint16]string{
		wire.ErConCount: "SET GLOBAL max_connections", wire.ErHostIsBlocked: "fix this",
	} {
		_, probe := mysqlctl.Network(func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			go wire.Reject(server, wire.Errorf(code, "no"))
			return client, nil
		}).Dial(t.Context(), db1)
		for _, failover := range []bool{false, true} {
			err := fitsSource(failover, db1, probe)
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "`kingbus source") {
				t.Errorf("error %d, failover %v: %v", code, failover, err)
			}
		}
	}
}
