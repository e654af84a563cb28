package rejoin

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/base/stall"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/journal"
)

const (
	// rejoinEvery is the time between two looks at the settings, and half the first pause after an error.
	rejoinEvery = 100 * time.Millisecond
	// maxAttempts is how often in a row a step may fail while its server answers. That takes about a minute.
	maxAttempts = 9
	// leftEvery is the time between two looks at a server that was left to an operator, if no setting changes.
	leftEvery = 10 * time.Second
)

// Automatic is the part of the leader: it carries out rewinds, and takes former sources back.
type Automatic struct {
	rejoiner *Rejoiner
	fleet    *fleet.Fleet
	log      *slog.Logger
	note     func(context.Context, journal.Event)
	// searches has the last *removals of each server, by its UUID.
	searches sync.Map
}

// NewAutomatic returns an Automatic. note is journal.Recorder.Note.
func NewAutomatic(j *Rejoiner, log *slog.Logger, note func(context.Context, journal.Event)) *Automatic {
	return &Automatic{rejoiner: j, fleet: j.fleet, log: log, note: note}
}

// Run works whenever this node leads, until ctx ends.
func (a *Automatic) Run(ctx context.Context) error {
	fleet.WhileLeading(ctx, a.fleet.Stream, a.takeBack)
	return nil
}

// takeBack runs on the leader until ctx ends. It rewinds and rejoins servers, each in its own goroutine. So no switch
// and no other server waits for that.
func (a *Automatic) takeBack(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	var mu sync.Mutex
	busy := map[string]bool{}
	// release also keeps the server if a change of the settings has just brought new work.
	release := func(name string) bool {
		mu.Lock()
		defer mu.Unlock()
		if _, awaited := a.rejoiner.Awaited(name); awaited && ctx.Err() == nil {
			return false
		}
		delete(busy, name)
		return true
	}
	var err error
	for now := a.fleet.Now(); err == nil; now, err = a.fleet.Store.Await(ctx, now.Revision) {
		servers := now.Managed()
		mu.Lock()
		for _, s := range servers {
			if _, awaited := a.rejoiner.Awaited(s.Name); awaited && !busy[s.Name] {
				busy[s.Name] = true
				group.Go(func() {
					for failures := 0; !release(s.Name); {
						failures = a.takeBackOnce(ctx, s.Name, failures)
					}
				})
			}
		}
		mu.Unlock()
	}
	<-ctx.Done() // the stream may be closing
}

// Awaited returns a server, and whether the leader has to rewind or rejoin it.
func (j *Rejoiner) Awaited(name string) (mysqlctl.Server, bool) {
	s, err := j.fleet.Store.Server(name)
	if w, unfinished := j.fleet.Now().Unfinished(s); err != nil || unfinished {
		return s, err == nil && w.Error == ""
	}
	f, noted := j.fleet.Now().Former(name)
	return s, noted && (f.Rewound || j.fleet.Rejoins())
}

// takeBackOnce does the next piece of work for a server, and pauses. It returns the new number of failures.
func (a *Automatic) takeBackOnce(ctx context.Context, name string, failures int) int {
	now := a.fleet.Now()
	s, awaited := a.rejoiner.Awaited(name)
	w, rewinds := now.Unfinished(s)
	sw, err := now.Switch()
	last := failures+1 >= maxAttempts
	switch {
	case !awaited || err != nil || now.Of(name).Unfenced, !rewinds && sw != nil && !sw.Ended():
		a.pause(ctx, now, leftEvery) // a later fence would end the sessions of a rewind
		return 0
	case rewinds && w.Step == roster.RewindCopy:
		err = a.copyStep(ctx, s, w, last)
	case rewinds:
		watch := stall.Watch{Tell: func(step string, idle time.Duration) {
			a.log.Warn("a step of a rewind has not ended yet", "server", name, "step", step, "after", idle,
				"next_step", "see SHOW PROCESSLIST there. If the server hangs, restart it")
		}}
		err = watch.During(string(w.Step), func() error { return a.rejoiner.rewindStep(ctx, s, w, last) })
	default:
		err = a.rejoin(ctx, s, now, last)
	}
	if errors.Is(err, errCopying) {
		notify.Pause(ctx, time.Second)
		return 0
	}
	if err == nil {
		a.pause(ctx, now, leftEvery)
		return 0
	}
	if errors.Is(err, roster.ErrChanged) || errors.Is(err, roster.ErrBusy) {
		notify.Pause(ctx, rejoinEvery)
		return failures
	}
	if _, down := a.fleet.Dial.Probe(ctx, s); down != nil {
		a.log.Debug("a server to rejoin does not answer", "server", name, "error", err)
		notify.Pause(ctx, time.Second)
		return 0
	}
	a.log.Warn("cannot rejoin a server yet; retrying", "server", name, "error", err)
	failures = min(failures+1, maxAttempts)
	notify.Pause(ctx, rejoinEvery<<failures)
	return failures
}

// pause waits for newer settings, or for a time.
func (a *Automatic) pause(ctx context.Context, seen *roster.Roster, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if _, err := a.fleet.Store.Await(ctx, seen.Revision); err != nil {
		<-ctx.Done() // the stream may be closing
	}
}
