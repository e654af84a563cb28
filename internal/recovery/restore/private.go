package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/settings/account"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// A private server belongs to this process, and is thrown away after an error. So its replay needs no
// steps that can be repeated, and no settings that come back.

// ErrApply means that a private server could not apply a transaction, and that its machine is not the cause.
var ErrApply = errors.New("the server cannot apply a transaction")

// ErrNoKeyring is an ErrApply of a MySQL that needs a keyring. With one, the replay can continue.
var ErrNoKeyring = fmt.Errorf("%w without a keyring", ErrApply)

// Time limits of a replay on a private server.
const (
	lookEvery = 100 * time.Millisecond
	// stallTime is how long the server may apply nothing before kingbus reads the next transaction itself.
	stallTime = 3 * time.Second
	// connectTime is how long it may fail to connect.
	connectTime = 2 * time.Minute
)

// Replication creates or replaces an account, and returns how a server replicates with it.
type Replication func(ctx context.Context, a account.Account) (mysqlctl.Replication, error)

// Replay brings a private server to the moment, and detaches it. It uses only the given connection,
// because the binlog may change all accounts. show gets numbers of transactions. With an error, the
// doubts are those so far.
func (g Goal) Replay(
	ctx context.Context, c mysqlctl.Conn, with Replication, show func(done, all uint64),
) (doubts Doubts, err error) {
	st := looked{maria: c.MariaDB(), how: Options{Skip: g.skip}}
	if st.Replayed, err = c.Replayed(ctx); err != nil {
		return nil, err
	}
	if g.place, err = g.r.awaited(ctx, st, g.place); err != nil {
		return nil, g.r.explain(err)
	}
	if st.left(g.place) == 0 {
		return nil, g.r.fits(ctx, st, g.place)
	}
	if err := openChildren(ctx, c, 0); err != nil {
		return nil, err
	}
	fulltext, err := fulltextTables(ctx, c)
	if err != nil {
		return nil, err
	}
	followed, err := g.follow(ctx, st.Executed, fulltext)
	if err != nil {
		return nil, err
	}
	statements, err := followed.before(ctx, c)
	if err == nil && followed.xa && !st.maria {
		err = c.ApplyInOrder(ctx)
	}
	if err != nil {
		return nil, err
	}
	copies, indirect, err := g.memoryCopies(ctx, c, st.Executed)
	if err != nil {
		return nil, err
	}
	skipped := g.r.leftOut(st)
	if err := c.Adjust(ctx, st.Replayed, gtid.Set{}, skipped); err != nil {
		return nil, err
	}
	all := st.left(g.place)
	m := &memoryReplay{Goal: g, conn: c, with: with, show: func(now looked) {
		show(all-min(now.left(g.place), all), all)
	}}
	remote := remoteReplay{memory: m}
	if remote.tables, err = readRemoteTables(ctx, c); err != nil {
		return nil, err
	}
	if len(remote.tables) == 0 {
		st, err = m.replayAll(ctx)
	}
	if len(remote.tables) > 0 || errors.Is(err, ErrApply) && st.LacksEngine {
		st, err = remote.run(ctx, st)
	}
	if m.filtered {
		doubts.Add("memory", indirect...)
	}
	doubts.Add("remote", remote.doubts...)
	var later Doubts
	if err == nil {
		later, err = followed.after(ctx, c)
	}
	keys := instance.Children{}
	if err == nil && len(copies) > 0 {
		err = keys.Read(ctx, c)
	}
	for i := range copies {
		copies[i].Tables = withChildren(copies[i].Tables, keys)
	}
	doubts = slices.Concat(statements.With(later), copies, doubts)
	if errors.Is(err, ErrApply) {
		err = g.explainApply(ctx, st, err, doubts)
	}
	if err != nil {
		return doubts, g.r.explain(err)
	}
	skipped.AddSet(g.skip) // an earlier attempt may have left them out
	orphans, err := g.orphans(ctx, c, skipped, 0)
	return append(doubts, orphans...), errors.Join(err, g.r.fits(ctx, st, g.place), c.Leave(ctx))
}

// replayAll brings a server without remote tables to the moment.
func (m *memoryReplay) replayAll(ctx context.Context) (st looked, err error) {
	from, err := m.with(ctx, m.account())
	if err == nil {
		err = m.conn.ReplayRows(ctx, from)
	}
	if err != nil {
		return st, err
	}
	st, err = m.await(ctx, m.conn, m.show)
	if err != nil && !st.maria && st.From != "" && (!st.Running || !st.Receives) { // other causes will recur
		if err = m.conn.Replay(ctx, from); err == nil {
			st, err = m.await(ctx, m.conn, m.show)
		}
	}
	return m.finish(ctx, st, err)
}

// explainApply adds to an ErrApply what may have caused it, and the next step.
func (g Goal) explainApply(ctx context.Context, st looked, err error, doubts Doubts) error {
	if doubts, _ = doubts.Split(); len(doubts) > 0 {
		err = fmt.Errorf("%w. Also, %s", err, some(doubts.Texts()))
	}
	if errors.As(err, new(*Refusal)) {
		return err
	}
	next := "--before-gtid"
	if id, err := g.firstLacking(ctx, st.Executed); err == nil { // without the GTID, the advice is still right
		next += " " + id.String()
	}
	return &Refusal{err, "use another backup with --backup, or end the restore with " + next}
}

