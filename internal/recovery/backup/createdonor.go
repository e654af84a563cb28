package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/datacopy"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// donor is a server that may be copied.
type donor struct {
	mysqlctl.Server
	state instance.State
	files instance.Storage
	// changed and defaults are the Variables and the Defaults of backups.Details.
	changed, defaults map[string]string

	plugins instance.Libraries
	tls     bool
	zone    string
	seen    time.Time // after its state was read
	started int64     // the mysqlctl.Conn.StartTime
	// followed is the source that the archive names.
	followed stream.Source
	// isSource means that noteRole has found it to be the source.
	isSource bool
	// differs and unproven are the results of doubtsOf. lacks describes its missing objects, or is "".
	differs, unproven, lacks string
	// intended is that of the table of reasons.
	intended []string
	// outranked means that only another machine can copy a better donor.
	outranked bool
}

// The ranks of donors. A copy loads its donor, but an old copy is of less use.
const (
	currentReplica = iota
	writableSource
	staleServer
)

func (d *donor) rank() int {
	const ranks = staleServer + 1
	switch own := cmp.Or(d.differs, d.lacks); {
	case own == "" && d.unproven == "":
		return d.freshness()
	case own == "":
		return ranks + d.freshness()
	case d.freshness() == writableSource: // if all have a doubt, it has the rows that applications see
		return 2 * ranks
	}
	return 2*ranks + 1 + d.freshness()
}

func (d *donor) freshness() int {
	switch st := d.state; {
	case st.Replicating && st.Channel.Lag()+st.Channel.Delay() < backups.MaxLag:
		return currentReplica
	case st.Channel == nil && !st.ReadOnly:
		return writableSource
	}
	return staleServer
}

// errElsewhere is no cause for a warning, so that all machines can have the same list of servers.
var errElsewhere = errors.New("mariadb-backup reads the server's files, so run this command on its machine")

// chooseDonor returns the best server that has no obstacle.
func (c *creation) chooseDonor(ctx context.Context) (*donor, error) {
	var all, fit []*donor
	var refusals noDonor
	var elsewhere []*donor // on other machines
	for _, s := range c.From {
		c.Progress("checking "+s.Name, "", 0, 0)
		d := &donor{Server: s}
		all = append(all, d)
		err := mysqlctl.Patiently(c.Dialer).On(ctx, s, func(conn mysqlctl.Conn) error { return c.look(ctx, conn, d) })
		if slices.Contains(c.failed, s.Name) { // only its time zone still counts
			continue
		}
		if errors.Is(err, errElsewhere) {
			elsewhere = append(elsewhere, d)
		}
		if wire.LoginDenied(err) {
			err = fmt.Errorf("%w. Check the password. If the account is missing, `kingbus server prepare --backups` "+
				"creates it", err)
		}
		if err != nil {
			refusals = append(refusals, refusedDonor{s.Name, err})
			continue
		}
		fit = append(fit, d)
	}
	rivals := slices.Concat(fit, elsewhere)
	if len(fit) > 0 {
		err := c.copy.AwaitArchive(ctx, func(a *archived.Archive) error { return markDiffering(ctx, a, rivals...) })
		if err != nil {
			return nil, err
		}
	}
	byRank := func(a, b *donor) int { return cmp.Compare(a.rank(), b.rank()) }
	for left := slices.Clone(fit); len(left) > 0; {
		slices.SortStableFunc(left, byRank)
		d := left[0]
		left = left[1:]
		err := c.copy.AwaitFurther(ctx, func(a *archived.Archive) error { return c.compareDonor(ctx, a, d) })
		if err != nil {
			refusals = append(refusals, refusedDonor{d.Name, fmt.Errorf("%s: %w", d.Name, err)})
			continue
		}
		if d.lacks == "" {
			if d.lacks = c.missingAt(ctx, d, all); d.lacks != "" { // another server may be better now
				left = append(left, d)
				continue
			}
		}
		if m := &c.copy.Manifest; m.Doubt == "" {
			m.Doubt, m.Recorded = cmp.Or(d.lacks, d.differs), d.lacks == "" && d.differs != ""
		}
		for _, err := range refusals.Unwrap() {
			if !errors.Is(err, errElsewhere) {
				c.Warn("not copied: " + err.Error())
			}
		}
		for _, other := range fit {
			if why := cmp.Or(other.lacks, other.differs, other.unproven); why != "" && other.rank() > d.rank() {
				c.Warn("not copied: " + other.Name + ": " + why)
			}
		}
		if d.freshness() == staleServer && d.state.Channel != nil {
			c.Warn(d.Name + " does not replicate, or is far behind, so the backup has old data")
		}
		zone, warning := commonZone(all)
		c.copy.Manifest.TimeZone = zone
		if warning != "" {
			c.Warn(warning)
		}
		d.outranked = slices.ContainsFunc(elsewhere, func(other *donor) bool { return other.rank() < d.rank() })
		return d, nil
	}
	return nil, refusals
}

