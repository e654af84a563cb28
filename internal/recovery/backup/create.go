package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/disaster"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/stream"
)

// CreateConfig describes a new backup. It needs either From or FromDir.
type CreateConfig struct {
	// From are the servers of which one is copied. If that fails, the next best one is.
	From []mysqlctl.Server
	// Dialer verifies these servers, and logs in. It may be nil.
	Dialer *dialer.Dialer
	// FromDir is a copy of a data directory, which is changed. Options are the variables that it needs.
	FromDir string
	Options map[string]string
	// Mysqld, RunAs and WorkDir are the flags for the scratch server.
	Mysqld, RunAs, WorkDir string
	// Room may be nil.
	Room *Room
	// History is that of the copy, or 0 to find it out.
	History int
	// Bandwidth limits the copy of a server, in bytes per second. 0 sets no limit.
	Bandwidth uint64
	// Wait limits each wait for the archive.
	Wait time.Duration
	// ResumeWithin lets Create upload a kept copy of up to this age, instead of a new one.
	ResumeWithin time.Duration
	// OnceWithin lets Create leave the copy of a server to another machine with this setting, whose backup has begun
	// at most that long ago. Create then returns a *MadeElsewhere. 0 always copies.
	OnceWithin time.Duration
	// Unwanted reports whether the operator has cancelled the backup, so that its copy need not stay. It may be nil.
	Unwanted func() bool
	// Open reads the archive as it is now.
	Open     func(context.Context) (*Archive, error)
	Progress Progress
	Warn     func(text string)
	// Refuse gets the Manifest.Doubt of a backup if that is known in advance. The source is copied all the same,
	// because a site must not stay without backups, and no other server is known to be better. It may be nil.
	Refuse func(doubt string) error
	// Failed stores the record of a failure: see Record. It may be nil.
	Failed func(context.Context, backups.Failure) error
}

// creation is one run of Create.
type creation struct {
	CreateConfig
	to      *backups.Upload
	archive *Archive // nil until it is needed
	work    *scratch.Dir
	// failed names the servers whose copies have failed in this run.
	failed []string
	// server describes the scratch server on the copy.
	server scratch.Config
	// uuid is that of the copied server, or "" if it is unknown.
	uuid string
	// before are transactions that the copy must have. told is the position of a MariaDB copy.
	before gtid.Set
	told   gtid.Set
	// unlogged means that the copy is a snapshot of a running MySQL, without its binlog.
	unlogged bool
	// snapshot means that the copy is of a running server, and that no tool has made it. innoDB means that InnoDB has
	// told its GTIDs, and short that its binlog had lost its end.
	snapshot, innoDB, short bool
	// logged are the GTIDs in the binlog of a MySQL's snapshot.
	logged gtid.Set
	// last are the last transactions in the binlog of a user's copy.
	last []logged
	// settings is what is known about the server of a user's copy.
	settings knownSettings
	// toReplay is the size of the binlog that a restore in place will replay.
	toReplay uint64

	manifest backups.Manifest
	details  backups.Details
}

// Create makes a backup: it gets a copy, starts it, finds its place in the archive, reads all its tables,
// shuts it down, and stores it. The backup counts only if Create returns no error.
func Create(ctx context.Context, to *backups.Upload, cfg CreateConfig) (_ backups.Manifest, err error) {
	c := &creation{CreateConfig: cfg, to: to}
	defer c.close()
	defer func() {
		if errors.As(context.Cause(ctx), new(*NoRoom)) && c.Room.low(c.WorkDir) {
			c.removeKept() // otherwise, an old copy could end each later backup
		}
	}()
	if k, found := c.takeRecent(ctx); found {
		return c.upload(ctx, k)
	}
	if c.server.Program, err = scratch.Find(ctx, c.Mysqld); err != nil {
		return backups.Manifest{}, err
	}
	if warning := scratch.Unconfined(); warning != "" {
		c.Warn(warning)
	}
	if c.FromDir == "" {
		err = c.copyAny(ctx)
	} else if err = c.takeDirectory(ctx); err == nil {
		err = c.explainCorrupt(c.read(ctx))
	}
	if err == nil {
		err = errors.Join(c.closeArchive(), os.RemoveAll(filepath.Join(c.server.DataDir, "#clone")),
			scratch.RemoveFiles(c.server.DataDir, machineFiles...))
	}
	if err != nil {
		return backups.Manifest{}, Explain(err)
	}
	k, err := c.keep()
	if err != nil {
		return backups.Manifest{}, fmt.Errorf("prepare the upload: %w", err)
	}
	return c.upload(ctx, k)
}

