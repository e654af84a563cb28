package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/mysql/wire"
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

// wordyClient gives read_only the values of MariaDB 12.
type wordyClient struct{ Client }

var wordy = strings.NewReplacer("@@GLOBAL.read_only", "IF(@@GLOBAL.read_only, 'ON', 'OFF')")

func (c wordyClient) Query(ctx context.Context, sql string) (*wire.Result, error) {
	return c.Client.Query(ctx, wordy.Replace(sql))
}

func (c wordyClient) Exec(ctx context.Context, sql string) (wire.OK, error) {
	return c.Client.Exec(ctx, wordy.Replace(sql))
}

// TestReadOnlyAsWord demotes and promotes a source with semi-sync and a scheduled event.
func TestReadOnlyAsWord(t *testing.T) {
	inst, s := startMaria(t, mysqltest.MariaDB118, "--log-slave-updates")
	must(t, inst, "CREATE DATABASE d; CREATE EVENT d.e ON SCHEDULE EVERY 1 DAY DO DO 1; "+
		"SET GLOBAL event_scheduler = ON; SET GLOBAL rpl_semi_sync_master_enabled = ON")
	ctx := t.Context()
	on(t, s, func(c Conn) error {
		c.Client = wordyClient{c.Client}
		err := errors.Join(c.Attach(ctx, "db1", always, nowhere(s, Replication{})), c.Unblock(ctx))
		if got := value(t, inst, "SELECT @@event_scheduler"); got != "OFF" {
			t.Errorf("the event scheduler of the replica is %s", got)
		}
		return errors.Join(err, c.Promote(ctx, true, always))
	})
	writes(t, inst, true)
}
