package restore

import (
	"context"
	"errors"
	"fmt"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// checked is what the checks before a replay have found, apart from obstacles.
type checked struct {
	// again has the XA PREPARE of each transaction that was open during the backup. The server has
	// its GTID without its changes.
	again    gtid.Set
	warnings []string
	doubts   []string // about the backup
}

// check adds to found why a server cannot replay the binlog up to a place.
func (r *Restorer) check(
	ctx context.Context, c mysqlctl.Conn, st looked, to stream.Place, found *obstacles,
) (k checked, err error) {
	origin, err := c.Origin(ctx)
	if err != nil {
		return k, err
	}
	if err := r.checkHistory(st); err != nil {
		return k, err
	}
	backup, known := st.how.Backup, r.known()
	if foreign := backup.GTIDs.Subtract(known); !foreign.IsEmpty() && !st.replaying() {
		return k, refuse("use a backup of this cluster's source or of its replicas",
			"the backup has transactions that kingbus never had: %s", brief(foreign))
	}
	if k.doubts, err = leftovers(ctx, c, st, origin); found.note(err) != nil {
		return k, err
	}
	if own := st.OwnLogged; !own.IsEmpty() {
		return k, neverHad(own, known)
	}
	if err := backup.confirm(st, origin, known); err != nil {
		found.add(err)
		if !backup.GTIDs.IsEmpty() { // the other checks are for the server after the correction
			st.Executed = backup.GTIDs
		} else if st.Executed.IsEmpty() {
			return k, nil
		}
	}
	if err := r.checkHistory(st); err != nil { // with the GTIDs of the backup
		return k, err
	}
	if err := found.note(r.checkSkip(ctx, st, to)); err != nil {
		return k, err
	}
	if err := r.fits(ctx, st, to); err != nil || st.left(to) == 0 {
		return k, err
	}
	if err := r.reaches(ctx, st, to); err != nil || st.replaying() {
		return k, err
	}
	if err := r.checkDomains(ctx, st); err != nil {
		return k, err
	}
	err = r.checkBeginning(ctx, c, st, origin, &k)
	return k, err
}

// checkDomains refuses a MariaDB whose position is at no single place of the binlog. mariadb-backup
// records gtid_current_pos, which ignores transactions that a source has logged with another
// server_id. The server would apply those twice.
func (r *Restorer) checkDomains(ctx context.Context, st looked) error {
	if !st.maria || st.how.Backup.AsServer || st.Executed.IsEmpty() {
		return nil
	}
	first, err := r.Binlog.Find(ctx, stream.Target{Executed: st.Executed})
	if err != nil || r.whole(first).Executed.ContainsSet(st.Executed) {
		return err
	}
	return refuse("get the position from the server that was backed up: SELECT BINLOG_GTID_POS(file, position), with "+
		"those of the backup. Set gtid_slave_pos to it, and give --backup-gtids "+AsServer,
		"the position %s may be wrong for a domain: it lacks the transaction at %s, but has later ones",
		brief(st.Executed), first.Position)
}

// leftovers refuses a server that has tables from before a dump was loaded. A dump replaces only its
// own tables. A table that was created after the backup would keep its rows, and get them again.
func leftovers(ctx context.Context, c mysqlctl.Conn, st looked, origin mysqlctl.Origin) ([]string, error) {
	justLoaded := origin.Stated && origin.HasTables && !st.Executed.IsEmpty() && st.Executed.Equal(origin.Purged)
	if !justLoaded || st.replaying() || st.how.Backup.AsServer {
		return nil, nil
	}
	old, err := c.Leftovers(ctx)
	switch {
	case err != nil:
		return nil, err
	case old.Hidden:
		return []string{"it is unknown whether the server has tables from before the backup was loaded, because the " +
			"account lacks REFERENCES ON *.*"}, nil
	case len(old.Tables) == 0:
		return nil, nil
	case !old.Certain:
		return []string{"these tables may be older than the load of the backup, and would then get rows twice: " +
			some(old.Tables)}, nil
	}
	return nil, refuse("load the backup into an empty server. If the source never had these tables, or if they are "+
		"part of the backup, give --backup-gtids "+AsServer,
		"it has tables that are older than the load of the backup, and could get rows twice: %s", some(old.Tables))
}

// some returns the first names of a list.
func some(names []string) string { return input.Some(names, 10) }

// fits refuses a server that has other transactions than those before a place.
func (r *Restorer) fits(ctx context.Context, st looked, place stream.Place) error {
	more := st.Executed.Subtract(place.Executed).Subtract(r.importsUpTo(place).GTIDs())
	if more.IsEmpty() {
		return nil
	}
	if own := more.Subtract(r.known()); !own.IsEmpty() {
		return neverHad(own, r.known())
	}
	when := ""
	newest, err := r.Binlog.Find(ctx, stream.Target{Executed: st.Executed})
	if err == nil && !newest.Time.IsZero() {
		when = fmt.Sprintf(": its data are from %s", timeText(newest.Time))
	}
	return refuse("use an older backup, or a later moment",
		"the backup is newer than this moment%s. It already has %s", when, brief(more))
}

// left returns how many transactions the server lacks before a place. For a MariaDB, it counts
// sequence numbers, which can have gaps.
func (st looked) left(place stream.Place) (n uint64) {
	if !st.maria {
		return place.Executed.Subtract(st.Executed).Count()
	}
	for _, last := range place.Executed.Position().All() {
		domain, _, _ := last.SID.Maria()
		if has, _ := st.Executed.Position().Last(domain); has != last {
			n += uint64(max(1, last.GNO-has.GNO))
		}
	}
	return n
}

// available returns nil if kingbus has everything that follows the backup on a server.
func (r *Restorer) available(ctx context.Context, st looked) error {
	in, err := catalogue.Await(ctx, func() (catalogue.Reader, error) { return r.seek(ctx, st) })
	const lost = "kingbus cannot send all transactions after this backup"
	var purged *stream.PurgedError
	switch {
	case err == nil && st.Executed.IsEmpty():
		return errors.Join(in.Close(), r.beginsWithGTIDs(ctx))
	case err == nil:
		return in.Close()
	case errors.Is(err, stream.ErrPurged) && st.Executed.IsEmpty():
		return refuse("restore a backup first. If there is one, give --backup-gtids with its file", "%w",
			reworded{err, "the server has no GTIDs, and kingbus no longer has the oldest transactions"})
	case errors.As(err, &purged):
		return refuse("use a newer backup", "%w. The first ones that are missing: %s", reworded{err, lost},
			brief(purged.Missing))
	case errors.Is(err, stream.ErrPurged):
		return refuse("use a newer backup", "%w", reworded{err, lost})
	}
	return err
}

func brief(s gtid.Set) string {
	const most = 300
	return s.Brief(most)
}
