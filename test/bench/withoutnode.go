package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"kingbus/test/kit/launch"
	"kingbus/test/kit/mysqltest"
)

// documents creates a table with 1,000 rows of 750 bytes, most of them in JSON, and a table that only has a binlog.
const documents = `CREATE DATABASE shop; USE shop;
CREATE TABLE orders (id INT PRIMARY KEY, details JSON, note TEXT);
CREATE TABLE nowhere (id INT, details JSON, note TEXT) ENGINE = BLACKHOLE;
SET @item = '{"sku": "A-1234567", "title": "A plain article of the shop", "count": 2, "price": 19.95}';
INSERT INTO orders WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1000)
	SELECT i, CONCAT('{"name": "', SHA2(i, 224), '", "items": [', REPEAT(CONCAT(@item, ','), 3), @item, ']}'),
		CONCAT(SHA2(i, 256), REPEAT(' Please leave the parcel at the door.', 4)) FROM n;`

// withoutNode measures the commands of the README at a server, beside one pass of mysqlbinlog over the same file. It
// also prints all rows of a smaller file.
func (b *bench) withoutNode(ctx context.Context) (err error) {
	inst, err := mysqltest.Launch(ctx, mysqltest.Options{Name: "source", Args: sourceArgs()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.Close()) }()
	err = errors.Join(inst.CreateUser(ctx, mysqltest.User{Name: account, Password: b.password, Grants: "ALL"}),
		inst.Exec(ctx, documents))
	if err != nil {
		return err
	}
	small, err := b.fillFile(ctx, inst, "size, all rows", 1000)
	if err != nil {
		return err
	}
	large, err := b.fillFile(ctx, inst, "size", 6000)
	if err != nil {
		return err
	}
	quiet := 62 * time.Second // a search also reads the minute before a match
	if b.cfg.Quick {
		quiet = 2 * time.Second
	}
	if err := sleep(ctx, quiet); err != nil {
		return err
	}
	since := time.Now().UTC().Format(time.DateTime)
	mistake, err := inst.QueryValue(ctx, "DELETE FROM shop.orders WHERE id < 10; "+
		"SELECT CONCAT(@@server_uuid, ':', REGEXP_SUBSTR(@@gtid_executed, '[0-9]+$'))")
	if err = errors.Join(err, b.folder.settle()); err != nil {
		return err
	}
	kingbus := func(args ...string) *exec.Cmd {
		return launch.Command(ctx, b.cfg.Kingbus,
			append(args, "--server", inst.Addr(), "--user", account, "--password-file", b.passwordFile)...)
	}
	return alternate(b.cfg.Runs,
		func() error {
			return b.timeOutput("search and undo, kingbus", "shop.orders",
				kingbus("binlog", "search", "--since", since), kingbus("undo", mistake, "--out", b.newDir("undo")))
		},
		func() error {
			host, port, _ := strings.Cut(inst.Addr(), ":")
			pass := inst.Tool(ctx, "mysqlbinlog", "--read-from-remote-server", "--host="+host, "--port="+port,
				"--user="+account, "--verbose", "--start-datetime="+since, filepath.Base(large))
			pass.Env = append(pass.Env, "TZ=UTC", "MYSQL_PWD="+b.password)
			return b.timeOutput("search and undo, mysqlbinlog", "### DELETE FROM", pass)
		},
		func() error {
			return b.timeOutput("all rows, kingbus", `"done"`,
				kingbus("binlog", "search", "--limit", "0", "--rows", "all", "--json", "--binlog", small))
		},
		func() error {
			return b.timeOutput("all rows, mysqlbinlog", "# End of log file",
				inst.Tool(ctx, "mysqlbinlog", "--verbose", "--base64-output=DECODE-ROWS", small))
		})
}

// fillFile begins a binlog file, writes transactions of 100 rows into it, and records its size.
func (b *bench) fillFile(ctx context.Context, inst *mysqltest.Instance, name string, n int) (path string, err error) {
	if b.cfg.Quick {
		n /= 10
	}
	const insert = "INSERT INTO shop.nowhere SELECT * FROM shop.orders WHERE id <= 100;"
	if err := inst.Exec(ctx, "FLUSH BINARY LOGS; "+strings.Repeat(insert, n)); err != nil {
		return "", err
	}
	files, err := inst.BinlogFiles(ctx)
	if err != nil {
		return "", err
	}
	path = filepath.Join(inst.DataDir, files[len(files)-1].Name)
	info, err := os.Stat(path)
	if err == nil {
		b.figures.add(name, megabytes, float64(info.Size())/1e6)
	}
	return path, err
}

// timeOutput records how long some commands take together. The end of the first one's output must have a text.
func (b *bench) timeOutput(name, want string, commands ...*exec.Cmd) error {
	var sum time.Duration
	var out tail
	for i, cmd := range commands {
		cmd.Stdout = io.Discard
		if i == 0 {
			cmd.Stdout = &out
		}
		took, err := timed(cmd)
		if err != nil {
			return err
		}
		sum += took
	}
	if !bytes.Contains(out, []byte(want)) {
		return fmt.Errorf("%s: the output lacks %q: %s", name, want, out)
	}
	b.figures.add(name, millis, milliseconds(sum))
	return nil
}

// tail keeps the last 64 KiB that were written.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	const size = 64 << 10
	if *t = append(*t, p...); len(*t) > 4*size {
		*t = append((*t)[:0], (*t)[len(*t)-size:]...)
	}
	return len(p), nil
}
