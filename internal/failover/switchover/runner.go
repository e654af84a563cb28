package switchover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/ddlwatch"
	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/routing"
	"kingbus/internal/raftlog/journal"
)

// Config has what a Runner needs.
type Config struct {
	Fleet    *fleet.Fleet
	Rejoiner *rejoin.Rejoiner
	// Attempt is that of the Monitor.
	Attempt *detect.Attempt
	Log     *slog.Logger
	// Objection is Monitor.Objection. An automatic failover asks it until its fence. Optional.
	Objection func() error
	// AwaitsReturn is Monitor.AwaitsReturn. Optional.
	AwaitsReturn func() bool
	// Note is journal.Recorder.Note. Optional.
	Note func(context.Context, journal.Event)
	// Former is Monitor.Former. Without it, kingbus rejoins no server by itself.
	Former func() roster.Former
	// Ports are drained before the fence of a switchover. Optional.
	Ports routing.Ports
	// Overdue reports whether a client of a port is late with the clean-up after its COMMIT. Optional.
	Overdue func(context.Context) bool
	// DDL is ddlwatch.Watcher.CatchUp. Without it, a switchover ignores migrations.
	DDL func(context.Context) (ddlwatch.Migration, error)
}

// Runner carries out switches while this node leads.
type Runner struct {
	cfg      Config
	fleet    *fleet.Fleet
	rejoiner *rejoin.Rejoiner
	upkeep   *upkeep
	pool     mysqlctl.Pool    // see connector
	now      func() time.Time // the clock of this node, which may be wrong
	// followTime is how long a switch waits until the cluster follows the new source.
	followTime time.Duration
	// skipBacklog is the constant of that name, except in tests.
	skipBacklog uint64
	// failed has the time of the last switch to each server that this node could not complete.
	failed map[string]time.Time
	// remarks has the ID of the last failover that this node has checked, and what an operator must know about its
	// new server, or nil.
	remarks struct {
		id      uint64
		warning error
	}
}

// NewRunner returns a Runner.
func NewRunner(cfg Config) *Runner {
	if cfg.Note == nil {
		cfg.Note = func(context.Context, journal.Event) {}
	}
	r := &Runner{
		cfg:         cfg,
		fleet:       cfg.Fleet,
		rejoiner:    cfg.Rejoiner,
		now:         time.Now,
		followTime:  30 * time.Second,
		skipBacklog: skipBacklog,
		failed:      map[string]time.Time{},
	}
	r.upkeep = newUpkeep(cfg.Fleet, cfg.Rejoiner, cfg.Log, func() time.Time { return r.now() })
	return r
}

// retryAfter is the pause after an error that does not come from the servers.
const retryAfter = time.Second

// Run carries out switches whenever this node leads, until ctx ends.
func (r *Runner) Run(ctx context.Context) error {
	defer r.fleet.Close()
	var syncs sync.WaitGroup
	defer syncs.Wait()
	syncs.Go(func() { fleet.WhileLeading(ctx, r.fleet.Stream, r.restoreSyncs) })
	fleet.WhileLeading(ctx, r.fleet.Stream, func(ctx context.Context) {
		if err := r.lead(ctx); err != nil && ctx.Err() == nil {
			r.cfg.Log.Warn("cannot continue the switch of the source; retrying", "error", err)
			notify.Pause(ctx, retryAfter)
		}
	})
	return nil
}

