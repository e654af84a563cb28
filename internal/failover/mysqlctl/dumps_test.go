package mysqlctl

import (
	"context"
	"testing"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
)

const dumpThreads = "SELECT COUNT(*) FROM information_schema.processlist WHERE command = 'Binlog Dump'"

// strictReset refuses RESET MASTER as MariaDB 12.3 does. It calls before ahead of the first attempt.
type strictReset struct {
	Client
	before func()
}

func (c *strictReset) ExecAll(ctx context.Context, statements ...string) error {
	for _, sql := range statements {
		if sql == resetMaster {
			c.before()
			c.before = func() {}
			if n, err := instance.Column(ctx, c, dumpThreads); err != nil || n[0] != "0" {
				return wire.Errorf(erBinlogInUse, "the binlog is in use")
			}
		}
		if _, err := c.Exec(ctx, sql); err != nil {
			return err
		}
	}
	return nil
}

// TestResetEndsDumps resets a MariaDB whose binlog a client reads. The client returns once, at the worst moment.
func TestResetEndsDumps(t *testing.T) {
	inst, s := startMaria(t, mysqltest.MariaDB118)
	must(t, inst, "CREATE DATABASE d; SET GLOBAL read_only = ON")
	dump := func() {
		awaitValue(t, inst, dumpThreads, "0")
		reader := inst.Tool(t.Context(), "mysqlbinlog", "--read-from-remote-server", "--stop-never",
			"--socket="+inst.Socket, "--user=root", "binlog.000001")
		if err := reader.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = reader.Wait() }) // its connection was ended
		awaitValue(t, inst, dumpThreads, "1")
	}
	dump()
	on(t, s, func(c Conn) error {
		st, err := c.State(t.Context())
		if err != nil {
			return err
		}
		c.Client = &strictReset{c.Client, dump}
		return c.Rewind(s, RewindPlan{Errant: st.Executed, Marker: "99-1-1"}, always).Reset(t.Context())
	})
}
