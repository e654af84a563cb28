package switchover

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
)

// Stream is the part of *stream.Stream that a Runner and a Manager need.
type Stream interface {
	meta.Keeper
	CatchUp(ctx context.Context) error
	Lead(ctx context.Context) (context.Context, error)
	Status() stream.Status
	Changed() <-chan struct{}
	SettingsChanged() <-chan struct{}
	FindGTID(ctx context.Context, g gtid.GTID) (stream.Place, error)
}

// Config has what a Runner needs.
type Config struct {
	Stream Stream
	Host   Host
	Log    *slog.Logger
	// Dialer is that of the node. Optional.
	Dialer *dialer.Dialer
	// Poller is that of the node. Optional.
	Poller *Poller
	// Objection is Monitor.Objection. An automatic failover asks it until its fence. Optional.
	Objection func() error
	// Note is journal.Recorder.Note. Optional.
	Note func(context.Context, journal.Event)
	// Former is Monitor.Former. Without Former and Rewinder, the Runner neither rejoins nor rewinds servers.
	Former   func() storedFormer
	Rewinder Rewinder
}

// Runner carries out switches while this node leads.
type Runner struct {
	cfg   Config
	store *Store
	dial  mysqlctl.Dialer
	pool  mysqlctl.Pool    // see connector
	now   func() time.Time // the clock of this node, which may be wrong
	// followTime is how long a switch waits until the cluster follows the new source.
	followTime time.Duration
	// hurryBacklog is the constant of that name, except in tests.
	hurryBacklog uint64
	// idleEvery is the time between two checks while no switch is in progress.
	idleEvery time.Duration
	kept      kept
	keptAt    time.Time
	keepError string // of the last attempt of keep
	// prepared and preparedAt are for prepare what kept and keptAt are for keep.
	prepared   kept
	preparedAt time.Time
	// eventsAt is when observeEvents has last asked the source.
	eventsAt time.Time
	seen     string // the server that another tool had promoted at seenAt
	seenAt   time.Time
	// failed has the time of the last switch to each server that this node could not complete.
	failed map[string]time.Time
	// stuck has the time at which guard last got mysqlctl.ErrStuck from each server.
	stuck map[string]time.Time
	// steered has the replicas by name, as steerReplicas left them at steeredAt.
	steered   map[string]*steered
	steeredAt time.Time
	// receiversAt is when tendReceivers has last checked the replicas.
	receiversAt time.Time
}

// NewRunner returns a Runner.
func NewRunner(cfg Config) *Runner {
	cfg.Poller = cmp.Or(cfg.Poller, &Poller{})
	if cfg.Note == nil {
		cfg.Note = func(context.Context, journal.Event) {}
	}
	return &Runner{
		cfg:          cfg,
		store:        NewStore(cfg.Stream),
		dial:         mysqlctl.Network(nil).Through(cfg.Dialer),
		now:          time.Now,
		followTime:   30 * time.Second,
		hurryBacklog: hurryBacklog,
		idleEvery:    time.Second,
		stuck:        map[string]time.Time{},
		failed:       map[string]time.Time{},
	}
}

// retryAfter is the pause after an error that does not come from the servers.
const retryAfter = time.Second

// Run carries out switches whenever this node leads, until ctx ends.
func (r *Runner) Run(ctx context.Context) error {
	defer r.cfg.Poller.Close()
	for ctx.Err() == nil {
		lead, err := r.cfg.Stream.Lead(ctx)
		if err != nil {
			return nil //nolint:nilerr // closing, or failed
		}
		work, cancel := context.WithCancel(lead) // it ends at once with the leadership; see still
		stop := context.AfterFunc(ctx, cancel)
		var upkeep sync.WaitGroup
		upkeep.Go(func() { r.restoreSyncs(work) })
		if r.cfg.Rewinder != nil {
			upkeep.Go(func() { r.takeBack(work) })
		}
		if err := r.lead(work); err != nil && work.Err() == nil {
			r.cfg.Log.Warn("cannot continue the switch of the source; retrying", "error", err)
			select {
			case <-work.Done():
			case <-time.After(retryAfter):
			}
		}
		stop()
		cancel()
		upkeep.Wait()
	}
	return nil
}

