package switchover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/mysqlctl"
)

// choose returns the server with the most transactions among those that can become the source. It
// prefers servers to which no switch has failed within failoverEvery, and then the one for which this was
// longest ago.
func (r *Runner) choose(
	ctx context.Context, old mysqlctl.State, from mysqlctl.Server, servers []mysqlctl.Server,
) (name string, err error) {
	var least uint64
	var failed time.Time
	var obstacles []error
	for _, s := range servers {
		if s.Name == from.Name {
			continue
		}
		err := r.dial.On(ctx, s, func(c mysqlctl.Conn) error {
			if err := r.obstacle(ctx, c, old, from, true); err != nil {
				return err
			}
			st, err := c.State(ctx)
			if err != nil {
				return err
			}
			lacks, last := st.Lacks(r.cfg.Stream.Status().Executed).Count(), r.failed[s.Name]
			if time.Since(last) >= failoverEvery {
				last = time.Time{}
			}
			if name == "" || last.Before(failed) || last.Equal(failed) && lacks < least {
				name, least, failed = s.Name, lacks, last
			}
			return nil
		})
		obstacles = append(obstacles, err)
	}
	if name == "" {
		return "", fmt.Errorf("no managed server can replace the source: %w", errors.Join(obstacles...))
	}
	return name, nil
}

// admit returns why the new server of a switch cannot replace the source, unless the operator has
// overruled that. old is the state of the source.
func (r *Runner) admit(
	ctx context.Context,
	c mysqlctl.Conn,
	sw *Switch,
	old mysqlctl.State,
	from mysqlctl.Server,
) error {
	if err := r.obstacle(ctx, c, old, from, sw.Failover); err != nil && !sw.allows(err) {
		return err
	}
	if sw.Failover {
		return nil
	}
	warning, err := c.LoginWarning(ctx, old)
	if warning != "" {
		r.cfg.Log.Warn("cannot check the accounts of the new source", "server", sw.To, "reason", warning)
	}
	return err
}

// obstacle returns the reason why a server cannot replace the source, or nil. old is the state of the source.
func (r *Runner) obstacle(
	ctx context.Context, c mysqlctl.Conn, old mysqlctl.State, from mysqlctl.Server, lost bool,
) error {
	return c.Obstacle(ctx, r.executed, func() (mysqlctl.State, error) {
		if lost {
			return old, nil
		}
		return r.dial.Probe(ctx, from)
	})
}
