package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/series"
	"kingbus/internal/storage/stream"
)

// A restore in place takes the writable clone of a snapshot instead of a backup. The user may name a directory that
// has the last copy of some commits. So the restore makes each check that needs no server before its first change,
// and deletes no data. It never reads a whole table, because a cloud volume loads its blocks on first use.

// Clone describes a restore in place.
type Clone struct {
	Dir string
	// Confirmed allows the data directory of this machine's server.
	Confirmed bool
	// Options are variables of the original server.
	Options map[string]string
	// Wait limits each wait for the archive.
	Wait time.Duration
	// Say prints a line for the operator.
	Say func(text string)
}

// inPlace is the state of a choice that has a Clone.
type inPlace struct {
	target
	files handed
	copy  creation
	// located is the view of the archive in which the goal was found.
	located *restore.Restorer
	changed bool
}

// restoreInPlace is RestoreInto for a clone.
func (a *Archive) restoreInPlace(ctx context.Context, r Request, into Into) (o Outcome, err error) {
	u, err := findUnit(ctx, into.Unit)
	if err != nil {
		return o, err
	}
	c, p, err := a.planClone(ctx, r, &into)
	defer c.clone.close()
	o = Outcome{Dir: into.Dir, Owner: c.owner.Name, Plan: p, Doubts: p.Doubts}
	if err == nil {
		err = r.refuse(p)
	}
	if err != nil || into.DryRun {
		return o, err
	}
	if err := u.hold(ctx); err != nil {
		return o, err
	}
	future := findFuture(ctx, into, c.program, a.status())
	if err := c.fill(ctx, &c.clone.target, future, &o); err != nil {
		return o, c.clone.failed(ctx, err)
	}
	if o.OldFiles, err = c.clone.leave(); err != nil {
		o.Warnings = append(o.Warnings, err.Error())
	}
	o.Done = true
	err = future.start(ctx, u, r.Progress, &o)
	return o, err
}

// startClone is Start for a clone. No server can start on the clone afterwards.
func (a *Archive) startClone(ctx context.Context, r Request) (*Restored, error) {
	c, p, err := a.planClone(ctx, r, nil)
	if err == nil {
		err = r.refuse(p)
	}
	var restored *Restored
	if err == nil {
		restored, err = c.restoreClone(ctx, p)
	}
	if err != nil {
		defer c.clone.close()
		return nil, c.clone.failed(ctx, err)
	}
	restored.release = c.clone.close
	return restored, nil
}

// planClone locks a clone, and makes all checks that need no server. into is nil unless a server will start on the
// result. Call c.clone.close, also after an error.
func (a *Archive) planClone(ctx context.Context, r Request, into *Into) (c *choice, p Plan, err error) {
	c = &choice{Request: r, from: a, clone: &inPlace{}}
	c.Progress("checking the clone", "", 0, 0)
	if err := c.judgeClone(ctx, into); err != nil {
		return c, p, err
	}
	if c.Moment.Relative { // the moment must not move if it is located again
		at, _ := a.Catalogue().Timestamp(c.Moment.Time)
		c.Moment.Time = stream.At(at)
	}
	h, made := &c.clone.files, &c.clone.copy
	made.CreateConfig = CreateConfig{
		FromDir: c.Dir, Options: c.Clone.Options, History: c.Moment.Options.History, Wait: c.Clone.Wait,
		Open: a.lend, Progress: c.Progress, Warn: func(text string) { c.Clone.Say("WARNING: " + text) },
	}
	made.server = scratch.Config{Program: c.program, Owner: c.owner, TempDir: c.clone.file(cloneDir)}
	if err = cmp.Or(made.judgeHanded(ctx, h), made.closeArchive()); err == nil {
		p, err = c.estimate(ctx)
	}
	if err == nil {
		c.Clone.Say(made.settings.text())
	}
	if condition := h.condition(); err == nil && condition != "" {
		c.Clone.Say(condition)
	}
	p.doubtClone(h.doubt) // a dry run must show what the files already tell
	p.doubtClone(made.settings.doubt(p.manifest.Next))
	return c, p, c.advise(err)
}

