package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/doubtmark"
	"kingbus/internal/mysql/gtid"
)

// A rebuild ends the records that distrust a server, but only with evidence that the copy has arrived: after CLONE,
// the server has restarted, and has the donor's transactions without their binlog. A server that has them so from an
// earlier copy would look the same after a mere restart. The number of its binlog files tells both apart.

// Rebuilds notes a copy in the records of its server, and ends them when it has arrived. Its state is in the roster.
type Rebuilds struct{ fleet *Fleet }

// hasCopy reports whether a server has got the copy of a rebuild. started is the start of its present process.
func hasCopy(ctx context.Context, c mysqlctl.Conn, r roster.Rebuild, started int64) (bool, error) {
	if r.Copy == "" || r.CopyStarted == started {
		return false, nil
	}
	copied, err := gtid.ParseSet(r.Copy)
	if err != nil {
		return false, err
	}
	has, err := c.HasNewCopy(ctx, copied, r.CopyFiles)
	return has && err == nil, err
}

// isRebuilt is hasCopy for the present process. It asks the server only if a rebuild has begun.
func isRebuilt(ctx context.Context, c mysqlctl.Conn, r roster.Rebuild) (bool, error) {
	if r.Copy == "" {
		return false, nil
	}
	started, err := c.StartTime(ctx)
	if err != nil {
		return false, err
	}
	return hasCopy(ctx, c, r, started)
}

// nextRebuild returns what a record must say before a copy begins. It keeps a copy that may be running or has arrived.
func (b Rebuilds) nextRebuild(
	ctx context.Context, c mysqlctl.Conn, old roster.Rebuild, copied gtid.Set,
) (roster.Rebuild, error) {
	started, err := c.StartTime(ctx)
	if err != nil || started == old.CopyStarted {
		return old, err
	}
	if arrived, err := hasCopy(ctx, c, old, started); err != nil || arrived {
		return old, err
	}
	next := roster.Rebuild{Copy: copied.Line(), CopyStarted: started}
	next.CopyFiles, err = c.FilesSinceCopy(ctx, copied)
	return next, err
}

// NoteCopy adds a rebuild to the records of its server, which inherits those of the donor. copied are the transactions
// of the donor.
func (b Rebuilds) NoteCopy(ctx context.Context, s, donor mysqlctl.Server, copied gtid.Set) error {
	return b.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		if err := b.fleet.Syncs().noteRelaxed(ctx, c, s, &copied); err != nil {
			return err
		}
		if err := b.unsyncedCopy(ctx, c, s, copied); err != nil {
			return err
		}
		if err := b.differenceCopy(ctx, c, s, donor, copied); err != nil {
			return err
		}
		if err := b.filteredCopy(ctx, c, s, copied); err != nil {
			return err
		}
		if err := b.noteCopying(ctx, c, s, donor, copied); err != nil {
			return err
		}
		return b.partialCopy(ctx, c, s, copied)
	})
}

func (b Rebuilds) noteCopying(
	ctx context.Context, c mysqlctl.Conn, s, donor mysqlctl.Server, copied gtid.Set,
) (err error) {
	x := b.fleet.Now().Of(s.Name).Copying
	x.Donor, x.Source = donor.UUID, donor.UUID == mysqlctl.UUIDOf(b.fleet.Stream.Status().Source)
	if x.Rebuild, err = b.nextRebuild(ctx, c, x.Rebuild, copied); err != nil {
		return err
	}
	return b.fleet.Store.NoteCopying(ctx, s, x)
}

// Inherits reports whether the table of reasons has all doubts about a judged donor, so that a copy needs no
// health.UnverifiedCopy.
func (b Rebuilds) Inherits(donor Listed) bool {
	recorded := []string{health.RowsDiffer, health.MissingTables, health.SuspectTables, health.UnverifiedCopy}
	other := func(f health.Finding) bool { return !slices.Contains(recorded, f.ID) }
	return len(b.fleet.Now().Wrong.Open(donor.UUID)) > 0 &&
		!slices.ContainsFunc(donor.Findings.With(health.Doubt), other)
}

// NoteData updates the table of reasons for a server that may have got other data: it ends the doubts that a rebuild
// has removed, and adds those of a restore. No copy may be running.
func (b Rebuilds) NoteData(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server) error {
	if x := b.fleet.Now().Of(s.Name).Copying; x.Copy != "" {
		arrived, err := isRebuilt(ctx, c, x.Rebuild)
		if err != nil {
			return err
		}
		if err := b.fleet.Store.EndCopying(ctx, s, x, arrived); err != nil {
			return err
		}
	}
	return b.NoteRestored(ctx, c, s)
}

// NoteRestored makes the tables suspect that the mark of a restore names.
func (b Rebuilds) NoteRestored(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server) error {
	mark, err := doubtmark.Read(ctx, c)
	if err != nil {
		return err
	}
	shown, err := c.UUID(ctx)
	if err != nil {
		return err
	}
	return b.fleet.Store.NoteRestored(ctx, s, shown, mark)
}

