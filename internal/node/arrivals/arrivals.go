// Package arrivals records the late transactions of a MariaDB: see package late. The leader reads the committed binlog
// like any client, so no commit waits for it.
package arrivals

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/late"
	"kingbus/internal/storage/scan"
)

const (
	// lookEvery is the pause between two looks. The first transaction after a quiet time ends it.
	lookEvery = 250 * time.Millisecond
	// storeEvery limits how often the settings change, and how much a leader's loss leaves unknown.
	storeEvery = 5 * time.Second
	// oldestReading is the age at which a reading of the source's clock no longer counts.
	oldestReading = time.Minute
	// flushTime limits how long Flush delays a stop.
	flushTime = 500 * time.Millisecond
)

// Recorder keeps the late.List of the cluster.
type Recorder struct {
	Log    *slog.Logger
	Binlog catalogue.Catalogue
	// Link returns the status of this node's link to the source.
	Link func() source.Status

	flushes chan chan struct{} // each is closed once the settings have all that the leader has seen
}

// New returns a Recorder.
func New(log *slog.Logger, binlog catalogue.Catalogue, link func() source.Status) Recorder {
	return Recorder{log, binlog, link, make(chan chan struct{})}
}

// Flush stores at once how far this node has looked, if it leads. Otherwise, the next leader would find the
// transactions of the last seconds late, and a restore to such a time would have a doubt.
func (r Recorder) Flush(ctx context.Context) {
	if r.Binlog.Cluster().Leading() == nil || !r.applies() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, flushTime)
	defer cancel()
	done := make(chan struct{})
	for flushes := r.flushes; ; flushes = nil {
		select {
		case flushes <- done:
		case <-done:
			return
		case <-ctx.Done():
			return
		}
	}
}

// Run records while this node leads a cluster that follows a MariaDB.
func (r Recorder) Run(ctx context.Context) error {
	for notify.Pause(ctx, notify.Next(time.Second)) {
		lead := r.Binlog.Cluster().Leading()
		if lead == nil || !r.applies() {
			continue
		}
		work, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(lead, cancel)
		r.lead(work)
		stop()
		cancel()
	}
	return nil
}

func (r Recorder) applies() bool {
	return binlog.IsMariaDB(r.Binlog.SourceVersion())
}

// term is the work of one leader.
type term struct {
	Recorder
	late.Watch
	spans  json.RawMessage // Spans, unless Changed is set
	stored binlog.Position // Read in the settings
	// The times of the last change of the settings, and of the last one with other spans.
	storedAt, changedAt time.Time
}

func (r Recorder) lead(ctx context.Context) {
	values := r.Binlog.Settings().Values
	t := &term{Recorder: r, Watch: late.Watch{List: late.Parse(values)}, spans: values[formats.LateKey]}
	var flushed chan struct{}
	for t.stored = t.Read; ctx.Err() == nil && r.applies(); {
		changed := r.Binlog.Changed()
		if !t.look(ctx) {
			changed = nil
		}
		if err := t.store(ctx); err != nil {
			r.Log.Debug("cannot record the late transactions", "error", err)
		}
		if flushed != nil {
			close(flushed)
			flushed = nil
		}
		select {
		case <-ctx.Done():
		case flushed = <-r.flushes:
			t.storedAt = time.Time{}
		case <-changed:
		case <-time.After(notify.Next(lookEvery)):
		}
	}
}

// look notes what has arrived since the last look. It reports whether the binlog is known not to have grown.
func (t *term) look(ctx context.Context) (quiet bool) {
	link := t.Link()
	seen := link.Reading
	if time.Since(seen.At) > oldestReading {
		return false
	}
	// A source that is a replica gets old transactions when it lags, so its own position proves nothing.
	has := !link.Condition.Replica && t.Binlog.HasReached(seen.Position)
	end := t.Binlog.End()
	if end.File == "" {
		return false
	}
	now := seen.Clock.Add(time.Since(seen.At))
	t.Reach(end, now)
	if quiet = end == t.Read; !quiet {
		first, err := t.first(ctx, end)
		if !errors.Is(err, io.EOF) { // after another error, any time is possible
			t.Arrived(first.Position, first.Time, now)
		}
		t.Read = end
	}
	if has {
		t.Had(seen.Clock)
	}
	return quiet
}

// first returns the first transaction between Read and end, or io.EOF. After another error, it has no time.
func (t *term) first(ctx context.Context, end binlog.Position) (scan.Transaction, error) {
	unread := scan.Transaction{Position: t.Read}
	in, err := scan.Open(ctx, catalogue.Catalogue{Stream: t.Binlog.Stream}, t.Read) // it must not wait for the archive
	if err != nil {
		return unread, err
	}
	defer in.Close()
	in.Until, in.NoTables = end, true
	tx, err := in.Next()
	if err != nil {
		return unread, err
	}
	return *tx, nil
}

// store changes the settings if that is due. A new span does not wait for storeEvery, because a search may follow.
func (t *term) store(ctx context.Context) error {
	due := t.Read != t.stored && time.Since(t.storedAt) >= storeEvery
	if t.Changed && (due || time.Since(t.changedAt) >= storeEvery) {
		t.Forget(t.Binlog.OldestKnown())
		t.spans, t.Changed, t.changedAt, t.stored = meta.Encode(t.Spans), false, time.Now(), binlog.Position{}
	} else if !due {
		return nil
	}
	t.storedAt = time.Now()
	err := meta.Decide(meta.Automatic(ctx), t.Binlog, func(now meta.Settings) (map[string]json.RawMessage, error) {
		values := map[string]json.RawMessage{formats.LateReadKey: meta.Encode(t.Read)}
		if !bytes.Equal(now.Values[formats.LateKey], t.spans) {
			values[formats.LateKey] = t.spans
		}
		return values, nil
	})
	if err == nil {
		t.stored = t.Read
	}
	return err
}