// lead carries out switches until ctx ends.
func (r *Runner) lead(ctx context.Context) error {
	defer r.pool.Close()
	var stored roster.Switch // by this call, which does not outlast the leadership
	for {
		now := r.fleet.Now()
		sw, err := now.Switch()
		if err != nil {
			return err
		}
		pooled := []roster.Step{roster.StepDrain, roster.StepFence, roster.StepCatchUp, roster.StepPromote}
		if sw == nil || !slices.Contains(pooled, sw.Step) {
			r.pool.Close()
		}
		if sw == nil || sw.Ended() {
			if err := r.upkeep.idle(ctx, now.Revision); err != nil {
				return err
			}
			continue
		}
		began := time.Now()
		log := r.cfg.Log.With("to", sw.To, "step", sw.Step)
		sw.FirstAttempt, stored = sw.ID == stored.ID && sw.Step == stored.Step, roster.Switch{}
		err = r.step(ctx, sw)
		if ctx.Err() != nil {
			return ctx.Err() // the next leader repeats the step
		}
		if sw.Tentative() && sw.Current(r.fleet.Now()) != nil {
			continue // a failover has replaced it
		}
		took := time.Since(began)
		if err != nil {
			log.Warn("a step of the switch failed", "error", err)
			r.report(sw, nil, err)
		} else {
			log.Info("a step of the switch is done", "took", took.Round(time.Millisecond))
		}
		next := sw.Next(err, took)
		if next.Step == roster.StepDone || next.Step == roster.StepUndo && !sw.Failover {
			r.cfg.Attempt.End()
		}
		byClients := sw.Step == roster.StepDrain || errors.As(err, new(mysqlctl.LongWrite)) ||
			errors.As(err, new(migrationError))
		suspect := !sw.Failover && leadsToSuspect(r.fleet.Now(), sw) // a mark would outlast the comparison
		if next.Step == roster.StepFailed && !sw.OnlyLate && !byClients && !suspect {
			r.failed[sw.To] = time.Now()
		}
		if next.Step == sw.Step { // this step is repeated until it succeeds
			return err
		}
		if err := r.fleet.Store.Save(ctx, sw.Step, next); err != nil {
			return err
		}
		stored = next
	}
}

// step carries out the current step. It may add data to the switch that later steps need.
func (r *Runner) step(ctx context.Context, sw *roster.Switch) error {
	now := r.fleet.Now()
	if _, err := now.Servers(); err != nil {
		return err
	}
	if sw.Step == roster.StepCheck {
		err := r.checkAfterRestarts(ctx, sw, now)
		r.noteFormer(sw)
		sw.Started = r.now().UTC() // until here no client was kept from writing
		sw.Drains = !sw.Failover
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
	if sw.Step == roster.StepFence || sw.Step == roster.StepCatchUp {
		var cancel context.CancelFunc
		late := fmt.Errorf("the switch did not finish within %g s", sw.Seconds)
		ctx, cancel = context.WithTimeoutCause(ctx, r.left(sw), late)
		defer cancel()
	}
	switch sw.Step {
	case roster.StepDrain:
		began := time.Now()
		err := r.drainWithoutDDL(ctx, sw, from, now)
		r.noteFormer(sw)                               // it is stored together with StepFence
		sw.Started = sw.Started.Add(time.Since(began)) // the drain has its own limit
		return err
	case roster.StepFence:
		if err := stillWanted(to); err != nil {
			return err
		}
		return r.fence(ctx, sw, from)
	case roster.StepCatchUp:
		return r.catchUp(ctx, sw, from, to)
	case roster.StepPromote:
		return r.promote(ctx, sw, to)
	case roster.StepFollow:
		return r.follow(ctx, sw, to)
	case roster.StepAttach:
		return r.attachOld(ctx, sw, from, to)
	case roster.StepUndo:
		return r.undo(ctx, sw, from, to)
	}
	return fmt.Errorf("this version of kingbus does not support the step %q", sw.Step)
}

// connector returns how the steps up to the promotion connect. A switchover reuses its connections,
// because no server accepts writes meanwhile, and each login takes several round trips.
func (r *Runner) connector(sw *roster.Switch) mysqlctl.Connector {
	if sw.Failover {
		return r.fleet.Dial
	}
	return r.pool.Brief(r.fleet.Dial)
}

// left returns how much time the steps before the promotion still have.
func (r *Runner) left(sw *roster.Switch) time.Duration {
	now := r.now()
	return sw.Deadline(now).Sub(now)
}

// still returns an error if the switch has made progress without this node, or if another node
// leads. It asks a majority of the nodes. A leader that was replaced learns that
// before it gets the answer.
func (r *Runner) still(sw *roster.Switch) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := r.fleet.Stream.CatchUp(ctx); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return sw.Current(r.fleet.Now())
	}
}

// report tells the other nodes the backlog or the error of a failover, or why a promotion is repeated. Either may
// be nil.
func (r *Runner) report(sw *roster.Switch, backlog *uint64, failed error) {
	unanswered := sw.Step == roster.StepPromote && errors.Is(failed, roster.ErrAgain)
	if !sw.Failover && !unanswered {
		return
	}
	now := detect.AttemptReport{
		ID: sw.ID, Epoch: r.fleet.Stream.Status().Epoch, At: r.now().UTC(), Server: sw.To, Backlog: backlog,
		Unanswered: unanswered,
	}
	if failed != nil {
		now.Error = strings.ReplaceAll(failed.Error(), "\n", "; ")
	}
	r.cfg.Attempt.Note(now)
}