// close removes the temporary files.
func (c *creation) close() {
	if err := errors.Join(c.closeArchive(), c.work.Remove()); err != nil {
		c.Warn("temporary files remain: " + err.Error())
	}
}

// machineFiles belong to the original server or to the tool that has copied it. A restored server must not
// have them.
var machineFiles = []string{
	"mysqld-auto.cnf*", "*.pem", "*.pid", "*.err", "*.sock.lock", "*-slow.log", "grastate.dat", "gvwstate.dat",
	"galera.cache", "xtrabackup_*", "mariadb_backup_*", "backup-my.cnf", restoredFile,
}

// begin checks the version, and creates the work directory. The owner of data runs the scratch server.
func (c *creation) begin(version, data string) (err error) {
	p := c.server.Program
	if err := p.Opens(version); err != nil {
		return err
	}
	if have := scratch.Release(p.Version); have != scratch.Release(version) {
		c.Warn(fmt.Sprintf("the data are of %s, but a restore will need %s, which is installed here",
			scratch.Release(version), have))
	}
	if c.server.Owner, err = scratch.FindOwner(c.RunAs, data); err != nil {
		return err
	}
	c.removeKept() // only now, so that a refused backup leaves them
	if c.work, err = scratch.NewDir(c.WorkDir, c.server.Owner); err != nil {
		return fmt.Errorf("--work-dir: %w", err)
	}
	c.server.TempDir = c.work.Path
	return nil
}

// read runs the scratch server on the copy, and completes the manifest.
func (c *creation) read(ctx context.Context) (err error) {
	c.Progress("starting the copy", "", 0, 0)
	s, err := scratch.Start(ctx, c.server)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := c.settle(ctx, s); err != nil {
		return err
	}
	if err := c.awaitArchive(ctx, func(a *Archive) error { return c.doubtRecords(ctx, a) }); err != nil {
		return err
	}
	m := &c.manifest
	if m.Doubt != "" {
		c.Warn("the backup " + backups.DoubtText(m.Doubt))
	}
	if err := s.On(ctx, func(conn mysqlctl.Conn) error { return c.describe(ctx, s, conn) }); err != nil {
		return err
	}
	if c.details.Checksums, err = checksums(ctx, s, nil, c.Progress); err != nil {
		return err
	}
	c.Progress("shutting the copy down", "", 0, 0)
	if err := s.Stop(ctx); err != nil {
		return err
	}
	m.Pages, err = verifyDirectory(ctx, c.server.DataDir, *m, c.Progress)
	return err
}

// settle finds the place of a started copy in the archive, and fills its gaps. The manifest then has that place, and
// the doubt. It reads no table in full.
func (c *creation) settle(ctx context.Context, s *scratch.Server) error {
	copied := time.Now()
	var set gtid.Set
	err := s.On(ctx, func(conn mysqlctl.Conn) (err error) {
		if err := repairLogTables(ctx, conn); err != nil {
			return err
		}
		set, err = c.examine(ctx, conn)
		return err
	})
	if err != nil {
		return err
	}
	var fit restore.Fit
	err = c.awaitArchive(ctx, func(a *Archive) (err error) {
		if fit, err = a.Fit(ctx, set, c.History); err == nil {
			err = cmp.Or(a.checkWhole(ctx, c.uuid), c.compareLast(ctx, a))
		}
		if err == nil && c.uuid != "" {
			err = c.judgeRelaxed(ctx, a, &donor{state: instance.State{UUID: c.uuid}}, a.status())
		}
		return err
	})
	if err == nil && !fit.Exact {
		err = c.fillGaps(ctx, s, set, fit)
	}
	if err == nil && !fit.Executed.ContainsSet(c.logged) {
		fit, err = c.recommit(ctx, s, fit.Executed)
	}
	if err != nil {
		return err
	}
	m := &c.manifest
	m.GTIDs, m.History, m.Position, m.Committed = fit.Executed, fit.History, fit.Position, cmp.Or(fit.Time, copied)
	m.Next, m.Doubt = fit.Next.UTC(), cmp.Or(m.Doubt, c.settings.doubt(fit.Next))
	return c.doubtMark(ctx, s)
}

