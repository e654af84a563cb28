package switchover

import (
	"context"
	"errors"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
)

const (
	// rejoinEvery is the time between two looks at the settings, and half the first pause after an error.
	rejoinEvery = 100 * time.Millisecond
	// maxAttempts is how often in a row a step may fail while its server answers. That takes about a minute.
	maxAttempts = 9
	// leftEvery is the time between two looks at a server that was left to an operator, if no setting changes.
	leftEvery = 10 * time.Second
)

// takeBack runs on the leader until ctx ends. It rewinds and rejoins servers, each in its own goroutine. So no switch
// and no other server waits for that.
func (r *Runner) takeBack(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	var mu sync.Mutex
	busy, m := map[string]bool{}, r.manager()
	// release also keeps the server if a change of the settings has just brought new work.
	release := func(name string) bool {
		mu.Lock()
		defer mu.Unlock()
		if _, awaited := m.awaited(name); awaited && ctx.Err() == nil {
			return false
		}
		delete(busy, name)
		return true
	}
	var err error
	for now := r.store.Now(); err == nil; now, err = r.store.Await(ctx, now.Revision) {
		servers := now.Managed()
		mu.Lock()
		for _, s := range servers {
			if _, awaited := m.awaited(s.Name); awaited && !busy[s.Name] {
				busy[s.Name] = true
				group.Go(func() {
					for failures := 0; !release(s.Name); {
						failures = r.takeBackOnce(ctx, s.Name, failures)
					}
				})
			}
		}
		mu.Unlock()
	}
}

// awaited returns a server, and whether the leader has to rewind or rejoin it.
func (m *Manager) awaited(name string) (mysqlctl.Server, bool) {
	s, err := m.Server(name)
	if w, unfinished := m.Now().Unfinished(s); err != nil || unfinished {
		return s, err == nil && w.Error == ""
	}
	f, noted := m.Now().Former(name)
	return s, noted && (f.Rewound || m.rejoins())
}

// takeBackOnce does the next piece of work for a server, and pauses. It returns the new number of failures.
func (r *Runner) takeBackOnce(ctx context.Context, name string, failures int) int {
	m, now := r.manager(), r.store.Now()
	s, awaited := m.awaited(name)
	w, rewinds := now.Unfinished(s)
	sw, err := now.Switch()
	last := failures+1 >= maxAttempts
	switch {
	case !awaited || err != nil || now.Of(name).Unfenced, !rewinds && sw != nil && !sw.Ended():
		r.pause(ctx, now, leftEvery) // a later fence would end the sessions of a rewind
		return 0
	case rewinds:
		err = m.rewindStep(ctx, s, w, last)
	default:
		err = r.rejoin(ctx, s, now, last)
	}
	if err == nil {
		r.pause(ctx, now, leftEvery)
		return 0
	}
	if errors.Is(err, errChanged) || errors.Is(err, ErrBusy) {
		notify.Pause(ctx, rejoinEvery)
		return failures
	}
	if _, down := r.dial.Probe(ctx, s); down != nil {
		r.cfg.Log.Debug("a server to rejoin does not answer", "server", name, "error", err)
		notify.Pause(ctx, time.Second)
		return 0
	}
	r.cfg.Log.Warn("cannot rejoin a server yet; retrying", "server", name, "error", err)
	failures = min(failures+1, maxAttempts)
	notify.Pause(ctx, rejoinEvery<<failures)
	return failures
}

// pause waits for newer settings, or for a time.
func (r *Runner) pause(ctx context.Context, seen *Roster, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if _, err := r.store.Await(ctx, seen.Revision); err != nil {
		<-ctx.Done() // the stream may be closing
	}
}
