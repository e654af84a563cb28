package restore

import (
	"context"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/stream"
)

// Horizon says where an archive ends.
type Horizon struct {
	End binlog.Position
	// Until is the time up to which the archive has all commits of the source, or zero if that is unknown.
	Until time.Time

	ending Ending
}

// Horizon returns the end of a binlog that comes from an archive alone.
func (r *Restorer) Horizon(ctx context.Context) Horizon {
	st := r.Binlog.Status()
	h := Horizon{End: st.End, Until: r.Ending.Complete.UTC(), ending: r.Ending}
	// The last commit is newer than the leader's last state if the source is busy. It proves nothing if it cannot
	// be read, or if its time is in the future, as after SET timestamp.
	last, err := r.Binlog.Find(ctx, stream.Target{Position: st.End})
	if at := last.Time.Add(-time.Duration(max(0, st.Source.ClockAhead)) * time.Second); err == nil &&
		at.After(h.Until) && at.Before(st.Now) {
		h.Until = at.UTC()
	}
	if r.Ending.Uploaded && r.Ending.Began.After(h.Until) {
		h.Until = r.Ending.Began.UTC()
	}
	return h
}

func (h Horizon) String() string {
	ends := "the archive ends at " + h.End.String()
	if h.ending.Final {
		ends += ", where the servers have left kingbus"
	}
	if h.Until.IsZero() {
		return ends + ", and does not say up to which time it is complete"
	}
	return ends + ", and is complete up to " + h.Until.Format(time.RFC3339)
}

// Current reports whether the archive has all that the source had committed when the command began.
func (h Horizon) Current() bool { return !h.ending.Began.After(h.Until) }

// Covers reports whether the archive has a range of time, or the operator has accepted its end. A zero time leaves
// that side open. An archive that ends on purpose covers each range that begins in it.
func (h Horizon) Covers(since, until time.Time) bool {
	return h.Current() || h.ending.Accepted || !until.IsZero() && !until.After(h.Until) ||
		h.ending.Final && !since.After(h.Until)
}

// WhyBehind returns a sentence about the cause of an early end.
func (h Horizon) WhyBehind() string {
	if h.ending.Behind != "" {
		return "The node could not help: " + h.ending.Behind
	}
	return "If the cluster still runs, `kingbus status` says why the archive is behind"
}

// dateLatest adds to a plan how recent the latest moment of an archive is.
func (r *Restorer) dateLatest(ctx context.Context, to Moment, place stream.Place, p *Plan) {
	if !to.Latest || r.Ending.Reaches == nil || r.endedBefore(place) != nil {
		return
	}
	h := r.Horizon(ctx)
	p.ArchiveComplete = h.Until
	switch text := h.String() + ". The result lacks whatever the source has committed since"; {
	case to.AnyAge:
	case !h.Covers(time.Time{}, time.Time{}):
		p.Doubt("archive", text+". "+h.WhyBehind()+". If you expect this end, add --accept-archive-end")
	case r.Ending.Final:
		p.Warnings = append(p.Warnings, text)
	}
}