// lead carries out switches until ctx ends.
func (r *Runner) lead(ctx context.Context) error {
	defer r.pool.Close()
	for {
		now := r.store.Now()
		sw, err := now.Switch()
		if err != nil {
			return err
		}
		if sw == nil || !slices.Contains([]Step{StepFence, StepCatchUp, StepPromote}, sw.Step) {
			r.pool.Close()
		}
		if sw == nil || sw.Ended() {
			if err := r.idle(ctx, now.Revision); err != nil {
				return err
			}
			continue
		}
		began := time.Now()
		log := r.cfg.Log.With("to", sw.To, "step", sw.Step)
		err = r.step(ctx, sw)
		if ctx.Err() != nil {
			return ctx.Err() // the next leader repeats the step
		}
		if sw.Step == StepCheck && sw.current(r.store.Now()) != nil {
			continue // an operator's failover has replaced it
		}
		took := time.Since(began)
		if err != nil {
			log.Warn("a step of the switch failed", "error", err)
			r.noteError(sw, err)
		} else {
			log.Info("a step of the switch is done", "took", took.Round(time.Millisecond))
		}
		next := sw.next(err, took)
		if next.Step == StepDone {
			r.cfg.Poller.attempt.Store(nil)
		}
		if next.Step == StepFailed && !sw.onlyLate {
			r.failed[sw.To] = time.Now()
		}
		if next.Step == sw.Step { // this step is repeated until it succeeds
			return err
		}
		if err := r.store.save(ctx, sw.Step, next); err != nil {
			return err
		}
	}
}

// step carries out the current step. It may add data to the switch that later steps need.
func (r *Runner) step(ctx context.Context, sw *Switch) error {
	now := r.store.Now()
	if _, err := now.Servers(); err != nil {
		return err
	}
	if sw.Step == StepCheck {
		err := r.checkAfterRestarts(ctx, sw, now)
		r.noteFormer(sw)
		sw.Started = r.now().UTC() // until here no client was kept from writing
		return err
	}
	to, err := now.Server(sw.To)
	if err != nil {
		return err
	}
	from, err := now.Server(sw.From)
	if err != nil {
		return err
	}
	if sw.Step == StepFence || sw.Step == StepCatchUp {
		var cancel context.CancelFunc
		late := fmt.Errorf("the switch did not finish within %g s", sw.Seconds)
		ctx, cancel = context.WithTimeoutCause(ctx, r.left(sw), late)
		defer cancel()
	}
	switch sw.Step {
	case StepFence:
		if err := stillWanted(to); err != nil {
			return err
		}
		return r.fence(ctx, sw, from)
	case StepCatchUp:
		return r.catchUp(ctx, sw, from, to)
	case StepPromote:
		return r.promote(ctx, sw, to)
	case StepFollow:
		return r.follow(ctx, sw, to)
	case StepAttach:
		return r.attachOld(ctx, sw, from, to)
	case StepUndo:
		return r.undo(ctx, sw, from, to)
	}
	return fmt.Errorf("this version of kingbus does not support the step %q", sw.Step)
}

// connector returns how the steps up to the promotion connect. A switchover reuses its connections,
// because no server accepts writes meanwhile, and each login takes several round trips.
func (r *Runner) connector(sw *Switch) mysqlctl.Connector {
	if sw.Failover {
		return r.dial
	}
	return r.pool.Brief(r.dial)
}

// poll returns how the regular work between two switches connects.
func (r *Runner) poll() mysqlctl.Connector { return r.manager().polling() }

// left returns how much time the steps before the promotion still have.
func (r *Runner) left(sw *Switch) time.Duration {
	now := r.now()
	return sw.deadline(now).Sub(now)
}

// source returns the managed server that the cluster follows, or followed last.
func (r *Runner) source() (s mysqlctl.Server, known bool) { return r.manager().source() }

// sourceUUID returns the server_uuid of the source. The stream still names the previous source
// until kingbus follows the new one.
func (r *Runner) sourceUUID() string {
	if s, known := r.source(); known {
		return s.UUID
	}
	return mysqlctl.UUIDOf(r.cfg.Stream.Status().Source)
}

// still returns an error if the switch has made progress without this node, or if another node
// leads. Like unchanged, it asks a majority of the nodes. A leader that was replaced learns that
// before it gets the answer.
func (r *Runner) still(sw *Switch) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := r.cfg.Stream.CatchUp(ctx); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return sw.current(r.store.Now())
	}
}

// current returns an error if the settings have another switch, or if the switch is in another step.
func (s *Switch) current(now *Roster) error {
	last, err := now.Switch()
	if err == nil && (last == nil || last.ID != s.ID || last.Step != s.Step) {
		err = errChanged
	}
	return err
}
