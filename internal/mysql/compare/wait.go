package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/mysql/instance"
)

// checkEvery is the time between two checks of the roles. They also keep the sessions alive in a long pause.
const checkEvery = 2 * time.Second

// checkRoles returns an error if the source may no longer be the source of the replica. It also looks for renames.
func (r *run) checkRoles(ctx context.Context) error {
	for _, s := range r.servers {
		now, err := instance.Show(ctx, s.plain,
			"SHOW GLOBAL VARIABLES WHERE Variable_name IN ('read_only', 'binlog_format')")
		if err != nil {
			return fmt.Errorf("the %s: %w", s.role(), err)
		}
		if instance.IsOn(now["read_only"]) != s.state.ReadOnly {
			return fmt.Errorf("the roles have changed: the %s now has read_only=%s", s.role(), now["read_only"])
		}
		if format, has := now["binlog_format"]; has && s.side == source && format != "ROW" {
			r.format = format
		}
	}
	err := r.noteRenames(ctx)
	if err == nil && r.Check != nil {
		err = r.Check(ctx)
	}
	r.checked = time.Now()
	return err
}

// pause sleeps, and checks the roles whenever that is due.
func (r *run) pause(ctx context.Context, d time.Duration) error {
	for end := time.Now().Add(d); ; {
		if time.Since(r.checked) >= checkEvery {
			if err := r.checkRoles(ctx); err != nil {
				return err
			}
		}
		left := time.Until(end)
		if left <= 0 {
			return ctx.Err()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(min(left, checkEvery)):
		}
	}
}

// rest pauses for as long as MaxLoad demands after the statements so far. A busy server answers more slowly, and so
// it gets longer pauses.
func (r *run) rest(ctx context.Context) error {
	if err := r.hold(ctx); err != nil {
		return err
	}
	if err := r.followLoad(ctx); err != nil {
		return err
	}
	busy := max(r.servers[source].busy, r.servers[replica].busy)
	r.servers[source].busy, r.servers[replica].busy = 0, 0
	load := time.Duration(cmp.Or(r.MaxLoad, r.gauge.maxLoad()))
	return r.pause(ctx, busy*(100-load)/load)
}

// await polls until done returns true. what names the condition for the operator.
func (r *run) await(ctx context.Context, what string, done func() (bool, error)) error {
	began := time.Now()
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		waited := time.Since(began)
		if waited > r.Wait {
			return fmt.Errorf("it has waited %s for %s. Try again later, or with a longer --wait", r.Wait, what)
		}
		if waited > checkEvery {
			r.Progress("waiting for "+what, 0, 0)
		}
		if err := r.pause(ctx, min(time.Millisecond+waited/4, 100*time.Millisecond)); err != nil {
			return err
		}
	}
}

// read reads a part of the server's state.
func (s *session) read(ctx context.Context, part instance.Part) (instance.State, error) {
	state, err := instance.Read(ctx, s.plain, part)
	if err != nil {
		err = fmt.Errorf("the %s: %w", s.role(), err)
	}
	return state, err
}

// awaitSource waits until the source shows the transactions of Config.After.
func (r *run) awaitSource(ctx context.Context) error {
	if r.After.IsEmpty() {
		return nil
	}
	s := r.servers[source]
	err := r.await(ctx, "a commit at the source", func() (bool, error) {
		now, err := s.read(ctx, instance.GTIDs)
		return now.Lacks(r.After).IsEmpty(), err
	})
	if err != nil || !s.plain.MariaDB() {
		return err
	}
	return r.awaitBinlog(ctx, s)
}

// catchUp waits until the replica shows all that the source has committed. It goes by GTIDs, because the replica
// knows only the files and positions of kingbus.
//
// MySQL shows a commit a moment before gtid_executed has it. So one wait proves little, and each round has its own.
func (r *run) catchUp(ctx context.Context) error {
	s := r.servers[replica]
	target, err := r.servers[source].read(ctx, instance.GTIDs)
	if err != nil {
		return err
	}
	asked := time.Now()
	err = r.await(ctx, "the replica to catch up", func() (bool, error) {
		now, err := s.read(ctx, instance.GTIDs)
		if err != nil || now.Lacks(target.Executed).IsEmpty() {
			return true, err
		}
		if time.Since(asked) < checkEvery {
			return false, nil
		}
		asked = time.Now()
		return false, r.hopeless(ctx)
	})
	if err != nil || !s.plain.MariaDB() {
		return err
	}
	return r.awaitBinlog(ctx, s) // MariaDB counts a GTID when it is in the binlog, which is before the commit
}

// hopeless returns an error if the replica cannot catch up in time. An account that cannot see that just waits.
func (r *run) hopeless(ctx context.Context) error {
	now, err := r.servers[replica].read(ctx, instance.Channels)
	switch c := now.Channel; {
	case err != nil || !now.Knows(instance.Channels) || len(now.Others) > 0:
		return err
	case c == nil || c["Replica_SQL_Running"] == "No" || c["Replica_IO_Running"] == "No":
		return errors.New("the replica lacks transactions, and its replication is stopped. " +
			"`kingbus server list` shows why")
	case c.Delay() >= r.Wait:
		return fmt.Errorf("the replica is delayed by %s. Give a --wait that is longer, or remove the delay for the "+
			"comparison", c.Delay())
	}
	return nil
}

// fence waits until the source shows all that the replica has applied. With semi-sync, the source sends a transaction
// first, and shows it only after the acknowledgement. Meanwhile, the replica is ahead.
func (r *run) fence(ctx context.Context) error {
	s := r.servers[source]
	if s.plain.MariaDB() {
		return r.awaitBinlog(ctx, s)
	}
	applied, err := r.servers[replica].read(ctx, instance.GTIDs)
	if err != nil {
		return err
	}
	return r.await(ctx, "a commit at the source", func() (bool, error) {
		v, err := instance.Row(ctx, s.plain, "SELECT @@GLOBAL.gtid_owned AS owned")
		return instance.ParseOwned(v["owned"]).Intersect(applied.Executed).IsEmpty(), err
	})
}

// awaitBinlog waits until a MariaDB has committed all that its binlog has now. Its GTIDs do not show that.
func (r *run) awaitBinlog(ctx context.Context, s *session) error {
	end, err := instance.BinlogEnd(ctx, s.plain, s.state.Version)
	if err != nil || end.File == "" {
		return err
	}
	return r.await(ctx, "a commit at the "+s.role(), func() (bool, error) {
		commits, err := instance.ReadCommits(ctx, s.plain)
		return !end.After(commits.End), err
	})
}