// look reads the state of a donor, and judges it.
func (c *creation) look(ctx context.Context, conn mysqlctl.Conn, d *donor) (err error) {
	st := &d.state
	*st, err = instance.Read(ctx, conn, instance.Settings|instance.GTIDs|instance.Channels|instance.Privileges|
		instance.Tables|instance.Group)
	if err != nil {
		return err
	}
	if d.zone, err = instance.ReadZone(ctx, conn); err != nil { // also of a server that cannot be copied
		return err
	}
	if here, _ := os.Hostname(); st.MariaDB() && here != st.Variables["hostname"] {
		return fmt.Errorf("%w, which is %s and not %s", errElsewhere, st.Variables["hostname"], here)
	}
	status, err := instance.Show(ctx, conn, "SHOW SESSION STATUS LIKE 'Ssl_cipher'")
	if err != nil {
		return err
	}
	if err := st.Add(ctx, conn, instance.Files); err != nil {
		return err
	}
	d.files, d.plugins, d.tls = st.Storage, st.Libraries, status["ssl_cipher"] != ""
	backup := health.Backup{Plain: !c.to.Encrypted(), NoTLS: !d.tls}
	if err := judgeDonor(*st, c.copy.Server.Program, backup); err != nil {
		return err
	}
	if d.started, err = conn.StartTime(ctx); err != nil {
		return err
	}
	err = d.readVariables(ctx, conn)
	d.seen = time.Now()
	return err
}

// clockError is how much the clocks of this machine and of the cluster may differ.
const clockError = 30 * time.Second

// judgeGTIDs refuses a donor with transactions that the archive will never have. complete is the time until which
// the archive has everything.
func (d *donor) judgeGTIDs(now stream.Status, complete time.Time) error {
	st := d.state
	errant := archived.Unarchived(now, st)
	own := history.Wrote(st.UUID, errant) || slices.ContainsFunc(errant.SIDs(), st.Owns)
	replica := st.Channel != nil && !st.Channel.Foreign() && st.ServerID != now.Source.ServerID
	if own && replica || !errant.IsEmpty() && complete.After(d.seen.Add(clockError)) {
		return datacopy.Refuse("it has errant transactions", fmt.Errorf("it has errant transactions: %s. See "+
			"docs/errant-transactions.md, or copy another server", errant.Brief(archived.ShownGTIDs)))
	}
	return nil
}

// checkTrusted returns an error for a donor whose data the cluster distrusts. The archive has no record of an
// unfinished rewind: see errUnattached.
func checkTrusted(ctx context.Context, a *archived.Archive, st instance.State, now stream.Status) error {
	state, err := a.State(ctx)
	if err != nil && !errors.Is(err, archive.ErrNoState) {
		return err
	}
	// The position of a MariaDB's copy no longer shows removed transactions.
	seen := roster.Observed{Removed: roster.RewoundIn(now, st.Executed)}
	reasons := roster.Read(meta.Settings{Values: state.Settings}).Distrust(mysqlctl.Server{UUID: st.UUID}, seen)
	if st.UUID == mysqlctl.UUIDOf(now.Source) { // whatever the source lacks, it needs backups
		reasons.Filtered = health.Filtered{}
	}
	if err := reasons.Gate(health.BlocksBackup, "NAME", st.MariaDB()).Refusal(); err != nil {
		return fmt.Errorf("%w. Meanwhile, copy another server", err)
	}
	return nil
}

// compareDonor returns nil if a copy of the donor would have a place in the archive. It then sets the history
// of the copy if the donor shows that.
func (c *creation) compareDonor(ctx context.Context, a *archived.Archive, d *donor) error {
	st, now := d.state, a.Catalogue().Status()
	if err := checkTrusted(ctx, a, st, now); err != nil {
		return err
	}
	c.copy.Manifest.Doubt, c.copy.Manifest.Recorded = "", false // of another donor, or of an older view
	if err := c.judgeRelaxed(ctx, a, d, now); err != nil {
		return err
	}
	if err := d.judgeGTIDs(now, a.Restorer.Ending.Complete); err != nil {
		return err
	}
	if err := a.Covers(st); err != nil { // the position of a MariaDB does not show all of them
		return err
	}
	if err := judgePosition(now, st); err != nil {
		return err
	}
	followed := st.UUID == now.Source.UUID || st.MariaDB() && st.ServerID == now.Source.ServerID
	if st.ReadOnly && st.Channel == nil && !followed {
		return errUnattached
	}
	n := c.copy.History
	if n == 0 && (followed || st.Replicating && !st.Channel.Foreign()) {
		n = now.Histories.Current()
	}
	set := st.Executed
	if st.MariaDB() {
		set = datacopy.PositionSet(st.Progress())
	}
	// A running MariaDB does not show all its domains at the same moment.
	if !st.MariaDB() || len(set.SIDs()) == 1 {
		if _, err := a.Fit(ctx, set, n); err != nil {
			return err
		}
	}
	c.copy.History, d.followed = n, now.Source
	return c.noteRole(ctx, a, d, now.Source)
}

// judgePosition refuses a replica that may have data without their GTIDs. A replay would apply those twice.
func judgePosition(now stream.Status, st instance.State) error {
	if st.Channel == nil || !st.MariaDB() && st.UUID == now.Source.UUID || st.ServerID == now.Source.ServerID {
		return nil
	}
	at := health.Mark{UUID: now.Source.UUID, Executed: now.Executed.Subtract(now.Imports.GTIDs())}
	return health.OfPosition(st, at).Refusal()
}

// commonZone returns the zone of the servers that have shown theirs. It returns "" and a warning if they differ,
// because each of them can be the source.
func commonZone(servers []*donor) (zone, warning string) {
	first := ""
	for _, d := range servers {
		switch {
		case d.zone == "" || d.zone == zone:
		case zone == "":
			first, zone = d.Name, d.zone
		default:
			return "", fmt.Sprintf("%s and %s have different time zones (%s and %s in January and July). So a replica "+
				"can store other times than its source, and a restore may demand TZ. Give all machines the same zone",
				first, d.Name, zone, d.zone)
		}
	}
	return zone, ""
}
