package operations

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// commit is a row that a server has confirmed to an application.
type commit struct {
	id               int
	by               *server
	via              *rig.Node // nil for a direct client
	began, confirmed time.Time
}

func (c commit) String() string {
	by := c.by.Name
	if c.via != nil {
		by += " through " + c.via.Name
	}
	return fmt.Sprintf("row %d (%s, %s to %s)", c.id, by, clock(c.began), clock(c.confirmed))
}

// route is how an application reaches the source.
type route string

const (
	direct    route = "direct clients"
	forwarded route = "clients of primary-listen"
)

func (c commit) route() route {
	if c.via == nil {
		return direct
	}
	return forwarded
}

func clock(t time.Time) string { return t.UTC().Format(rig.Clock) }

// ledger runs applications, and has their confirmed commits. Each server has applications of its own, also
// while it is a replica. Each node has one at its primary-listen.
type ledger struct {
	t       *testing.T
	servers []*server
	done    *tally

	mu      sync.Mutex
	commits []commit // in the order of their confirmations
	lastID  int
	running int           // statements
	pace    time.Duration // the mean pause of an application; 0: none may write
	timeout time.Duration // after which an application cancels its statement; 0: never
}

const (
	writersPerServer = 2
	// Commits cost CPU time. They are frequent only while the faults begin.
	slowPace = 200 * time.Millisecond
	fastPace = 20 * time.Millisecond
)

func startLedger(x *installation, base uint64) *ledger {
	l := &ledger{t: x.t, servers: x.servers, done: &x.done, pace: slowPace}
	var all []writer
	for _, s := range slices.Repeat(x.servers, writersPerServer) {
		all = append(all, writer{address: s.Addr()})
	}
	for _, n := range x.cluster.Fit() {
		all = append(all, writer{address: n.PrimaryListen, via: n})
	}
	var writers sync.WaitGroup
	for i, w := range all {
		w.ledger, w.random = l, rand.New(rand.NewPCG(base, 1<<32+uint64(i)))
		writers.Go(func() { w.run(x.t.Context()) })
	}
	x.t.Cleanup(writers.Wait)
	return l
}

// begin returns the id of a new row, and the timeout of its statement. The id is 0 if nobody may write.
func (l *ledger) begin() (id int, timeout time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pace == 0 {
		return 0, 0
	}
	l.lastID++
	l.running++
	return l.lastID, l.timeout
}

// end records the response to a statement of begin.
func (l *ledger) end(c commit, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running--
	if err == nil {
		c.confirmed = time.Now()
		l.commits = append(l.commits, c)
	}
}

func (l *ledger) setTimeout(timeout time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timeout = timeout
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

// accepts reports whether a server has confirmed a commit that began after a time. If nodes are given, the
// commit must have come through one of them.
func (l *ledger) accepts(s *server, after time.Time, via ...*rig.Node) bool {
	return slices.ContainsFunc(l.since(after), func(c commit) bool {
		return c.by == s && c.began.After(after) && (via == nil || slices.Contains(via, c.via))
	})
}

// outage returns the longest time without a confirmed commit since a time.
func (l *ledger) outage(since time.Time) time.Duration {
	times := []time.Time{since}
	for _, c := range l.since(since) {
		times = append(times, c.confirmed)
	}
	return longestGap(times, time.Now())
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
