package operations

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// commit is a row that a server has confirmed to an application.
type commit struct {
	id               int
	by               *server
	began, confirmed time.Time
}

func (c commit) String() string {
	return fmt.Sprintf("row %d (%s, %s to %s)", c.id, c.by.Name, clock(c.began), clock(c.confirmed))
}

func clock(t time.Time) string { return t.UTC().Format(rig.Clock) }

// ledger runs applications, and has their confirmed commits. Each server has applications of its own, also
// while it is a replica. They never give up on a commit, so they see even a late confirmation.
type ledger struct {
	t *testing.T

	mu      sync.Mutex
	commits []commit // in the order of their confirmations
	lastID  int
	running int           // statements
	pace    time.Duration // the mean pause of an application; 0: none may write
}

const (
	writersPerServer = 2
	// Commits cost CPU time. They are frequent only while the faults begin.
	slowPace = 200 * time.Millisecond
	fastPace = 20 * time.Millisecond
	// MariaDB prints its GTID state in any order from ten entries on.
	domains, serverIDs = 12, 3
)

// Errors of a read-only server.
const (
	errReadOnly            = 1290
	errReadOnlyTransaction = 1792
)

func startLedger(t *testing.T, servers []*server, base uint64) *ledger {
	l := &ledger{t: t, pace: slowPace}
	var writers sync.WaitGroup
	for i, s := range slices.Repeat(servers, writersPerServer) {
		writers.Go(func() { l.write(t.Context(), s, rand.New(rand.NewPCG(base, 1<<32+uint64(i)))) })
	}
	t.Cleanup(writers.Wait)
	return l
}

// write is an application. It keeps its connection while the server is read-only.
func (l *ledger) write(ctx context.Context, s *server, r *rand.Rand) {
	for ; ctx.Err() == nil; rig.Pause(ctx, slowPace/2) {
		session, err := s.SessionAs(ctx, application)
		if err != nil {
			continue
		}
		for ctx.Err() == nil && (err == nil || isReadOnly(err)) {
			l.mu.Lock()
			pace := max(l.pace, fastPace)
			l.mu.Unlock()
			rig.Pause(ctx, rig.Between(r, 0, 2*pace))
			err = l.insert(ctx, s, session, r)
		}
		_ = session.Close() // never fails
	}
}

func isReadOnly(err error) bool {
	refusal, ok := errors.AsType[*mysqltest.SQLError](err)
	return ok && (refusal.Code == errReadOnly || refusal.Code == errReadOnlyTransaction)
}

func (l *ledger) insert(ctx context.Context, s *server, session *mysqltest.Session, r *rand.Rand) error {
	l.mu.Lock()
	if l.pace == 0 {
		l.mu.Unlock()
		return nil
	}
	l.lastID++
	l.running++
	c := commit{id: l.lastID, by: s, began: time.Now()}
	l.mu.Unlock()
	sql := fmt.Sprintf("INSERT INTO d.t VALUES (%d)", c.id)
	if s.Server.Flavour.MariaDB() { // no two servers use the same server id
		id := s.ServerID + 100_000*r.Uint32N(serverIDs)
		sql = fmt.Sprintf("SET gtid_domain_id = %d, server_id = %d; %s", r.IntN(domains), id, sql)
	}
	err := session.Exec(ctx, sql)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running--
	if err == nil {
		c.confirmed = time.Now()
		l.commits = append(l.commits, c)
	}
	return err
}

func (l *ledger) setPace(pace time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pace = pace
}

// hold keeps the applications from writing until setPace, and waits for their statements.
func (l *ledger) hold() {
	l.t.Helper()
	l.setPace(0)
	wait.For(l.t, "the statements of the applications", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		return wait.That(l.running == 0, "%d still wait for a response", l.running)
	})
}

// since returns the commits that were confirmed after a time.
func (l *ledger) since(t time.Time) []commit {
	l.mu.Lock()
	defer l.mu.Unlock()
	i, _ := slices.BinarySearchFunc(l.commits, t, func(c commit, t time.Time) int { return c.confirmed.Compare(t) })
	return slices.Clone(l.commits[i:])
}

// accepts reports whether a server has confirmed a commit that began after a time.
func (l *ledger) accepts(s *server, after time.Time) bool {
	return slices.ContainsFunc(l.since(after), func(c commit) bool { return c.by == s && c.began.After(after) })
}

// takeMissing returns the commits that a server lacks, and removes them from the ledger. Call hold first.
func (l *ledger) takeMissing(s *server) (missing []commit) {
	l.t.Helper()
	there := map[string]bool{}
	for _, row := range s.query("SELECT id FROM d.t") {
		there[row[0]] = true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commits = slices.DeleteFunc(l.commits, func(c commit) bool {
		lost := !there[strconv.Itoa(c.id)]
		if lost {
			missing = append(missing, c)
		}
		return lost
	})
	return missing
}