// noteAllRestored is NoteRestored for the servers that have answered. An operator may have restored a managed one, and
// started its replication by hand. A later call repeats what fails.
func (r Reader) noteAllRestored(ctx context.Context, list []Listed) {
	ctx, cancel := context.WithTimeout(ctx, CheckTime)
	defer cancel()
	each(list, func(l *Listed) {
		if l.err == nil {
			_ = r.On(ctx, l.login, func(c mysqlctl.Conn) error {
				return r.fleet.Rebuilds().NoteRestored(ctx, c, l.login)
			})
		}
	})
}

func (b Rebuilds) unsyncedCopy(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server, copied gtid.Set) (err error) {
	old, found := b.fleet.Now().Unsynced(s.UUID)
	if !found {
		return nil
	}
	u := old
	if u.Rebuild, err = b.nextRebuild(ctx, c, old.Rebuild, copied); err != nil || u == old {
		return err
	}
	return b.fleet.Store.SwapUnsynced(ctx, old, u)
}

func (b Rebuilds) partialCopy(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server, copied gtid.Set) (err error) {
	old := b.fleet.Now().Partial(s.UUID)
	if !old.Exists() {
		return nil
	}
	p := old
	if p.Rebuild, err = b.nextRebuild(ctx, c, old.Rebuild, copied); err != nil || p == old {
		return err
	}
	if _, err = c.Exec(ctx, "STOP REPLICA"); err != nil { // its next dump would replace the mark
		return err
	}
	return b.fleet.Store.SwapPartial(ctx, old, p)
}

// Unmark removes the mark of a rebuilt server. It returns ErrNeedsCopy for one that is still partial.
func (b Rebuilds) Unmark(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server) error {
	p := b.fleet.Now().Partial(s.UUID)
	switch partial, err := StillPartial(ctx, c, p); {
	case err != nil || p.ID == "":
		return err
	case partial:
		return fmt.Errorf("%w: %s", roster.ErrNeedsCopy, p.Reason().Finding(s.Name).Line())
	}
	return b.fleet.Store.SwapPartial(ctx, p, roster.Partial{})
}

func (b Rebuilds) filteredCopy(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server, copied gtid.Set) (err error) {
	old := b.fleet.Now().Filtered(s.UUID)
	if !old.Exists() {
		return nil
	}
	x := old
	if x.Rebuild, err = b.nextRebuild(ctx, c, old.Rebuild, copied); err != nil || x == old {
		return err
	}
	return b.fleet.Store.SwapFiltered(ctx, old.UUID, old, x)
}

// UnmarkFiltered removes the mark of a server that has got the copy of a rebuild.
func (b Rebuilds) UnmarkFiltered(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server) error {
	old := b.fleet.Now().Filtered(s.UUID)
	if rebuilt, err := isRebuilt(ctx, c, old.Rebuild); !rebuilt {
		return err
	}
	if err := b.fleet.Store.SwapFiltered(ctx, old.UUID, old, roster.Filtered{}); !errors.Is(err, roster.ErrChanged) {
		return err
	}
	return nil // the leader was quicker, and has found a filter again
}

// endsDifference reports whether a copy ends a difference of its recipient. The server with the finding may get it
// from any donor, whose own doubts it then inherits. The other server must get it from that one, as the source.
func endsDifference(d roster.Difference, to, donor, source string) bool {
	return d.UUID == to || d.UUID == donor && donor == source
}

// differenceCopy adds a rebuild to the differences that it will end.
func (b Rebuilds) differenceCopy(
	ctx context.Context, c mysqlctl.Conn, s, donor mysqlctl.Server, copied gtid.Set,
) (err error) {
	for _, old := range b.fleet.Now().Differences(s.UUID) {
		d := old
		switch {
		case endsDifference(d, s.UUID, donor.UUID, mysqlctl.UUIDOf(b.fleet.Stream.Status().Source)):
			if d.Recipient != s.UUID {
				d.Recipient, d.Rebuild = s.UUID, roster.Rebuild{}
			}
			if d.Rebuild, err = b.nextRebuild(ctx, c, d.Rebuild, copied); err != nil {
				return err
			}
		case d.Recipient == s.UUID: // an earlier attempt had another donor
			d.Recipient, d.Rebuild = "", roster.Rebuild{}
		}
		if err := b.fleet.Store.SwapDifference(ctx, old, d); err != nil {
			return err
		}
	}
	return nil
}

// EndDifferences removes the differences that a rebuild of a server has ended. No copy may be running.
func (b Rebuilds) EndDifferences(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server) error {
	for _, d := range b.fleet.Now().Differences(s.UUID) {
		if d.Recipient != s.UUID {
			continue
		}
		arrived, err := isRebuilt(ctx, c, d.Rebuild)
		if err != nil {
			return err
		}
		var rest roster.Difference
		if !arrived { // once its binlog has expired, a restart would look like that copy
			rest = d
			rest.Recipient, rest.Rebuild = "", roster.Rebuild{}
		}
		if err := b.fleet.Store.SwapDifference(ctx, d, rest); err != nil {
			return err
		}
	}
	return nil
}
