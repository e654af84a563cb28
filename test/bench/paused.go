package bench

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// withoutAppliers reports whether the peer commits while its replicas apply nothing. The group with AFTER waits for
// its appliers, and so does the flow control of Galera.
func (p peer) withoutAppliers() bool { return p.session == "" && !p.trio.mariaDB() }

// pausedTurn measures one run of a load while the replicas only receive, so that their appliers leave the shared
// cores to the source.
func (p peer) pausedTurn(ctx context.Context, prefix string, l load) error {
	t, name := p.trio, prefix+l.name+", paused appliers, "+p.name
	err := p.during(ctx, func() error {
		w, err := p.connect(ctx, l.writers)
		if err != nil {
			return err
		}
		defer w.close()
		resume, err := t.pauseAppliers(ctx)
		if err != nil {
			return err
		}
		t.b.takeSyncs()
		err = t.measureCPU(name, func() (int, error) {
			began := time.Now()
			took, err := w.commit(ctx, t.b.commitSpan(), l.rowSize)
			t.b.figures.add(name, perSecond, float64(len(took))/time.Since(began).Seconds())
			return len(took), err
		})
		// kingbus ends source-syncs=innodb if the replicas lag too much. The figure would then be that of all syncs.
		if syncs := t.b.takeSyncs()[0][binlogFile]; err == nil && (syncs > 0) != p.syncsBinlog(0) {
			err = fmt.Errorf("the source has synced its binlog %d times, which does not fit the settings", syncs)
		}
		return errors.Join(err, resume())
	})
	if err != nil {
		return err
	}
	return t.catchUp(ctx)
}

// pauseAppliers lets a DDL statement wait for a lock at the replicas, which works in the same way in a group. All
// later transactions depend on that statement, so the appliers sleep. If the workers themselves waited for a lock,
// their coordinator would spin. resume ends the pause, and returns an error if a replica has applied anything.
func (t *trio) pauseAppliers(ctx context.Context) (resume func() error, _ error) {
	var ends []func() error
	resume = func() (err error) {
		for _, end := range ends {
			err = errors.Join(err, end())
		}
		return err
	}
	for _, replica := range t.servers[1:] {
		c, err := replica.Session(ctx)
		if err != nil {
			return nil, errors.Join(err, resume())
		}
		lockErr := c.Exec(ctx, "LOCK TABLES app.ledger READ")
		before, err := replica.GTIDExecuted(ctx)
		ends = append(ends, func() error {
			after, err := replica.GTIDExecuted(ctx)
			if err == nil && after != before {
				err = fmt.Errorf(
					"the appliers of %s were not paused: it went from %s to %s",
					replica.Name,
					before,
					after,
				)
			}
			return errors.Join(err, c.Close())
		})
		if err = errors.Join(lockErr, err); err != nil {
			return nil, errors.Join(err, resume())
		}
	}
	if err := t.servers[0].Exec(ctx, "ALTER TABLE app.ledger COMMENT 'pause'"); err != nil {
		return nil, errors.Join(err, resume())
	}
	return resume, nil
}
