package operations

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"kingbus/test/kit/ledger"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// commit is a row that a server has confirmed to an application.
type commit = ledger.Commit[origin]

// origin is where a confirmation came from.
type origin struct {
	server *server
	via    *rig.Node // nil for a direct client
}

func (o origin) String() string {
	if o.via == nil {
		return o.server.Name
	}
	return o.server.Name + " through " + o.via.Name
}

// route is how an application reaches the source.
type route string

const (
	direct    route = "direct clients"
	forwarded route = "clients of primary-listen"
)

func (o origin) route() route {
	if o.via == nil {
		return direct
	}
	return forwarded
}

func clock(t time.Time) string { return t.UTC().Format(rig.Clock) }

// applications write rows, and record the confirmed commits. Each server has applications of its own, also
// while it is a replica. Each node has one at its primary-listen.
type applications struct {
	ledger.Record[origin]

	t       *testing.T
	servers []*server
	done    *tally

	mu      sync.Mutex
	lastID  int64
	running int           // statements
	pace    time.Duration // the mean pause of an application; 0: none may write
	timeout time.Duration // after which an application cancels its statement; 0: never
	errors  []error       // that have ended connections through primary-listen, since takeErrors
}

const (
	writersPerServer = 2
	// Commits cost CPU time. They are frequent only while the faults begin.
	slowPace = 200 * time.Millisecond
	fastPace = 20 * time.Millisecond
)

func startLedger(x *installation, base uint64) *applications {
	l := &applications{t: x.t, servers: x.servers, done: &x.done, pace: slowPace}
	var all []writer
	for _, s := range slices.Repeat(x.servers, writersPerServer) {
		all = append(all, writer{address: s.Addr()})
	}
	for _, n := range x.cluster.Fit() {
		all = append(all, writer{address: n.PrimaryListen, via: n})
	}
	var writers sync.WaitGroup
	for i, w := range all {
		w.applications, w.random = l, rand.New(rand.NewPCG(base, 1<<32+uint64(i)))
		writers.Go(func() { w.run(x.t.Context()) })
	}
	x.t.Cleanup(writers.Wait)
	return l
}

// begin returns the id of a new row, and the timeout of its statement. The id is 0 if nobody may write.
func (l *applications) begin() (id int64, timeout time.Duration) {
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
func (l *applications) end(c commit, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running--
	if err == nil {
		l.Confirm(c)
	}
}

// failed records why a connection through a node has ended, or was refused.
func (l *applications) failed(via *rig.Node, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if via != nil && err != nil {
		l.errors = append(l.errors, fmt.Errorf("%s, through %s: %w", clock(time.Now()), via.Name, err))
	}
}

// takeErrors returns the errors of failed, and forgets them.
func (l *applications) takeErrors() (all []error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all, l.errors = l.errors, nil
	return all
}

func (l *applications) setTimeout(timeout time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timeout = timeout
}

func (l *applications) setPace(pace time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pace = pace
}

// hold keeps the applications from writing until setPace, and waits for their statements.
func (l *applications) hold() {
	l.t.Helper()
	l.setPace(0)
	wait.For(l.t, "the statements of the applications", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		return wait.That(l.running == 0, "%d still wait for a response", l.running)
	})
}

// accepts reports whether a server has confirmed a commit that began after a time. If nodes are given, the
// commit must have come through one of them.
func (l *applications) accepts(s *server, after time.Time, via ...*rig.Node) bool {
	return slices.ContainsFunc(l.Since(after), func(c commit) bool {
		return c.By.server == s && c.Sent.After(after) && (via == nil || slices.Contains(via, c.By.via))
	})
}

// takeMissing returns the commits that a server lacks, and removes them from the ledger. Call hold first.
func (l *applications) takeMissing(s *server) []commit {
	l.t.Helper()
	result := ledger.Compare(l.All(), s.query("SELECT id FROM d.t"), ledger.Want{Others: true})
	if result.Wrong != nil {
		l.t.Errorf("%s: %v", s.Name, result.Wrong)
	}
	l.Forget(result.Lost)
	return result.Lost
}
