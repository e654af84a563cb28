package restore

import (
	"cmp"
	"context"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/stream"
)

// Ending describes the end of a binlog that comes from an archive alone.
type Ending struct {
	// Early is the refusal to take that end for the latest moment, or nil.
	Early error
	// Complete is the time until which the binlog has all that the source has committed, or zero.
	Complete time.Time
	// Reaches returns nil if that is also true for the given time. It may wait for the cluster to say so.
	Reaches func(context.Context, time.Time) error
	// Began is when the command began, by the clock of Complete. Uploaded means that the leader has confirmed that
	// the binlog has all commits from before then. Otherwise, Behind has the reason, if that is known.
	Began    time.Time
	Uploaded bool
	Behind   string
	// Final means that the binlog ends there on purpose. Accepted means that the operator accepts the end, however
	// old it is.
	Final, Accepted bool
	// Warnings are for each plan.
	Warnings []string
}

// reaches returns nil if kingbus has everything between the backup on a server and a place.
func (r *Restorer) reaches(ctx context.Context, st looked, to stream.Place) error {
	if err := r.Binlog.ReadBack(ctx, func() bool { return r.beginsBefore(st.Executed, to.Position) }); err != nil {
		return err
	}
	if err := r.checkContents(st.Executed, to.Position); err != nil {
		return err
	}
	return cmp.Or(r.available(ctx, st), r.checkContents(st.Executed, to.Position)) // the seek may read further back
}

// beginsBefore reports whether the manifests that were read begin before a replay from a GTID set to end.
func (r *Restorer) beginsBefore(have gtid.Set, end binlog.Position) bool {
	list := r.Binlog.Status().Histories
	list = list.UpTo(list.Of(end.File))
	begin := list.Begin(have)
	return slices.ContainsFunc(r.Archive.Files(), func(f archive.File) bool {
		n := list.Of(f.Name)
		precedes := !f.Open && n == begin && hasAll(have, list.Kept(f.Name, f.Previous.Unpack()))
		return n < begin || precedes && end.After(binlog.Position{File: f.Name})
	})
}

// checkContents refuses a replay from a GTID set to end that needs a file which the archive has lost.
func (r *Restorer) checkContents(have gtid.Set, end binlog.Position) error {
	if r.Archive == nil {
		return nil
	}
	lacks, st := map[string]archive.Lack{}, r.Binlog.Status()
	for _, l := range r.Archive.Audited().Lacks {
		if l.Kind == archive.LacksContents && st.Files.OnDisk().Index(l.File) < 0 {
			lacks[l.File] = l
		}
	}
	needed := false
	for _, f := range r.Archive.Files() {
		if len(lacks) == 0 || (binlog.Position{File: f.Name}).After(end) {
			break
		}
		kept := st.Histories.UpTo(st.Histories.Of(end.File)).Kept(f.Name, f.Added)
		needed = needed || !hasAll(have, kept)
		if l, lost := lacks[f.Name]; lost && needed {
			return refuse(copyBack+f.Name+", or a moment before "+timeText(f.Created), "%w: %s", ErrIncomplete, l.Text)
		}
	}
	return nil
}

// hasAll reports whether a server has some transactions. A MariaDB names only the last one of each domain.
func hasAll(have, some gtid.Set) bool {
	if !some.IsMaria() {
		return have.ContainsSet(some)
	}
	for _, g := range some.Position().All() {
		domain, _, _ := g.SID.Maria()
		if last, _ := have.Position().Last(domain); last.GNO < g.GNO {
			return false
		}
	}
	return true
}

// copyBack is the way on from a lost object. The name of its binlog file follows.
const copyBack = "copy the object back from a backup of the store, or use a backup and a moment from after "
