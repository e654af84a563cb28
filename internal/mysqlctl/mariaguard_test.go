package mysqlctl

import (
	"fmt"
	"testing"

	"kingbus/test/kit/mysqltest"
)

// TestMariaFenceOfStartingReplica: a fence just after START SLAVE leaves transactions writable. Otherwise,
// the next START SLAVE would fail with error 1792. init_slave holds the SQL thread in its start.
func TestMariaFenceOfStartingReplica(t *testing.T) {
	for _, flavour := range []mysqltest.Flavour{mysqltest.MariaDB1011, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			inst, s := startMaria(t, flavour, "--init-slave=DO SLEEP(600)")
			must(t, inst, fmt.Sprintf("CHANGE MASTER TO MASTER_HOST = '%s', MASTER_PORT = %d", inst.Host, inst.Port))
			for _, step := range []struct{ sql, want string }{{"DO 0", "1"}, {"START SLAVE SQL_THREAD", "0"}} {
				must(t, inst, "SET GLOBAL TRANSACTION READ WRITE; SET SESSION TRANSACTION READ WRITE; "+step.sql)
				on(t, s, func(c Conn) error { return c.Bar(t.Context(), always) })
				if got := value(t, inst, "SELECT @@GLOBAL.tx_read_only"); got != step.want {
					t.Errorf("after %s and a fence, tx_read_only is %s, want %s", step.sql, got, step.want)
				}
			}
		})
	}
}