// Next returns the first transaction before the moment that a private server lacks. It fails if there is none.
func (g Goal) Next(ctx context.Context, c mysqlctl.Conn) (gtid.GTID, error) {
	st, err := c.Replayed(ctx)
	if err != nil {
		return gtid.GTID{}, err
	}
	return g.firstLacking(ctx, st.Executed)
}

func (g Goal) firstLacking(ctx context.Context, has gtid.Set) (first gtid.GTID, err error) {
	err = g.eachLacking(ctx, has, func(_ *scan.Reader, tx *scan.Transaction) (bool, error) {
		first = tx.GTID
		return false, nil
	})
	if err == nil && first.IsZero() {
		err = errors.New("the server lacks no transaction")
	}
	return first, err
}

// account returns the account for which the binlog ends at the moment.
func (g Goal) account() (a account.Account) {
	a.User, a.Host = accountPrefix+"private", "%"
	a.Replay = &account.Replay{End: g.place.Position, Executed: g.place.Executed.Subtract(g.skip)}
	return a
}

// await waits until the server has all transactions before the moment.
func (g Goal) await(ctx context.Context, c mysqlctl.Conn, show func(looked)) (st looked, err error) {
	st.maria = c.MariaDB()
	var was, probed uint64
	moved, connected := time.Now(), time.Now()
	for {
		if st.Replayed, err = c.Replayed(ctx); err != nil {
			return st, err
		}
		left := st.left(g.place)
		show(st)
		if left != was {
			was, moved = left, time.Now()
		}
		if st.Waits == "" {
			connected = time.Now()
		}
		switch {
		case left == 0:
			return st, nil
		case !st.Running && st.Failed != "" && st.Failed != st.Waits && g.importsNext(ctx, st):
			return st, fmt.Errorf("%w: IMPORT TABLESPACE needs a file that is in no binlog: %s", ErrApply, st.Failed)
		case !st.Running && st.LacksResources:
			return st, refuse("check the disk space, the memory and the limit of open files on this machine",
				"the server cannot continue: %s", st.Failed)
		case !st.Running && st.LacksKey:
			return st, fmt.Errorf("%w: %s", ErrNoKeyring, st.Failed)
		case !st.Running && st.Failed != "" && st.Failed != st.Waits:
			return st, fmt.Errorf("%w: %s", ErrApply, st.Failed)
		case !st.Receives && st.Waits != "", min(time.Since(connected), time.Since(moved)) > connectTime:
			return st, fmt.Errorf("the server cannot read the binlog: %s", st.Waits)
		case (!st.Running || !st.Receives) && time.Since(moved) > connectTime:
			return st, errors.New("the server has stopped the replay without an error")
		case time.Since(moved) > stallTime && probed != left:
			if probed, err = left, g.probe(ctx, st); err != nil {
				return st, err
			}
			connected = time.Now() // the probe may have waited for the store
		case time.Since(moved) > stallTime && !st.maria:
			if err := g.unblock(ctx, c, st, time.Since(moved)); err != nil {
				return st, err
			}
		}
		select {
		case <-ctx.Done():
			return st, context.Cause(ctx)
		case <-time.After(lookEvery):
		}
	}
}

// unblock handles a MySQL whose applier waits for a lock of a prepared XA transaction, which only that applier can end.
//
// The transaction that opens a table first also locks its database. At the source, the table may have been open
// already, so CREATE DATABASE IF NOT EXISTS has not waited there. The lock shows that the database exists, so that
// statement would change nothing. Other DDL needs the locks of the tables too, and has therefore waited at the source.
func (g Goal) unblock(ctx context.Context, c mysqlctl.Conn, st looked, waited time.Duration) error {
	b, err := c.Blocked(ctx)
	if err != nil || b.State == "" {
		return err
	}
	next, ensures, err := g.nextIs(ctx, st, (*scan.Statement).EnsuresDatabase)
	switch {
	case err != nil:
		return err
	case ensures && b.AtDatabase():
		return c.Pass(ctx, b, next)
	case waited > connectTime:
		return fmt.Errorf("%w: %s is in the state %q, probably because of a prepared XA transaction", ErrApply, next,
			b.State)
	}
	return nil
}

// importsNext reports whether the next transaction of a server imports a tablespace. The server's error looks like
// a fault of its machine.
func (g Goal) importsNext(ctx context.Context, st looked) bool {
	_, imports, _ := g.nextIs(ctx, st, func(s *scan.Statement) bool { // if that fails, the server's error stands
		imports, _ := s.UsesFiles()
		return imports
	})
	return imports
}

// nextIs returns the next transaction of a server, and whether it ends with a certain statement.
func (g Goal) nextIs(
	ctx context.Context, st looked, match func(*scan.Statement) bool,
) (next gtid.GTID, is bool, err error) {
	err = g.eachLacking(ctx, st.Executed, func(in *scan.Reader, tx *scan.Transaction) (bool, error) {
		next = tx.GTID
		return false, eachEvent(in, func(e *scan.Event) {
			if e.Statement != nil && !e.Statement.Comment {
				is = match(e.Statement)
			}
		})
	})
	return next, is, err
}

// probe reads the next transaction that a server needs. The server itself would wait for ever if the archive
// cannot deliver it.
func (g Goal) probe(ctx context.Context, st looked) error {
	next, err := g.r.Binlog.Find(ctx, stream.Target{Executed: st.Executed})
	if err != nil {
		return err
	}
	begun := 0
	return g.r.scan(ctx, next.Position, func(binlog.Position, Transaction) bool {
		begun++
		return begun < 2
	})
}
