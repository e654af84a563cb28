package operations

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"kingbus/test/kit/rig"
	"kingbus/test/kit/zones"
)

// insertMegabytes returns a statement that fills a table.
func insertMegabytes(table string, n int) string {
	rows := strings.Repeat(", (REPEAT(RANDOM_BYTES(1000), 50))", 20*n)
	return fmt.Sprintf("INSERT INTO shop.%s (content) VALUES%s", table, rows[1:])
}

// beforeCommit lets a statement meet a fault, while all writers wait for its locks. So no commit is in progress, and
// failover-stalled must not act.
func beforeCommit(fault func(*trial, *machine), statement string) func(*trial, *machine) {
	return func(r *trial, m *machine) {
		r.leader.node.Insist("config", "set", "failover-stalled=15s")
		holder, err := m.server.Session(r.t.Context())
		must(r.t, err)
		r.later(func() {
			_ = holder.Close() // never fails
			r.leader.node.Insist("config", "set", "failover-stalled=0")
			if r.replaced || r.stuck == nil {
				r.t.Errorf("%s: the writers have got on, or the source was replaced", r.single)
			}
		})
		must(r.t, holder.Exec(r.t.Context(), "BEGIN; SELECT COUNT(*) FROM shop.orders FOR UPDATE"))
		rig.Pause(r.t.Context(), 2*time.Second) // InnoDB syncs what the waiting writers have changed
		fault(r, m)
		r.later(r.background(func(ctx context.Context) { _ = holder.Exec(ctx, statement) })) // it hangs
	}
}

// coolTable creates a table that is larger than the buffer pool. Its first rows are only on the disk.
func (r *trial) coolTable(m *machine) {
	m.server.query("CREATE TABLE IF NOT EXISTS shop.cold LIKE shop.imports; SET sql_log_bin = 0; " +
		insertMegabytes("cold", 80) + "; FLUSH TABLES shop.cold FOR EXPORT; UNLOCK TABLES")
	f, err := os.Open(filepath.Join(m.server.DataDir, "shop", "cold.ibd"))
	must(r.t, err)
	must(r.t, errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()))
}

// hangReads uses that the device serves its requests in order. So reads wait behind one write.
func (r *trial) hangReads(m *machine) {
	must(r.t, os.WriteFile(filepath.Join(m.disk.Dir, "unsynced"), []byte("x"), 0o600))
	awaitSync := func() {}
	r.later(func() { awaitSync() }) // after the repair of the disk
	onDisk((*zones.Disk).Hang)(r, m)
	awaitSync = r.background(func(context.Context) { _ = m.disk.Sync() })
	rig.Pause(r.t.Context(), time.Second)
}

// workWithoutCommit lets a healthy disk be busy and then idle, while a statement lasts and the binlog stands still.
func (r *trial) workWithoutCommit(m *machine) {
	r.coolTable(m)
	defer r.background(func(ctx context.Context) { _ = m.server.Exec(ctx, "DO SLEEP(90)") })()
	for began := time.Now(); time.Since(began) < 2*aWhile; {
		if time.Since(began) < aWhile {
			m.server.query("BEGIN; UPDATE shop.cold SET content = REVERSE(content); ROLLBACK")
		} else {
			rig.Pause(r.t.Context(), lookPause)
		}
		if s, err := r.look(); err == nil && s.Verdict.Writes.Stalled {
			r.t.Fatalf("a healthy source counts as stalled after %s", seconds(time.Since(began)))
		}
	}
}
