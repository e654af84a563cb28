package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
)

// ordersTable creates a table with a number of rows of about 100 bytes.
const ordersTable = `CREATE DATABASE shop; USE shop;
CREATE TABLE orders (id INT PRIMARY KEY, placed DATETIME(6), total DECIMAL(10,2), note VARCHAR(100));
INSERT INTO orders SELECT seq, NOW(6), seq / 100, SHA2(seq, 256) FROM seq_1_to_%d`

// wideOrders creates a table of a shop with a name, and a number of rows of about 900 bytes. They have a unique text,
// three other indexes, and JSON with prices. It works with MySQL and MariaDB.
const wideOrders = `CREATE DATABASE shop; USE shop;
CREATE TABLE %[1]s (id BIGINT PRIMARY KEY, customer INT, uuid CHAR(36) NOT NULL, state VARCHAR(12),
  total DECIMAL(10,2), email VARCHAR(100), created DATETIME, details JSON, note TEXT,
  UNIQUE KEY (uuid), KEY (customer), KEY (email), KEY (state, created));
INSERT INTO %[1]s WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 999)
SELECT i, c MOD 50000, LEFT(h, 36), ELT(1 + c MOD 4, 'open', 'paid', 'sent', 'done'), c MOD 99999 / 100,
  CONCAT(MID(h, 37, 10), '@example.org'), '2026-01-01' + INTERVAL i * 20 SECOND,
  CONCAT('{"ship":{"name":"', MID(h, 40, 14), '","street":"Long Street ', c MOD 200, '","zip":"', c MOD 99999,
    '","country":"DE"},"tags":["web","gift"],"items":[', REPEAT(CONCAT('{"sku":"', MID(h, 50, 9),
    '","title":"A plain article of the shop","count":2,"price":', c MOD 90, '.95},'), 3),
    '{"sku":"post","price":4.9}]}'),
  CONCAT(REPEAT('Please leave the parcel at the door. ', 2 + c MOD 6), h)
FROM (SELECT i, CRC32(i) c, SHA2(i, 256) h FROM (SELECT a.n * 1000 + b.n i FROM s a, s b WHERE a.n < %[2]d / 1000) x) y
ORDER BY i`

// wideRows returns the number of rows for wideOrders.
func (b *bench) wideRows() int {
	if b.cfg.Quick {
		return 10_000
	}
	return 100_000
}

// mistake is a DELETE without WHERE, alone in its binlog file.
type mistake struct{ gtid, file string }

// undo compares `kingbus undo` with `mariadb-binlog --flashback` for a DELETE of a million rows at a
// MariaDB: the time to write the script, and the time to run it. It does the same for wide rows, also with the
// scripts that skip rows.
func (b *bench) undo(ctx context.Context) (err error) {
	n := 1_000_000
	if b.cfg.Quick {
		n /= 10
	}
	inst, err := mysqltest.Launch(ctx, mysqltest.Options{Name: "source", Flavour: mysqltest.MariaDB118, Args: []string{
		"--innodb-buffer-pool-size=512M", "--innodb-log-file-size=512M", "--max-allowed-packet=1G",
	}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.Close()) }()
	if err := inst.CreateUser(ctx, mysqltest.User{Name: account, Password: b.password, Grants: "ALL"}); err != nil {
		return err
	}
	if err := inst.Exec(ctx, fmt.Sprintf(ordersTable, n)); err != nil {
		return err
	}
	node, err := b.newCluster(1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.discard()) }()
	if err := node.start(ctx, inst.Addr()); err != nil {
		return err
	}
	k := node[0]
	with := func(name string, flags ...string) func() error {
		return func() error {
			return b.undoWith(ctx, name, inst, k, func(m mistake, script string) *exec.Cmd {
				return k.command(ctx, append([]string{"undo", m.gtid, "--out", script}, flags...)...)
			})
		}
	}
	flashback := func(name string) func() error {
		return func() error {
			return b.undoWith(ctx, name, inst, k, func(m mistake, script string) *exec.Cmd {
				return inst.Tool(ctx, "mysqlbinlog", "--flashback", "--result-file="+script, m.file)
			})
		}
	}
	if err := alternate(b.cfg.Runs, with("kingbus"), flashback("flashback")); err != nil {
		return err
	}
	if err := inst.Exec(ctx, "DROP DATABASE shop; "+fmt.Sprintf(wideOrders, "orders", b.wideRows())); err != nil {
		return err
	}
	return alternate(b.cfg.Runs, with("plain"), with("skip-changed", "--skip-changed"), with("batch", "--batch=1000"),
		flashback("wide flashback"))
}

// undoWith makes the mistake, and measures one way to undo it. write returns the command that writes
// the script.
func (b *bench) undoWith(
	ctx context.Context, name string, inst *mysqltest.Instance, k *kingbus, write func(mistake, string) *exec.Cmd,
) (err error) {
	before, err := inst.QueryRow(ctx, "CHECKSUM TABLE shop.orders")
	if err != nil {
		return err
	}
	m, err := deleteOrders(ctx, inst, k)
	if err = errors.Join(err, b.folder.settle()); err != nil {
		return err
	}
	path := b.newDir("undo")
	b.memory.take()
	writing, err := timed(write(m, path))
	if err != nil {
		return err
	}
	if name == "kingbus" {
		b.figures.add("memory", megabytes, b.memory.take())
	}
	script, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, script.Close(), os.Remove(path)) }()
	client := inst.Tool(ctx, "mysql", "--user=root", "--socket="+inst.Socket, "--max-allowed-packet=1G")
	client.Stdin = script
	running, err := timed(client)
	if err != nil {
		return err
	}
	b.figures.add("write, "+name, millis, milliseconds(writing))
	b.figures.add("run, "+name, millis, milliseconds(running))
	b.figures.add("whole, "+name, millis, milliseconds(writing+running))
	after, err := inst.QueryRow(ctx, "CHECKSUM TABLE shop.orders")
	if err == nil && after["Checksum"] != before["Checksum"] {
		err = fmt.Errorf("%s: the table has the checksum %s, and had %s", name, after["Checksum"], before["Checksum"])
	}
	return err
}

// deleteOrders makes the mistake, and waits until the node has it.
func deleteOrders(ctx context.Context, inst *mysqltest.Instance, k *kingbus) (m mistake, err error) {
	m.gtid, err = inst.QueryValue(
		ctx,
		"FLUSH BINARY LOGS; DELETE FROM shop.orders; FLUSH BINARY LOGS; SELECT @@last_gtid",
	)
	if err != nil {
		return m, err
	}
	files, err := inst.BinlogFiles(ctx)
	if err != nil {
		return m, err
	}
	m.file = filepath.Join(inst.DataDir, files[len(files)-2].Name)
	_, err = k.awaitStatus(ctx, "the DELETE", afterTurn, func(st api.Status) bool {
		return st.Stream.End.File == files[len(files)-1].Name
	})
	return m, err
}
