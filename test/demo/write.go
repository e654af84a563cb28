package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/test/kit/mysqltest"
)

const (
	beatEvery = 100 * time.Millisecond // pause between two measurements of the lag
	pollEvery = 2 * time.Millisecond   // the precision of the lag
	ddlEvery  = 2 * time.Second
)

// startWriting starts the writers and the measurement of the lag. stopWriting ends them between two
// transactions.
func (d *demo) startWriting(ctx context.Context) error {
	until, stop := context.WithCancel(ctx)
	d.writing.stop = stop
	d.outage.reset()
	interval := time.Duration(d.cfg.Writers) * time.Second / time.Duration(d.cfg.Rate)
	for i := range d.cfg.Writers {
		w := newWriter(i + 1)
		w.outage = &d.outage
		d.writers = append(d.writers, w)
		if err := d.startWriter(ctx, until, interval, w.write); err != nil {
			return err
		}
	}
	n := 0
	err := d.startWriter(ctx, until, ddlEvery, func(ctx context.Context, app *application) error {
		d.changing.Lock()
		defer d.changing.Unlock()
		err := app.change(ctx, ddl(n))
		n++
		return err
	})
	if err != nil {
		return err
	}
	return d.startBeats(ctx, until)
}

// stopWriting ends the writers and the measurement, and waits for them.
func (d *demo) stopWriting() {
	if d.writing.stop != nil {
		d.writing.stop()
	}
	d.writing.done.Wait()
}

// startWriter calls write every interval until the context until ends. ctx interrupts a running
// transaction.
func (d *demo) startWriter(
	ctx, until context.Context,
	interval time.Duration,
	write func(context.Context, *application) error,
) error {
	app, err := d.connect()
	if err != nil {
		return err
	}
	d.goWrite(func() error {
		defer func() { _ = app.db.Close() }()
		due := time.Now()
		for pause(until, time.Until(due)) {
			if err := write(ctx, app); err != nil {
				if ctx.Err() != nil {
					return nil
				}
				return fmt.Errorf("writing to the source: %w", err)
			}
			if due = due.Add(interval); time.Since(due) > time.Second {
				due = time.Now() // do not make up for missed transactions after an interruption
			}
		}
		return nil
	})
	return nil
}

// write commits the next transaction of the writer. After an error, it checks whether the
// transaction was committed, as any application must after it has lost its connection.
func (w *writer) write(ctx context.Context, app *application) error {
	sql := w.next()
	if strings.HasSuffix(sql, "ROLLBACK") {
		return app.change(ctx, sql)
	}
	err := app.exec(ctx, w.count(sql))
	if err == nil {
		w.confirmed++
		w.outage.confirmed()
		return nil
	}
	if !temporary(err) {
		return err
	}
	done, last, err := app.progress(ctx, w.id)
	if err != nil {
		return err
	}
	if done != last || done < w.confirmed || done > w.confirmed+1 {
		return fmt.Errorf(
			"%w: writer %d has %d confirmed transactions, and the source has %d of them, up to number %d",
			ErrNotEqual, w.id, w.confirmed, done, last,
		)
	}
	w.confirmed = done
	return nil
}

// count adds a statement to a transaction, with which the transaction counts itself.
func (w *writer) count(sql string) string {
	if body, ok := strings.CutSuffix(sql, "COMMIT"); ok {
		sql = body
	} else {
		sql = "BEGIN; " + sql + "; "
	}
	return sql + fmt.Sprintf(
		"UPDATE shop.writers SET done = done + 1, last = %d WHERE id = %d; COMMIT", w.confirmed+1, w.id,
	)
}

// outage measures the longest time in which no transaction was confirmed to any writer.
type outage struct {
	mu      sync.Mutex
	last    time.Time // when a transaction was confirmed
	longest time.Duration
}

func (o *outage) reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.last, o.longest = time.Now(), 0
}

func (o *outage) confirmed() {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	o.longest = max(o.longest, now.Sub(o.last))
	o.last = now
}

// take returns the longest time since the last call.
func (o *outage) take() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	longest := o.longest
	o.longest = 0
	return longest
}

// overSince reports whether a transaction was confirmed after the given time.
func (o *outage) overSince(t time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.last.After(t)
}

// goWrite runs f in a goroutine that stopWriting waits for. An error of f ends the demo.
func (d *demo) goWrite(f func() error) {
	d.writing.done.Add(1)
	d.work.Go(func() error {
		defer d.writing.done.Done()
		return f()
	})
}

// pause waits. It returns false if ctx ended.
func pause(ctx context.Context, wait time.Duration) bool {
	if ctx.Err() != nil {
		return false
	}
	if wait <= 0 {
		return true
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}

// lag is the time from a commit at the source until the row can be read at all replicas.
type lag struct {
	mu    sync.Mutex
	sent  time.Time // start of the beat that is on its way; zero if there is none
	last  time.Duration
	worst time.Duration
	// replicas are the present ones. They change with each failover.
	replicas atomic.Pointer[[]serverSession]
}

// measureAt sets the replicas for the next beats.
func (l *lag) measureAt(replicas []serverSession) { l.replicas.Store(new(slices.Clone(replicas))) }

// now returns the current lag and the worst. While a beat is on its way the lag is at least its
// age.
func (l *lag) now() (current, worst time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	current = l.last
	if !l.sent.IsZero() {
		current = max(current, time.Since(l.sent))
	}
	return current, max(l.worst, current)
}

func (l *lag) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent = time.Now()
}

// end ends a measurement, because the beat has arrived or is no longer awaited.
func (l *lag) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = time.Since(l.sent)
	l.worst = max(l.worst, l.last)
	l.sent = time.Time{}
}

// startBeats measures the lag again and again. It increments a number at the source, and queries
// the replicas until the number arrives at all of them. One of them may become the source
// meanwhile.
func (d *demo) startBeats(ctx, until context.Context) error {
	beat := 0
	return d.startWriter(ctx, until, beatEvery, func(ctx context.Context, app *application) error {
		beat++
		err := app.change(ctx, fmt.Sprintf("UPDATE shop.heartbeat SET beat = %d, written = NOW(6)", beat))
		if err != nil {
			return err
		}
		d.watch.lag.begin()
		defer d.watch.lag.end()
		for _, s := range *d.watch.lag.replicas.Load() {
			awaitBeat(ctx, until, s.Session, beat)
		}
		return nil
	})
}

// awaitBeat returns once the replica has a beat, or when until ends. It also returns if the replica does not answer:
// that server may have become the source and been killed, and otherwise the next sample reports it.
func awaitBeat(ctx, until context.Context, replica *mysqltest.Session, beat int) {
	for {
		rows, err := replica.Query(ctx, fmt.Sprintf("SELECT 1 FROM shop.heartbeat WHERE beat >= %d", beat))
		var refused *mysqltest.SQLError
		if errors.As(err, &refused) && (refused.Code == 1146 || refused.Code == 1049) {
			err = nil // the table has not arrived yet
		}
		if err != nil || len(rows) > 0 || !pause(until, pollEvery) {
			return
		}
	}
}
