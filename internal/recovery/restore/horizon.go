package restore

import (
	"context"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/stream"
)

// usualLag is how far an archive may be behind without a warning. Even a healthy one is half a minute behind.
const usualLag = 5 * time.Minute

// Horizon says where an archive ends.
type Horizon struct {
	End binlog.Position
	// Until is the time up to which the archive has all commits of the source, or zero if that is unknown.
	Until time.Time
	// Final and Accepted are those of Ending.
	Final, Accepted bool

	read    time.Time // when the archive was read, by the clock of Ending.Complete
	reaches func(context.Context, time.Time) error
}

// Horizon returns the end of a binlog that comes from an archive alone.
func (r *Restorer) Horizon(ctx context.Context) Horizon {
	st := r.Binlog.Status()
	h := Horizon{End: st.End, Until: r.Ending.Complete.UTC(), reaches: r.Ending.Reaches}
	h.Final, h.Accepted = r.Ending.Final, r.Ending.Accepted
	h.read = st.Now.Add(time.Duration(min(0, st.Source.ClockAhead)) * time.Second)
	// The last commit is newer than the leader's last state if the source is busy. It proves nothing if it cannot
	// be read, or if its time is in the future, as after SET timestamp.
	last, err := r.Binlog.Find(ctx, stream.Target{Position: st.End})
	if err == nil && last.Time.After(h.Until) && last.Time.Sub(h.read) < usualLag {
		h.Until = last.Time.UTC()
	}
	return h
}

func (h Horizon) String() string {
	ends := "the archive ends at " + h.End.String()
	if h.Final {
		ends += ", where the servers have left kingbus"
	}
	if h.Until.IsZero() {
		return ends + ", and does not say up to which time it is complete"
	}
	return ends + ", and is complete up to " + h.Until.Format(time.RFC3339)
}

// Covers reports whether the archive has a range of time, apart from the usual lag. A zero time leaves that side
// open. The lag is no excuse if the archive has nothing of the range. Covers then waits for the next state of a
// running leader, because the source may only be idle. A Final archive covers each range that begins in it.
func (h Horizon) Covers(ctx context.Context, since, until time.Time) bool {
	if until.IsZero() || until.After(h.read) {
		until = h.read
	}
	recent := h.Final || until.Sub(h.Until) <= usualLag
	return h.Accepted || recent && (!since.After(h.Until) || h.reaches(ctx, since) == nil)
}

// dateLatest adds to a plan how recent the latest moment of an archive is.
func (r *Restorer) dateLatest(ctx context.Context, to Moment, place stream.Place, p *Plan) {
	if !to.Latest || to.AnyAge || r.Ending.Reaches == nil || r.endedBefore(place) != nil {
		return
	}
	h := r.Horizon(ctx)
	p.ArchiveComplete = h.Until
	text := h.String() + ". The result lacks whatever the source has committed since"
	if !h.Covers(ctx, time.Time{}, time.Time{}) {
		p.Doubt("archive", text+". If the cluster still runs, `kingbus status` says why the archive is behind. "+
			"If you expect this end, add --accept-archive-end")
	} else if h.Final {
		p.Warnings = append(p.Warnings, text)
	}
}