// describe records the plugins, the keys and the events that a restore of the copy needs.
func (c *creation) describe(ctx context.Context, s *scratch.Server, conn mysqlctl.Conn) error {
	inactive, err := s.Inactive(ctx, conn)
	if err != nil {
		return err
	}
	if len(inactive) > 0 {
		c.Warn("these plugins do not start in the scratch server, so a replay stops where it needs them: " +
			firstNames(inactive))
	}
	c.manifest.Plugins = maps.Clone(c.server.Plugins)
	maps.DeleteFunc(c.manifest.Plugins, func(name, library string) bool {
		return library == "" || slices.Contains(inactive, name)
	})
	if c.manifest.Keyring, err = neededKeyring(ctx, conn, c.server.DataDir); err != nil {
		return err
	}
	return c.noteEvents(ctx, conn)
}

// fillGaps brings a copy with a GTID set to the boundary of its fit.
func (c *creation) fillGaps(ctx context.Context, s *scratch.Server, has gtid.Set, fit restore.Fit) error {
	goal, err := c.archive.restorer.Locate(ctx, restore.Moment{Target: stream.Target{Position: fit.Position}})
	if err != nil {
		return err
	}
	if c.short {
		if err := c.passStatements(ctx, s, goal, &has); err != nil {
			return err
		}
	}
	uuid := c.uuid
	if c.innoDB { // it has no rows without their GTIDs
		uuid = ""
	}
	statement, err := goal.FirstStatement(ctx, has)
	if err = cmp.Or(err, judgeGaps(uuid, fit.Executed.Subtract(has), statement)); err != nil {
		if c.snapshot && errors.As(err, new(refusal)) {
			err = fmt.Errorf("the snapshot has later transactions than %s, and it is unknown whether it has their "+
				"changes. Use another snapshot", fit.Executed.Subtract(has).Brief(shownGTIDs))
		}
		return err
	}
	return c.replayTo(ctx, s, has, goal)
}

// recommit replays the end of a snapshot's binlog, which its recovery has rolled back. Clients may have seen these
// commits, because InnoDB syncs only their first phase.
func (c *creation) recommit(ctx context.Context, s *scratch.Server, has gtid.Set) (fit restore.Fit, _ error) {
	c.logged.AddSet(has)
	var goal restore.Goal
	err := c.awaitArchive(ctx, func(a *Archive) (err error) {
		if fit, err = a.Fit(ctx, c.logged, c.History); err == nil {
			goal, err = a.restorer.Locate(ctx, restore.Moment{Target: stream.Target{Position: fit.Position}})
		}
		return err
	})
	if err != nil {
		return fit, err
	}
	return fit, c.replayTo(ctx, s, has, goal)
}

// replayTo brings a copy with a GTID set to a goal.
func (c *creation) replayTo(ctx context.Context, s *scratch.Server, has gtid.Set, goal restore.Goal) error {
	copied := backups.Manifest{Began: time.Now().UTC(), GTIDs: has, TimeZone: c.manifest.TimeZone}
	if err := checkZone(ctx, copied, goal, c.Progress); err != nil {
		return err
	}
	if err := checkServerZone(ctx, s, copied, goal, c.Progress); err != nil {
		return err
	}
	doubts, err := c.archive.replay(ctx, s, goal, c.Progress)
	for _, text := range doubts.Texts() {
		c.Warn(text)
		c.manifest.Doubt = cmp.Or(c.manifest.Doubt, text)
	}
	return err
}