// estimate returns the plan by the clone's last binlog file. Crash recovery may find other GTIDs.
func (c *choice) estimate(ctx context.Context) (p Plan, err error) {
	h := c.clone.files
	m := backups.Manifest{Options: h.options, Server: backups.Server{Version: h.version}}
	var logged stream.Status // its Purged are the GTIDs before the last file
	if h.binlog != "" {
		log, err := openLogs(ctx, c.Dir, h.lastFiles(1), c.Progress)
		if errors.Is(err, series.ErrEncrypted) {
			return p, errEncryptedClone("its binlog")
		} else if err != nil {
			return p, err
		}
		logged = log.Brief()
	}
	if logged.Executed.IsEmpty() && (h.binlog != "" || h.uuid == "") { // no server has committed since a restore
		if logged.Executed, err = restoredGTIDs(c.Dir); err != nil {
			return p, err
		}
	}
	if logged.Executed.IsEmpty() {
		c.Clone.Say("the clone's binlog files do not show its GTIDs. So only its recovery shows whether the archive " +
			"leads from the snapshot to the moment")
		if err := c.locate(ctx); err != nil {
			return p, err
		}
		p = Plan{Clone: c.Dir, History: c.goal.History, manifest: m}
		return p, c.check(ctx, &p, nil)
	}
	var fit restore.Fit
	made := &c.clone.copy
	err = made.awaitArchive(ctx, func(a *Archive) (err error) {
		fit, err = a.Fit(ctx, a.withUnlogged(ctx, logged, made.History), made.History)
		return cmp.Or(made.compareLast(ctx, a), err)
	})
	if err = cmp.Or(err, made.closeArchive()); err != nil {
		return p, err
	}
	m.GTIDs, m.History, m.Position, m.Committed = fit.Executed, fit.History, fit.Position, fit.Time
	m.Next = fit.Next
	if p, err = c.planFrom(ctx, m); err != nil {
		return p, err
	}
	// The recovery changes the last binlog file, so a copy of it is kept.
	if err := scratch.NeedSpace(c.Dir, logged.End.Pos+p.Binlog+redoSize(p)); err != nil {
		return p, err
	}
	return p, c.check(ctx, &p, c.Planned)
}

// withUnlogged completes the GTIDs of a server's last binlog file. The file does not name those that the server has
// got from CLONE or from a backup, but the server has everything before its last transactions.
func (a *Archive) withUnlogged(ctx context.Context, logged stream.Status, history int) gtid.Set {
	set, newest := a.status().Imports.GTIDs().Clone(), logged.Executed.Subtract(logged.Purged)
	if newest.IsEmpty() {
		newest = logged.Executed
	}
	for _, sid := range newest.SIDs() {
		// Fit reports a transaction that the archive lacks.
		if place, err := a.Catalogue().Find(ctx, stream.Target{GTID: newest.Last(sid), History: history}); err == nil {
			set.AddSet(place.Executed)
		}
	}
	set.AddSet(logged.Executed)
	return set
}

// planFrom returns the plan for a clone at the place of a manifest.
func (c *choice) planFrom(ctx context.Context, m backups.Manifest) (p Plan, err error) {
	if c.clone.located != c.from.restorer { // a wait has read the archive again
		if err := c.locate(ctx); err != nil {
			return p, err
		}
		c.clone.located = c.from.restorer
	}
	m.Began, m.Server.Name = time.Now().UTC(), "the snapshot's server"
	p.Plan, err = c.goal.From(c.searching(ctx), m.GTIDs, m.History)
	if errors.Is(err, restore.ErrNewer) {
		return p, fmt.Errorf("the snapshot is from after this moment: its last transaction is from %s. Use an older "+
			"snapshot, or a later moment", m.Committed.UTC().Format(time.RFC3339Nano))
	}
	if err = cmp.Or(err, c.from.readBack(ctx, m.Position)); err != nil {
		return p, err
	}
	p.describe(backups.Backup{Manifest: m})
	p.Clone, p.History = c.Dir, c.goal.History
	p.Binlog = binlogBetween(c.from.status().Files, m.Position, p.End)
	return p, nil
}

