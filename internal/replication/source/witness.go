package source

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
)

// UpstreamKey is the key of the setting with the Upstream. It is a setting, so that it survives the loss
// of the source and of the leader.
const UpstreamKey = "upstream"

// Upstream says whether the source has the transactions of the servers from which it replicates. The zero
// value means that it is current, or that it does not replicate.
type Upstream struct {
	// Stale says why the source may lack transactions: it is a replica that has stopped or lags, or it
	// has left its group.
	Stale string `json:"stale,omitempty"`
	// Certain is the last time for which a stale source has everything, by its own clock. It is missing
	// if no such time is known.
	Certain time.Time `json:"certain,omitzero"`
	// Noticed is set if kingbus has not seen the source become stale. Certain is then right after the
	// last transaction before this time. With Unknown, it is set if the source gets transactions from elsewhere.
	Noticed time.Time `json:"noticed,omitzero"`
	// Unknown says why kingbus cannot tell whether the source is stale.
	Unknown string `json:"unknown,omitempty"`
	// NextStep tells an operator how to fix Stale or Unknown.
	NextStep string `json:"next_step,omitempty"`
}

// Text describes a stale source for people.
func (u Upstream) Text() string {
	if u.Certain.IsZero() {
		return u.Stale + "; no time is known for which it has all transactions"
	}
	return u.Stale + "; it may lack transactions from " + u.Certain.UTC().Format(time.RFC3339Nano) + " on"
}

// WitnessStream is the part of *stream.Stream that a Witness needs.
type WitnessStream interface {
	Settings() meta.Settings
	ChangeSettings(ctx context.Context, revision uint64, values map[string]json.RawMessage) error
	Timestamp(w stream.When) (t, now time.Time)
	Find(ctx context.Context, t stream.Target) (stream.Place, error)
}

// Witness knows for which times the source has all transactions. It is safe for concurrent use.
type Witness struct {
	stream WitnessStream
	log    *slog.Logger
	// ask calls Look on the leader.
	ask func(context.Context) (Upstream, error)

	turn chan struct{} // its holder looks at the source, and owns last
	last witnessed
	// worked is the last look that has worked.
	worked atomic.Pointer[witnessed]
}

// witnessed is the last look at the source.
type witnessed struct {
	puller     *Puller
	at         time.Time // by this node's clock; also of a look that has failed
	replicates bool
	// upstream is the result. Certain is also set for a current source, but only after a look that worked.
	upstream Upstream
}

// The time between two looks at a source that replicates, and at any other.
const (
	witnessOften  = 10 * time.Second
	witnessRarely = 30 * time.Second
)

// NewWitness returns a Witness. ask must call Look on the leader.
func NewWitness(s WitnessStream, log *slog.Logger, ask func(context.Context) (Upstream, error)) *Witness {
	return &Witness{stream: s, log: log, ask: ask, turn: make(chan struct{}, 1)}
}

// Upstream returns what the leader has last recorded.
func (w *Witness) Upstream() (u Upstream) {
	if value := w.stream.Settings().Values[UpstreamKey]; len(value) > 0 && json.Unmarshal(value, &u) != nil {
		return Upstream{Unknown: "this node cannot read the leader's record"}
	}
	return u
}

// CurrentUntil limits a time of the source's clock to the last one for which the source had all transactions. A
// replica may have stopped since the last look. It returns zero if no such time is known.
func (w *Witness) CurrentUntil(t time.Time) time.Time {
	last := w.worked.Load()
	switch {
	case last == nil || w.Upstream().Stale != "":
		return time.Time{}
	case last.replicates && last.upstream.Certain.Before(t):
		return last.upstream.Certain
	}
	return t
}

// Watch looks at the source if p receives its binlog, and if a look is due. p may be nil.
func (w *Witness) Watch(ctx context.Context, p *Puller) {
	if p == nil {
		return
	}
	// The first look waits until the asker and the standby sessions have their connections.
	if st := p.Status(); !st.Connected || time.Since(st.Since) < p.cfg.Refresh {
		return
	}
	if _, err := w.look(ctx, p, true); err != nil && ctx.Err() == nil {
		w.log.Debug("cannot check the replication of the source", "error", err)
	}
}

// Look looks at the source now, and records the result. It returns ErrNotFollowed unless p receives the binlog.
func (w *Witness) Look(ctx context.Context, p *Puller) (Upstream, error) {
	if p == nil || !p.Status().Connected {
		return Upstream{}, ErrNotFollowed
	}
	return w.look(ctx, p, false)
}

func (w *Witness) look(ctx context.Context, p *Puller, onlyIfDue bool) (Upstream, error) {
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
	case <-ctx.Done():
		return Upstream{}, context.Cause(ctx)
	}
	was, age := w.last, time.Since(w.last.at)
	if onlyIfDue && was.puller == p && (age < witnessOften || !was.replicates && age < witnessRarely) {
		return Upstream{}, nil
	}
	if was.puller != p || age > 2*witnessRarely || was.upstream == (Upstream{}) {
		was.upstream = w.Upstream()
	}
	w.last = witnessed{puller: p, at: time.Now(), replicates: was.replicates}
	_, now := w.stream.Timestamp(stream.Ago(0))
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	seen, err := p.askUpstream(ctx)
	if err != nil {
		return Upstream{}, fmt.Errorf("ask the source for its replication: %w", err)
	}
	p.update(func(st *Status) { st.Condition.Replica = seen.replicates })
	u := w.conclude(ctx, was.upstream, seen, now.UTC())
	w.last.replicates, w.last.upstream = seen.replicates || seen.blind, u
	w.worked.Store(new(w.last))
	if u.Stale == "" {
		u.Certain = time.Time{}
	}
	return u, w.record(ctx, u, now)
}

