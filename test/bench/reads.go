package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
)

const (
	tableReader = "tables" // account for forwarded reads, on kingbus
	shortReads  = 2000
	shortRead   = "SELECT * FROM bench.big WHERE id = 1"
	fullScan    = "SELECT * FROM bench.big"
	// slowClients read slowPart bytes every slowPause, slowParts times.
	slowClients = 8
	slowPart    = 1 << 20
	slowParts   = 8
	slowPause   = 200 * time.Millisecond
)

// bigTable creates a table that has n*n rows of about 250 bytes.
const bigTable = `SET sql_log_bin = 0; SET cte_max_recursion_depth = %[1]d; CREATE DATABASE bench; USE bench;
CREATE TABLE bench.big (id INT AUTO_INCREMENT PRIMARY KEY, at DATETIME(6), price DECIMAL(10,2),
	text VARCHAR(200) CHARACTER SET latin1);
INSERT INTO bench.big (at, price, text) WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %[1]d)
	SELECT NOW(6), a.i * b.i / 100, REPEAT(SHA2(a.i, 256), 3) FROM n AS a, n AS b`

// tableServer is a server from which a client reads a table.
type tableServer struct {
	name, address, user string
	pid                 int // of the process whose CPU time counts
}

// reads compares reads that kingbus forwards with reads at the MySQL server itself: the time for
// one row, and the time and CPU time for a table of 100 MB. Then it measures the memory of kingbus
// while clients read slowly.
func (b *bench) reads(ctx context.Context) (err error) {
	n := 660
	if b.cfg.Quick {
		n = 210
	}
	inst, err := mysqltest.Launch(ctx, mysqltest.Options{
		Name: "source", Args: sourceArgs("--innodb-buffer-pool-size=256M", "--innodb-redo-log-capacity=256M"),
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.Close()) }()
	user := mysqltest.User{Name: account, Password: b.password, Grants: "REPLICATION SLAVE, REPLICATION CLIENT, SELECT"}
	if err := inst.CreateUser(ctx, user); err != nil {
		return err
	}
	if err := inst.Exec(ctx, fmt.Sprintf(bigTable, n)); err != nil {
		return err
	}
	node, err := b.newCluster(1, "--reads-user", account, "--reads-password-file", b.passwordFile)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.discard()) }()
	if err := node.start(ctx, inst.Addr()); err != nil {
		return err
	}
	privileges := []string{"select"}
	if err := api.OpCreateUser.Call(ctx, node[0].client(), api.UserChange{
		User: tableReader, Password: b.password, Privileges: &privileges, RequireTLS: new(false),
	}); err != nil {
		return err
	}
	pid, err := serverPID(inst)
	if err != nil {
		return err
	}
	through := &tableServer{name: "kingbus", address: node[0].mysql, user: tableReader, pid: node[0].pid()}
	direct := &tableServer{name: "MySQL", address: inst.Addr(), user: account, pid: pid}
	err = alternate(b.cfg.Runs,
		func() error { return b.readTable(ctx, through) },
		func() error { return b.readTable(ctx, direct) })
	if err != nil {
		return err
	}
	return b.readSlowly(ctx, through)
}

// readTable measures one server.
func (b *bench) readTable(ctx context.Context, s *tableServer) error {
	c, err := b.openTable(ctx, s)
	if err != nil {
		return fmt.Errorf("%s: %w", s.name, err)
	}
	defer func() { _ = c.Close() }()
	var short series
	for range shortReads {
		began := time.Now()
		if _, err := c.Query(ctx, shortRead); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		short.add(milliseconds(time.Since(began)))
	}
	b.figures.add("one row, "+s.name, millis, short.median())
	var f flow
	began := time.Now()
	f.cpu, err = cpuDuring([]int{s.pid}, func() (err error) {
		f.bytes, err = scan(ctx, c, nil)
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", s.name, err)
	}
	f.took = time.Since(began)
	b.recordFlow("table, "+s.name, f)
	return nil
}

func (b *bench) openTable(ctx context.Context, s *tableServer) (*wire.Client, error) {
	return wire.Dial(ctx, wire.ClientConfig{
		Address: s.address, User: s.user, Password: []byte(b.password), TLSMode: wire.TLSDisabled,
		GetServerPublicKey: true, ReadBuffer: readerBuffer,
	})
}

// readSlowly reads the table with several clients that are much slower than the server.
func (b *bench) readSlowly(ctx context.Context, s *tableServer) error {
	b.memory.take()
	enough := errors.New("enough")
	g, ctx := errgroup.WithContext(ctx)
	for range slowClients {
		g.Go(func() error {
			c, err := b.openTable(ctx, s)
			if err != nil {
				return err
			}
			defer func() { _ = c.Close() }() // the connection is in the middle of an answer
			parts := 0
			_, err = scan(ctx, c, func(size int64) error {
				if size < int64(parts+1)*slowPart {
					return nil
				}
				parts++
				if parts == slowParts {
					return enough
				}
				select {
				case <-ctx.Done():
				case <-time.After(slowPause):
				}
				return ctx.Err()
			})
			if errors.Is(err, enough) {
				return nil
			}
			return err
		})
	}
	err := g.Wait()
	b.figures.add("memory", megabytes, b.memory.take())
	return err
}

// scan reads the table, and returns the size of the answer in bytes. It calls progress, which may
// be nil, after each row with the size so far.
func scan(ctx context.Context, c *wire.Client, progress func(size int64) error) (size int64, err error) {
	conn := c.Conn()
	defer conn.CloseOn(ctx)()
	if err := c.Command(append([]byte{wire.ComQuery}, fullScan...)); err != nil {
		return 0, err
	}
	const columns = 4
	for packets := 1; ; packets++ {
		if err := conn.NextPayload(); err != nil {
			return size, err
		}
		first, err := conn.Peek(1)
		if err != nil {
			return size, err
		}
		n, _ := conn.PacketRemaining()
		switch {
		case first[0] == 0xff:
			p, err := conn.Peek(n)
			return size, errors.Join(err, wire.ParseError(p))
		case first[0] == 0xfe && packets > columns+2: // after the definitions of the columns, and perhaps an EOF
			return size, conn.DiscardPayload()
		}
		size += int64(n)
		if err := conn.DiscardPayload(); err != nil {
			return size, err
		}
		if progress != nil {
			if err := progress(size); err != nil {
				return size, err
			}
		}
	}
}