// restoreClone changes the clone: it recovers it, starts a server on it, and replays.
func (c *choice) restoreClone(ctx context.Context, p Plan) (_ *Restored, err error) {
	t, made := &c.clone.target, &c.clone.copy
	if err := scratch.Inspect(t.path); err != nil { // a server may have started during a wait
		return nil, err
	}
	if err := t.try(ctx, c.program, c.owner); err != nil {
		return nil, err
	}
	made.toReplay = p.Binlog
	sized := p
	sized.Size = sizeOfFiles(t.path, "")
	c.Clone.Say(fmt.Sprintf("changing %s now: it will no longer have the data of the snapshot", t.path))
	c.clone.changed = true
	if err := t.enclose(c.owner); err != nil {
		return nil, err
	}
	r := &Restored{data: t.file(cloneDir, cloneData), release: func() {}}
	defer func() {
		if err = cmp.Or(err, made.closeArchive()); err != nil {
			err = errors.Join(c.advise(err), r.Close())
		}
	}()
	old := t.file(cloneDir, cloneOld)
	if err := made.recoverHanded(ctx, r.data, c.clone.files, old); err != nil {
		return nil, err
	}
	if err := cmp.Or(moveFiles(r.data, old+"/", machineFiles...), c.owner.Take(old)); err != nil {
		return nil, err
	}
	c.Progress("starting a scratch server", "", 0, 0)
	made.server.Args = append(made.server.Args, replayOptions(sized)...)
	if c.clone.files.binlog == "" { // this start does the crash recovery
		made.server.Args = append(made.server.Args, "--innodb-doublewrite=ON")
	}
	r.config = made.server
	if r.Server, err = scratch.Start(ctx, r.config); err != nil {
		return nil, err
	}
	if err := made.settle(ctx, r.Server); err != nil {
		return nil, err
	}
	if err := os.RemoveAll(filepath.Join(r.data, "#clone")); err != nil { // the status of the original's last CLONE
		return nil, err
	}
	if m := made.manifest; !m.GTIDs.Equal(p.Executed) || c.clone.located != c.from.restorer {
		c.Clone.Say("the plan after the recovery of the clone:")
		if p, err = c.planFrom(ctx, m); err != nil {
			return nil, err
		}
		if err := c.check(ctx, &p, c.Planned); err != nil {
			return nil, err
		}
	}
	p.doubtClone(made.manifest.Doubt)
	p.doubtClone(made.settings.doubt(made.manifest.Next))
	if why := made.manifest.Doubt; why != "" { // also if the replay stops because of it
		c.Clone.Say("WARNING: the clone " + backups.DoubtText(why))
	}
	r.Plan = p
	if err := r.On(ctx, func(conn mysqlctl.Conn) error { return r.look(ctx, conn) }); err != nil {
		return nil, err
	}
	if err = c.replay(ctx, r); errors.Is(err, errRows) {
		err = fmt.Errorf("%w. Try again with --full-replay", err)
	}
	return r, err
}

// doubtClone adds a reason why the rows of a clone may differ from its GTIDs. It ignores "", and a known one.
func (p *Plan) doubtClone(why string) {
	if text := "the clone " + backups.DoubtText(why); why != "" && !slices.Contains(p.Doubts.Texts(), text) {
		p.Doubt("backup", text)
	}
}

// advise says in a refusal which snapshot to take instead.
func (c *choice) advise(err error) error {
	purged := isPurged(err)
	switch {
	case errors.Is(err, restore.ErrUnarchived):
		for cause := err; errors.Is(cause, restore.ErrUnarchived); cause = errors.Unwrap(cause) {
			if cause.Error() != restore.ErrUnarchived.Error() { // this drops the advice for a backup
				err = cause
			}
		}
		return fmt.Errorf("the snapshot has commits that kingbus never got, or has not archived yet (%w). Use a "+
			"replica's snapshot, or an older one, and keep this one, which may have their last copy. If it is already "+
			"of a replica, they may be errant transactions, which somebody has written there: use another server's "+
			"snapshot. If the archive is only behind, give a longer --wait", err)
	case !purged && !errors.As(err, new(*restore.Refusal)):
		return err
	}
	text := Explain(err).Error() + ". With --in-place, the backup is your snapshot"
	if purged {
		text = fmt.Sprintf("the archive does not reach back to the snapshot or to the moment (%v). Use a newer "+
			"snapshot, and a moment after it. kingbus keeps no list of snapshots, so archive-retain-age must reach "+
			"back to the oldest snapshot", err)
	}
	if c.Moment.Options.History == 0 && c.from.status().Histories.Current() > 1 {
		text += ". If the snapshot and the moment are in an earlier history, name it with --history"
	}
	return errors.New(text)
}

// judgeClone locks the clone, and returns what its files and this machine have against it.
func (c *choice) judgeClone(ctx context.Context, into *Into) (err error) {
	if c.Dir, err = filepath.EvalSymlinks(c.Clone.Dir); err == nil {
		c.Dir, err = filepath.Abs(c.Dir)
	}
	if err != nil {
		return fmt.Errorf("--in-place needs the clone of a snapshot: %w", err)
	}
	c.clone.path = c.Dir
	if _, err := c.clone.read(); err != nil {
		return err
	}
	if c.clone.files, err = readHanded(c.Dir); err != nil {
		return err
	}
	h := &c.clone.files
	if c.program, err = scratch.Find(ctx, c.Mysqld); err != nil {
		return err
	}
	if c.owner, err = scratch.FindOwner(c.RunAs, c.Dir); err != nil {
		return err
	}
	if into != nil {
		future := findFuture(ctx, *into, c.program, c.from.status())
		doubts := sync.OnceValue(func() []string { return h.fulltextDoubts(c.Dir) }) // before the files move
		c.accept = func(p *Plan) error {
			p.Doubt("fulltext", doubts()...) // a restore of tables copies no index
			return future.accept(p)
		}
	}
	if !c.Clone.Confirmed {
		if err := refuseMachines(ctx, c.Dir, into, c.program); err != nil {
			return err
		}
	}
	return cmp.Or(c.program.Opens(h.version), checkConfined(c.RunAs, h.version), inspectClone(c.Dir),
		c.owner.Enters(filepath.Dir(c.Dir)))
}