// examine judges the started copy, and returns its transactions. The donor may have changed since its check.
func (c *creation) examine(ctx context.Context, conn mysqlctl.Conn) (set gtid.Set, _ error) {
	st, err := instance.Need(ctx, conn, instance.Settings|instance.GTIDs|instance.Privileges|instance.Tables|
		instance.Files)
	if err != nil {
		return set, err
	}
	c.manifest.Server.Version, c.manifest.Options = st.Version, c.server.Options
	if err = cmp.Or(judgeCopy(st, c.FromDir != ""), c.judgeEngines(st)); err != nil {
		return set, err
	}
	if len(st.Storage.Encrypted) > 0 && scratch.Keyring(c.server.DataDir) == "" {
		return set, fmt.Errorf("it has encrypted data (%s), and no keys: "+
			"see docs/security.md#backups-of-encrypted-tablespaces",
			firstNames(st.Storage.Encrypted))
	}
	if err := judgeUndo(ctx, conn, st.Variables["datadir"]); err != nil {
		return set, err
	}
	set = st.Executed
	if conn.MariaDB() {
		set = positionSet(gtid.Progress{Logged: c.told, Applied: st.Applied})
		// A copy of a source does not know its position.
		_, err = conn.Exec(ctx, "SET GLOBAL gtid_slave_pos = "+instance.Literal(set.Position().String()))
	} else if lost := c.before.Subtract(set); !lost.IsEmpty() {
		return set, fmt.Errorf("the copy lacks transactions that %s had before: %.200s. If that server was reset "+
			"or rewound meanwhile, run the command again", c.manifest.Server.Name, lost.Line())
	}
	if err == nil && set.IsEmpty() {
		err = errNoTransactions
	}
	return set, err
}

var errNoTransactions = errors.New("it has no GTIDs, so no replay could begin there. Run `kingbus server prepare`, " +
	"and commit a transaction at the source")

// positionSet returns the position of a MariaDB as a set.
func positionSet(p gtid.Progress) gtid.Set { return gtid.FromBinlogState(p.Position().All()) }

// awaitArchive calls judge with ever newer views of the archive, while it returns restore.ErrUnarchived.
func (c *creation) awaitArchive(ctx context.Context, judge func(*Archive) error) (err error) {
	c.Progress("comparing with the archive", "", 0, 0)
	if err := c.closeArchive(); err != nil {
		return err
	}
	c.archive, err = Await(ctx, c.openOrExplain, c.Wait, c.explained(judge))
	if errors.Is(err, disaster.ErrNoFiles) {
		return fmt.Errorf("after %s, %w. `kingbus status` shows whether the cluster follows a source", c.Wait, err)
	}
	if errors.Is(err, restore.ErrUnarchived) {
		return fmt.Errorf("after %s, %w. They are errant transactions, or the archive is behind: "+
			"`kingbus check` shows which. Copy another server, or give a longer --wait", c.Wait, err)
	}
	return err
}

// openOrExplain opens the archive, and shows why a new archive makes the command wait.
func (c *creation) openOrExplain(ctx context.Context) (*Archive, error) {
	a, err := c.Open(ctx)
	if errors.Is(err, disaster.ErrNoFiles) {
		c.showWait(err)
	}
	return a, err
}

// explained returns a judge that shows once why the wait is longer than the usual lag of an archive.
func (c *creation) explained(judge func(*Archive) error) func(*Archive) error {
	const usualViews = 5 // Await needs about 8 s for them
	views := 0
	return func(a *Archive) error {
		err := judge(a)
		views++
		if views == usualViews+1 && errors.Is(err, restore.ErrUnarchived) {
			c.showWait(err)
		}
		return err
	}
}

func (c *creation) showWait(cause error) {
	c.Progress(fmt.Sprintf("waiting for up to %s (--wait), because %v", c.Wait, cause), "", 0, 0)
}

func (c *creation) closeArchive() error {
	a := c.archive
	c.archive = nil
	if a == nil {
		return nil
	}
	return a.Close()
}
