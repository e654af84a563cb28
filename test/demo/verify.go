package demo

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// exitDifferent is the exit code of kingbus verify if nodes differ or have damage.
const exitDifferent = 4

// verify waits until nodes and replicas have everything. Then it looks for the confirmed
// transactions on all MySQL servers, and compares their tables and the logs of the nodes. No client
// may write meanwhile. The error wraps ErrNotEqual if something is missing or different.
func (d *demo) verify(ctx context.Context) error {
	if err := d.awaitArrival(ctx); err != nil {
		return err
	}
	for _, inst := range d.servers() {
		if err := d.verifyWriters(ctx, inst); err != nil {
			return err
		}
	}
	s := d.watch.now()
	for i, r := range s.replicas {
		if extra := r.set.Subtract(s.source.set); !extra.IsEmpty() {
			return fmt.Errorf("%w: %s has transactions of its own: %s", ErrNotEqual, r.name, extra)
		}
		d.view.progress("comparing " + d.source.Name + " and " + r.name + ", table by table")
		difference, err := mysqltest.CompareTables(ctx, d.source, d.replicas[i])
		if err != nil {
			return err
		}
		if difference != "" {
			return fmt.Errorf("%w: %s:\n%s", ErrNotEqual, r.name, indent(difference))
		}
	}
	if len(d.nodes) == 1 {
		return nil
	}
	d.view.progress("comparing the logs of the nodes")
	return d.verifyNodes(ctx)
}

// verifyWriters checks that a server has each transaction that was confirmed to a writer exactly
// once.
func (d *demo) verifyWriters(ctx context.Context, inst *mysqltest.Instance) error {
	rows, err := inst.Query(ctx, "SELECT done, last FROM shop.writers ORDER BY id")
	if err != nil {
		return err
	}
	if len(rows) != len(d.writers) {
		return fmt.Errorf("%w: %s knows %d writers, there are %d", ErrNotEqual, inst.Name, len(rows), len(d.writers))
	}
	for i, w := range d.writers {
		if n := fmt.Sprint(w.confirmed); rows[i][0] != n || rows[i][1] != n {
			return fmt.Errorf(
				"%w: writer %d has %s confirmed transactions, and %s has %s of them, up to number %s",
				ErrNotEqual, w.id, n, inst.Name, rows[i][0], rows[i][1],
			)
		}
	}
	return nil
}

// verifyNodes runs `kingbus verify`. It retries, because a restarted node may not be connected to
// all others yet.
func (d *demo) verifyNodes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUp)
	defer cancel()
	err := wait.Until(ctx, func() error {
		err := d.nodes[0].command(ctx, "verify")
		var exit *exec.ExitError
		if errors.As(err, &exit) && exit.ExitCode() == exitDifferent {
			return wait.Abort(err)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotEqual, err)
	}
	return nil
}

// awaitArrival waits until nodes and replicas have everything. It gives up after catchUp without
// progress.
func (d *demo) awaitArrival(ctx context.Context) error {
	var deadline time.Time
	var arrived uint64
	for {
		if err := d.observe(ctx, "writing has ended; waiting until everything has arrived"); err != nil {
			return err
		}
		missing := d.missing()
		if missing == "" {
			return nil
		}
		s := d.watch.now()
		n := uint64(0)
		for _, node := range s.nodes {
			n += node.set.Count()
		}
		for _, r := range s.replicas {
			n += r.set.Count()
		}
		if n != arrived || deadline.IsZero() {
			arrived, deadline = n, time.Now().Add(catchUp)
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%w: nothing has arrived for %v, and %s", ErrNotEqual, catchUp, missing)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-d.work.ctx.Done():
			return d.work.ctx.Err()
		case <-time.After(redraw / 5):
		}
	}
}

// missing returns what has not arrived yet, or which node has not returned yet. It returns "" if
// nothing is missing.
func (d *demo) missing() string {
	s := d.watch.now()
	var parts []string
	if open := d.chronicle.open(); open != "" {
		parts = append(parts, open)
	}
	for _, n := range s.nodes {
		if !n.answers() {
			parts = append(parts, fmt.Sprintf("%s does not answer (%v)", n.name, n.err))
		} else if lacks := s.source.set.Subtract(n.set); !lacks.IsEmpty() {
			parts = append(parts, fmt.Sprintf("%s lacks %s; its link to the source is %q %s",
				n.name, transactions(lacks.Count()), n.status.Source.State, n.status.Source.Error))
		}
	}
	for _, r := range s.replicas {
		if lacks := s.source.set.Subtract(r.set); !lacks.IsEmpty() {
			parts = append(
				parts,
				fmt.Sprintf("%s lacks %s (%s) %s", r.name, transactions(lacks.Count()), shortSet(lacks), r.error),
			)
		}
	}
	return strings.Join(parts, ", and ")
}
