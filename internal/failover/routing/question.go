package routing

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// catchUpTime is how long responses wait for this node to get the GTIDs of a question. After that, a full proof is
// faster: it can ask the leader, and it leaves out the commits of a MariaDB that still wait.
const catchUpTime = 20 * time.Millisecond

// questions keeps one question to the source in flight for all connections. Its answer may be older than a response
// that arrives meanwhile, so those responses share the next question.
type questions struct {
	mu   sync.Mutex
	next *question // nil if no response waits for a question that has not been sent
	// overdue are GTIDs that did not arrive within catchUpTime. While the node lacks them, no question is worth it.
	overdue atomic.Pointer[gtid.Set]
}

type question struct {
	done  chan struct{}
	valid bool
}

// Vouch implements primaryproxy.Prover. The first caller of each question asks it on its own goroutine.
func (p *prover) Vouch(ctx context.Context) bool {
	if overdue := p.questions.overdue.Load(); overdue != nil {
		if !p.cfg.Has(*overdue) {
			return false
		}
		p.questions.overdue.CompareAndSwap(overdue, nil)
	}
	p.questions.mu.Lock()
	q, first := p.questions.next, p.questions.next == nil
	if first {
		q = &question{done: make(chan struct{})}
		p.questions.next = q
	}
	p.questions.mu.Unlock()
	if first {
		needed, answered := p.ask(ctx)
		q.valid = answered && p.awaitGTIDs(needed) && p.current()
		close(q.done)
	}
	<-q.done
	return q.valid
}

// ask sends the next question. It returns the GTIDs that kingbus must have. It leaves the login to Prove.
func (p *prover) ask(ctx context.Context) (needed gtid.Set, answered bool) {
	defer p.takeSession()()
	p.questions.mu.Lock()
	p.questions.next = nil
	p.questions.mu.Unlock()
	if p.conn.Client == nil || p.loggedIn.Load() {
		return needed, false
	}
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	latest, err := instance.LatestCommits(ctx, p.conn)
	if err != nil {
		p.hangUp()
		return needed, false
	}
	if !p.excused.IsEmpty() {
		latest = latest.Subtract(p.excused)
	}
	return latest, true
}

// awaitGTIDs reports whether this node has some GTIDs within catchUpTime.
func (p *prover) awaitGTIDs(needed gtid.Set) bool {
	has := func() bool { return p.cfg.Has(needed) }
	if has() || p.await(catchUpTime, has) {
		return true
	}
	p.questions.overdue.Store(&needed)
	return false
}
