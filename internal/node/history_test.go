package node

import (
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/history"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/switchover"
)

// TestServerEffects: the plan names what the operator must do before a rebuild or a failover can work.
func TestServerEffects(t *testing.T) {
	servers := []switchover.Listed{{
		Server: mysqlctl.Server{Name: "db1", Host: "db1", Port: 3306, UUID: "old"},
		State:  &mysqlctl.State{UUID: "new"},
	}}
	for _, tc := range []struct{ address, uuid, want string }{
		{"db1:3306", "new", "becomes the source}"},
		{"10.0.0.1:3306", "new", "no automatic failover until `kingbus server remove db1`"},
		{"db2:3306", "other", "is not managed"},
		{"db2:3306", "other", "STILL ACCEPTS WRITES"},
	} {
		effects := serverEffects(history.List{{Number: 2, Server: tc.uuid}}, servers, tc.address)
		if got := fmt.Sprint(effects); !strings.Contains(got, tc.want) {
			t.Errorf("%s: %s, want %q", tc.address, got, tc.want)
		}
	}
}
