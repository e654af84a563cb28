package switchover

import (
	"context"
	"errors"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/settings/variable"
)

// idle does the remaining work between two switches. It returns when the settings have changed.
func (r *Runner) idle(ctx context.Context, revision uint64) error {
	for {
		err := r.tend(ctx, revision)
		if err != nil {
			return err
		}
		wait, cancel := context.WithTimeout(ctx, notify.Next(r.idleEvery))
		_, err = r.fleet.Store.Await(wait, revision)
		late := wait.Err() != nil && ctx.Err() == nil
		cancel()
		if !late {
			return err
		}
	}
}

// tend looks after the servers. It gives up when a switch begins, which must not wait for a server that
// does not answer.
func (r *Runner) tend(ctx context.Context, revision uint64) error {
	work, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel()
	watch.Go(func() {
		for after := revision; ; {
			now, err := r.fleet.Store.Await(work, after)
			if err != nil {
				return
			}
			if now.Switching() {
				cancel()
				return
			}
			after = now.Revision
		}
	})
	err := r.guard(work, revision)
	if err == nil {
		if r.fleet.Host.Variables().Failover == variable.FailoverFollow {
			r.followPromoted(work)
		} else {
			others := r.prepare(work, revision) // first, because keep changes the source
			r.keep(work, revision)
			r.tendReceivers(work)
			others()
		}
		r.observeEvents(work, revision)
	}
	if work.Err() != nil {
		return ctx.Err()
	}
	return err
}

// guard fences the servers that a switch could not fence, as soon as they answer again. Such a
// server may have run all the time without a connection to kingbus. guard fences each of them only
// once.
func (r *Runner) guard(ctx context.Context, revision uint64) error {
	now := r.fleet.Now()
	if _, err := now.Servers(); err != nil {
		return err
	}
	for _, name := range now.Unfenced() {
		s, err := now.Server(name)
		if err == nil && r.fleet.Host.Source() != s.Address() { // otherwise, an operator has decided
			err = r.fleet.change(ctx, r.fleet.Dial, s, func(c mysqlctl.Conn) error {
				return r.shut(ctx, c, name, revision)
			})
			if err != nil && !errors.Is(err, errSource) {
				continue // the server does not answer yet
			}
			if err == nil {
				r.cfg.Log.Info("fenced a server that a switch could not reach", "server", name)
			}
		}
		delete(r.stuck, name)
		return r.fleet.Store.fenced(ctx, name, revision) // this change of the settings wakes idle
	}
	return nil
}

// shut is one attempt of guard. It warns once about a server that needs an operator.
func (r *Runner) shut(ctx context.Context, c mysqlctl.Conn, name string, revision uint64) error {
	c.WasStuck = !due(r.stuck[name], time.Minute)
	_, err := c.Shut(ctx, notSource(r.unchanged(revision), r.fleet.sourceUUID))
	if errors.Is(err, mysqlctl.ErrStuck) {
		r.stuck[name] = time.Now()
		if !c.WasStuck {
			r.cfg.Log.Warn("cannot fence a former source", "server", name, "error", mysqlctl.ErrStuck,
				"next_step", mysqlctl.StuckAdvice)
		}
	}
	return err
}

// promotedEvery is the time between two looks for a server that another tool has promoted.
const promotedEvery = time.Second

// followPromoted follows the server that another tool has promoted, once it was seen twice in a row.
func (r *Runner) followPromoted(ctx context.Context) {
	if !due(r.seenAt, promotedEvery) {
		return
	}
	r.seenAt = time.Now()
	last := r.seen
	var err error
	if r.seen, err = r.fleet.Promoted(ctx); err != nil || r.seen == "" || r.seen != last {
		return
	}
	want := Switch{To: last, Promoted: true, Automatic: true, Seconds: failoverTime.Seconds()}
	if _, err := NewCommands(r.fleet).Start(ctx, want, r.now()); err != nil && ctx.Err() == nil {
		r.cfg.Log.Warn("cannot follow the promoted server yet", "server", last, "error", err)
	}
	r.seen = ""
}

// kept identifies the connection to the source and the settings for which keep has done its work.
type kept struct {
	linked   time.Time
	revision uint64
}

// keepEvery is the interval at which keep checks the source if nothing has changed.
const keepEvery = 10 * time.Second

// unchanged returns an error if the settings have changed since the leader decided. A node may
// notice late that it has lost the leadership. So unchanged asks a majority of the nodes.
func (r *Runner) unchanged(revision uint64) func(context.Context) error {
	return func(ctx context.Context) error {
		err := r.fleet.Stream.CatchUp(ctx)
		if err == nil && r.fleet.Now().Revision != revision {
			err = errChanged
		}
		return err
	}
}

// keep makes the source writable after a restart of the source, when kingbus follows it again. See
// mysqlctl.Conn.Reopen.
func (r *Runner) keep(ctx context.Context, revision uint64) {
	now := kept{r.fleet.Host.Link().Since, revision}
	if now.linked.IsZero() || now == r.kept && !due(r.keptAt, keepEvery) {
		return
	}
	source, known := r.fleet.LastSource()
	if !known {
		r.kept, r.keptAt = now, time.Now()
		return
	}
	opened := false
	err := r.fleet.polling().On(ctx, source, func(c mysqlctl.Conn) error {
		unguarded, err := r.unguarded(ctx, c, source)
		if err != nil || unguarded {
			return err
		}
		opened, err = c.Reopen(ctx, r.keptSource(revision), r.unchanged(revision))
		return err
	})
	if opened {
		r.cfg.Log.Info("the source was read-only after a start or a switch; it accepts writes now", "server",
			source.Name)
	}
	switch {
	case err == nil:
		r.kept, r.keptAt, r.keepError = now, time.Now(), ""
	case ctx.Err() == nil && err.Error() != r.keepError:
		r.keepError = err.Error()
		r.cfg.Log.Warn("cannot check whether the source accepts writes; retrying", "server", source.Name, "error", err)
	}
}
