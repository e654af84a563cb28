package rig

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	protocol "kingbus/internal/mysql/wire"
	"kingbus/test/kit/ledger"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// RepeaterSchema creates the table and the account of Repeaters. No key prevents a duplicate.
const RepeaterSchema = "CREATE DATABASE IF NOT EXISTS blog; " +
	"CREATE TABLE IF NOT EXISTS blog.comments (n BIGINT AUTO_INCREMENT PRIMARY KEY, id BIGINT, KEY (id)); " +
	"CREATE USER IF NOT EXISTS blog IDENTIFIED BY 'blog'; GRANT ALL ON blog.* TO blog"

// Repeating describes writers that behave like WordPress. After a lost connection, they connect again and repeat
// their INSERT. So a statement that commits without its response leaves its row twice.
type Repeating struct {
	// TLS and Plain are the numbers of writers with and without TLS. Every fourth writer uses compression.
	TLS, Plain int
	// Transactions makes another fourth of the writers behave like Django instead: see likeDjango.
	Transactions bool
	// The writers begin evenly spread over Addresses, and reconnect to a random one. Dial is optional.
	Addresses []string
	Dial      func(ctx context.Context, network, address string) (net.Conn, error)
}

// Repeaters are the running writers of a Repeating.
type Repeaters struct {
	t       *testing.T
	cfg     Repeating
	record  ledger.Record[writerID]
	first   int64 // the ids of earlier Repeaters are lower
	last    atomic.Int64
	repeats atomic.Int64
	resting atomic.Bool
	cancel  context.CancelFunc
	writers sync.WaitGroup
}

// Ports returns the addresses of the nodes for applications.
func (c *Cluster) Ports() (addresses []string) {
	for _, name := range c.Names {
		addresses = append(addresses, c.Nodes[name].PrimaryListen)
	}
	return addresses
}

// Start starts the writers, and waits for a commit of each. The source must have RepeaterSchema.
func (cfg Repeating) Start(t *testing.T) *Repeaters {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	r := &Repeaters{t: t, cfg: cfg, cancel: cancel, first: time.Now().UnixMicro()}
	r.last.Store(r.first)
	for i := range cfg.TLS + cfg.Plain {
		r.writers.Go(func() { r.write(ctx, i) })
	}
	t.Cleanup(r.Stop)
	r.awaitEach("their start")
	return r
}

// RepeaterLogin returns the login of the account in RepeaterSchema.
func RepeaterLogin(address string, withTLS bool) protocol.ClientConfig {
	login := protocol.ClientConfig{
		Address: address, User: "blog", Password: []byte("blog"), Database: "blog", TLSMode: protocol.TLSDisabled,
		GetServerPublicKey: true, ConnectTimeout: 15 * time.Second, ReadTimeout: wait.Limit(),
	}
	if withTLS {
		login.TLSMode = protocol.TLSRequired
	}
	return login
}

// LostConnection reports whether an error is one after which real clients reconnect.
func LostConnection(err error) bool {
	return slices.ContainsFunc([]error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE},
		func(lost error) bool { return errors.Is(err, lost) })
}

func (r *Repeaters) write(ctx context.Context, writer int) {
	next := func() ledger.Commit[writerID] {
		return ledger.Commit[writerID]{ID: r.last.Add(1), By: writerID(writer), Sent: time.Now()}
	}
	for turn, row := writer, next(); ctx.Err() == nil; turn = rand.Int() {
		login := RepeaterLogin(r.cfg.Addresses[turn%len(r.cfg.Addresses)], writer < r.cfg.TLS)
		login.Dial = r.cfg.Dial
		if writer%4 == 3 {
			login.Compression = protocol.Zlib
		}
		c, err := protocol.Dial(ctx, login)
		if err != nil {
			Pause(ctx, Pace)
			continue
		}
		for err == nil && ctx.Err() == nil {
			insert := fmt.Sprintf("INSERT INTO comments (id) VALUES (%d)", row.ID)
			if r.cfg.Transactions && writer%4 == 1 {
				err = likeDjango(r.t.Context(), c, insert)
			} else {
				_, err = c.Exec(r.t.Context(), insert)
			}
			if err == nil {
				r.record.Confirm(row)
				Pause(ctx, rand.N(2*Pace))
				for r.resting.Load() && ctx.Err() == nil {
					Pause(ctx, Pace)
				}
				row = next()
			}
		}
		_ = c.Close()
		if LostConnection(err) {
			r.repeats.Add(1)
		} else if ctx.Err() == nil && r.t.Context().Err() == nil { // the test's context ends just before ctx
			r.t.Errorf("%s has failed with an error after which WordPress would give it up: %v", row, err)
		}
	}
}

// likeDjango runs a statement as Django's transaction.atomic() does. That fails if autocommit cannot be restored,
// although the transaction has committed.
func likeDjango(ctx context.Context, c *protocol.Client, statement string) error {
	for _, sql := range []string{"SET autocommit=0", statement, "COMMIT", "SET autocommit=1"} {
		if _, err := c.Exec(ctx, sql); err != nil {
			return err
		}
		if sql == statement {
			Pause(ctx, 200*time.Millisecond) // so that a drain finds the transaction open
		}
	}
	return nil
}

func (r *Repeaters) awaitEach(after string) {
	r.t.Helper()
	since := time.Now()
	wait.For(r.t, "a commit of each repeating writer after "+after, func() error {
		seen := map[writerID]bool{}
		for _, c := range r.record.Since(since) {
			seen[c.By] = true
		}
		return wait.That(len(seen) == r.cfg.TLS+r.cfg.Plain, "%d of them have committed", len(seen))
	})
}

// Check waits until each writer has got over a planned action. The source must then have each row exactly once.
func (r *Repeaters) Check(source *mysqltest.Instance, after string) {
	r.t.Helper()
	r.awaitEach(after)
	commits := r.record.All()
	rows, err := source.Query(r.t.Context(), fmt.Sprint("SELECT id FROM blog.comments WHERE id > ", r.first))
	if err == nil {
		err = ledger.Compare(commits, rows, ledger.Want{Others: true}).Err()
	}
	if err != nil {
		r.t.Fatalf("after %s: %v", after, err)
	}
	r.t.Logf("after %s: %d rows are there once; %d statements were repeated", after, len(rows), r.repeats.Load())
}

// AwaitReplica lets the writers rest until a replica has their rows. On a busy machine, it may never catch up
// otherwise.
func (r *Repeaters) AwaitReplica(replica *mysqltest.Instance) {
	r.t.Helper()
	r.resting.Store(true)
	AwaitValue(r.t, replica, fmt.Sprint("SELECT COUNT(*) > 0 FROM blog.comments WHERE id = ", r.record.Last().ID), "1")
	r.resting.Store(false)
	r.awaitEach("their rest")
}

// Stop ends the writers, and waits for their last statements.
func (r *Repeaters) Stop() {
	r.cancel()
	r.writers.Wait()
}