// conclude returns the state of the source after a look at the time now. was is the state before.
func (w *Witness) conclude(ctx context.Context, was Upstream, seen sight, now time.Time) Upstream {
	u := Upstream{Stale: seen.reason, NextStep: seen.action}
	if seen.reason == "" && seen.unknown != "" {
		u = Upstream{Unknown: seen.unknown, NextStep: seen.grant}
		if seen.blind {
			u.Noticed = cmp.Or(was.Noticed, now.Truncate(time.Microsecond))
		}
		return u
	}
	if was.Unknown != "" {
		was = Upstream{}
	}
	switch {
	case !seen.stopped:
		u.Certain = now.Add(-seen.lag).Truncate(time.Second)
	case !was.Certain.IsZero() && was.Noticed.IsZero():
		u.Certain = was.Certain
		if was.Stale == "" { // the last looks may have been wrong
			u.Certain = u.Certain.Add(-seen.unnoticed)
		}
	default: // the stream may still be catching up, so each look searches again
		if u.Noticed, u.Certain = was.Noticed, was.Certain; u.Noticed.IsZero() {
			u.Noticed = now.Truncate(time.Microsecond)
		}
		place, err := w.stream.Find(ctx, stream.Target{Time: stream.At(u.Noticed)})
		if err == nil && !place.Time.IsZero() {
			u.Certain = place.Time.Add(time.Microsecond).UTC()
		}
	}
	return u
}

// record stores a state. While a source lags, it stores a later certain time only now and then.
func (w *Witness) record(ctx context.Context, u Upstream, now time.Time) error {
	stored := w.Upstream()
	same := u.Stale == stored.Stale && u.Unknown == stored.Unknown && u.NextStep == stored.NextStep
	gain := u.Certain.Sub(stored.Certain)
	if same && u.Noticed.Equal(stored.Noticed) && (gain == 0 || gain > 0 && gain < now.Sub(u.Certain)/10) {
		return nil
	}
	values := map[string]json.RawMessage{UpstreamKey: nil}
	if u != (Upstream{}) {
		values[UpstreamKey] = meta.Encode(u)
	}
	err := w.stream.ChangeSettings(meta.Automatic(ctx), w.stream.Settings().Revision, values)
	switch {
	case errors.Is(err, meta.ErrChanged): // the next look records it
		w.last.at = time.Now().Add(-witnessRarely)
	case err != nil:
		return fmt.Errorf("record the replication of the source: %w", err)
	case u.Stale != "" && !same:
		w.log.Warn("the source is stale", "reason", u.Stale, "next_step", u.NextStep)
	case u.Stale == "" && stored.Stale != "":
		w.log.Info("the source is no longer stale")
	}
	return nil
}

// ErrStale is the error for a time at which the source may have lacked transactions.
var ErrStale = errors.New("kingbus cannot vouch for this time")

// Vouch returns ErrStale if transactions that were committed before a time may be missing before its place.
// It returns nil if when is zero.
func (w *Witness) Vouch(ctx context.Context, when stream.When, place stream.Place) error {
	if when.IsZero() {
		return nil
	}
	at, now := w.stream.Timestamp(when)
	own := fmt.Sprintf("In the source's own binlog, that time is at %s", place.Position)
	if next := place.Next; !next.GTID.IsZero() {
		own += ", before " + next.GTID.String()
	}
	if first := place.Next.Original; !first.IsZero() && first.Before(at.Add(-tolerableLag)) {
		return fmt.Errorf("%w: the source lagged then, and did not yet have a transaction that another server had "+
			"committed at %s. %s", ErrStale, first.UTC().Format(time.RFC3339Nano), own)
	}
	u := w.Upstream()
	if u.Stale != "" || !u.Noticed.IsZero() || now.Sub(at) < 2*witnessRarely { // the record may be out of date
		ctx, cancel := context.WithTimeout(ctx, 2*answerTimeout)
		defer cancel()
		if present, err := w.ask(ctx); err == nil { // otherwise, the record is all that is known
			u = present
		}
	}
	if u.Stale != "" && at.After(u.Certain) {
		return fmt.Errorf("%w: %s. %s", ErrStale, u.Text(), own)
	}
	if u.Unknown != "" && !u.Noticed.IsZero() && place.Next.GTID.IsZero() {
		return fmt.Errorf("%w: the source has logged nothing since, and %s (%s). %s", ErrStale, u.Unknown, u.NextStep,
			own)
	}
	return nil
}

// StaleStep is the next step after ErrStale.
const StaleStep = "name a transaction instead of a time, or restore all that kingbus has with `--to latest`. " +
	"If the source is still stale, `kingbus status` says how to repair it"
