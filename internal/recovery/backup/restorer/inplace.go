package restorer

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
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/datacopy"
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

// inPlace is the state of a restoreJob that has a Clone.
type inPlace struct {
	target
	files datacopy.Files
	copy  datacopy.Copy
	// located is the view of the archive in which the goal was found.
	located *restore.Restorer
	changed bool
}

// restoreInPlace is RestoreInto for a clone.
func restoreInPlace(ctx context.Context, a *archived.Archive, r Request, into Into) (o Outcome, err error) {
	u, err := findUnit(ctx, into.Unit)
	if err != nil {
		return o, err
	}
	j, p, err := planClone(ctx, a, r, &into)
	defer j.clone.close()
	o = Outcome{Dir: into.Dir, Owner: j.owner.Name, Plan: p, Doubts: p.Doubts}
	if err == nil {
		err = r.refuse(p)
	}
	if err != nil || into.DryRun {
		return o, err
	}
	if err := u.hold(ctx); err != nil {
		return o, err
	}
	server := findTargetServer(ctx, into, j.program, a.Status())
	if err := j.fill(ctx, &j.clone.target, server, &o); err != nil {
		return o, j.clone.failed(ctx, err)
	}
	if o.OldFiles, err = j.clone.leave(); err != nil {
		o.Warnings = append(o.Warnings, err.Error())
	}
	o.Done = true
	err = server.start(ctx, u, r.Progress, &o)
	return o, err
}

// startClone is Start for a clone. No server can start on the clone afterwards.
func startClone(ctx context.Context, a *archived.Archive, r Request) (*Restored, error) {
	j, p, err := planClone(ctx, a, r, nil)
	if err == nil {
		err = r.refuse(p)
	}
	var restored *Restored
	if err == nil {
		restored, err = j.restoreClone(ctx, p)
	}
	if err != nil {
		defer j.clone.close()
		return nil, j.clone.failed(ctx, err)
	}
	restored.release = j.clone.close
	return restored, nil
}

// planClone locks a clone, and makes all checks that need no server. into is nil unless a server will start on the
// result. Call j.clone.close, also after an error.
func planClone(ctx context.Context, a *archived.Archive, r Request, into *Into) (j *restoreJob, p Plan, err error) {
	j = &restoreJob{Request: r, from: a, clone: &inPlace{}}
	j.Progress("checking the clone", "", 0, 0)
	if err := j.judgeClone(ctx, into); err != nil {
		return j, p, err
	}
	if j.Moment.Relative { // the moment must not move if it is located again
		at, _ := a.Catalogue().Timestamp(j.Moment.Time)
		j.Moment.Time = stream.At(at)
	}
	f, copied := &j.clone.files, &j.clone.copy
	copied.Config = datacopy.Config{
		FromDir: j.Dir, Options: j.Clone.Options, History: j.Moment.Options.History, Wait: j.Clone.Wait,
		Open: a.Lend, Progress: j.Progress, Warn: func(text string) { j.Clone.Say("WARNING: " + text) },
	}
	copied.Server = scratch.Config{Program: j.program, Owner: j.owner, TempDir: j.clone.file(cloneDir)}
	if err = errors.Join(copied.JudgeFiles(ctx, f), copied.CloseArchive()); err == nil {
		p, err = j.estimate(ctx)
	}
	if err == nil {
		j.Clone.Say(copied.Settings.Text())
	}
	if condition := f.Condition(); err == nil && condition != "" {
		j.Clone.Say(condition)
	}
	p.doubtClone(f.Doubt) // a dry run must show what the files already tell
	p.doubtClone(copied.Settings.Doubt(p.manifest.Next))
	return j, p, j.advise(err)
}

// estimate returns the plan by the clone's last binlog file. Crash recovery may find other GTIDs.
func (j *restoreJob) estimate(ctx context.Context) (p Plan, err error) {
	f := j.clone.files
	m := backups.Manifest{Options: f.Options, Server: backups.Server{Version: f.Version}}
	var logged stream.Status // its Purged are the GTIDs before the last file
	if f.Binlog != "" {
		log, err := datacopy.OpenLogs(ctx, j.Dir, f.LastFiles(1), j.Progress)
		if errors.Is(err, series.ErrEncrypted) {
			return p, errEncryptedClone("its binlog")
		} else if err != nil {
			return p, err
		}
		logged = log.Brief()
	}
	if logged.Executed.IsEmpty() && (f.Binlog != "" || f.UUID == "") { // no server has committed since a restore
		if logged.Executed, err = datacopy.RestoredGTIDs(j.Dir); err != nil {
			return p, err
		}
	}
	if logged.Executed.IsEmpty() {
		j.Clone.Say("the clone's binlog files do not show its GTIDs. So only its recovery shows whether the archive " +
			"leads from the snapshot to the moment")
		if err := j.locate(ctx); err != nil {
			return p, err
		}
		p = Plan{Clone: j.Dir, History: j.goal.History, manifest: m}
		return p, j.check(ctx, &p, nil)
	}
	var fit restore.Fit
	copied := &j.clone.copy
	err = copied.AwaitArchive(ctx, func(a *archived.Archive) (err error) {
		fit, err = a.Fit(ctx, withUnlogged(ctx, a, logged, copied.History), copied.History)
		return cmp.Or(copied.CompareLast(ctx, a), err)
	})
	if err = errors.Join(err, copied.CloseArchive()); err != nil {
		return p, err
	}
	m.GTIDs, m.History, m.Position, m.Committed = fit.Executed, fit.History, fit.Position, fit.Time
	m.Next = fit.Next
	if p, err = j.planFrom(ctx, m); err != nil {
		return p, err
	}
	// The recovery changes the last binlog file, so a copy of it is kept.
	if err := scratch.NeedSpace(j.Dir, logged.End.Pos+p.Binlog+redoSize(p)); err != nil {
		return p, err
	}
	return p, j.check(ctx, &p, j.Planned)
}

// withUnlogged completes the GTIDs of a server's last binlog file. The file does not name those that the server has
// got from CLONE or from a backup, but the server has everything before its last transactions.
func withUnlogged(ctx context.Context, a *archived.Archive, logged stream.Status, history int) gtid.Set {
	set, newest := a.Status().Imports.GTIDs().Clone(), logged.Executed.Subtract(logged.Purged)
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
func (j *restoreJob) planFrom(ctx context.Context, m backups.Manifest) (p Plan, err error) {
	if j.clone.located != j.from.Restorer { // a wait has read the archive again
		if err := j.locate(ctx); err != nil {
			return p, err
		}
		j.clone.located = j.from.Restorer
	}
	m.Began, m.Server.Name = time.Now().UTC(), "the snapshot's server"
	p.Plan, err = j.goal.From(j.searching(ctx), m.GTIDs, m.History)
	if errors.Is(err, restore.ErrNewer) {
		return p, fmt.Errorf("the snapshot is from after this moment: its last transaction is from %s. Use an older "+
			"snapshot, or a later moment", m.Committed.UTC().Format(time.RFC3339Nano))
	}
	if err != nil {
		return p, err
	}
	if err := j.from.ReadBack(ctx, m.Position); err != nil {
		return p, err
	}
	p.describe(backups.Backup{Manifest: m})
	p.Clone, p.History = j.Dir, j.goal.History
	p.Binlog = binlogBetween(j.from.Status().Files, m.Position, p.End)
	return p, nil
}

// restoreClone changes the clone: it recovers it, starts a server on it, and replays.
func (j *restoreJob) restoreClone(ctx context.Context, p Plan) (_ *Restored, err error) {
	t, copied := &j.clone.target, &j.clone.copy
	if err := scratch.Inspect(t.path); err != nil { // a server may have started during a wait
		return nil, err
	}
	if err := t.try(ctx, j.program, j.owner); err != nil {
		return nil, err
	}
	copied.ToReplay = p.Binlog
	sized := p
	sized.Size = scratch.SizeOfFiles(t.path, "")
	j.Clone.Say(fmt.Sprintf("changing %s now: it will no longer have the data of the snapshot", t.path))
	j.clone.changed = true
	if err := t.enclose(j.owner); err != nil {
		return nil, err
	}
	r := &Restored{data: t.file(cloneDir, cloneData), release: func() {}}
	defer func() {
		if err = errors.Join(err, copied.CloseArchive()); err != nil {
			err = errors.Join(j.advise(err), r.Close())
		}
	}()
	old := t.file(cloneDir, cloneOld)
	if err := copied.Recover(ctx, r.data, j.clone.files, old); err != nil {
		return nil, err
	}
	if err := moveFiles(r.data, old+"/", datacopy.MachineFiles...); err != nil {
		return nil, err
	}
	if err := j.owner.Take(old); err != nil {
		return nil, err
	}
	j.Progress("starting a scratch server", "", 0, 0)
	copied.Server.Args = append(copied.Server.Args, replayOptions(sized)...)
	if j.clone.files.Binlog == "" { // this start does the crash recovery
		copied.Server.Args = append(copied.Server.Args, "--innodb-doublewrite=ON")
	}
	r.config = copied.Server
	if r.Server, err = scratch.Start(ctx, r.config); err != nil {
		return nil, err
	}
	if err := copied.Settle(ctx, r.Server); err != nil {
		return nil, err
	}
	if err := os.RemoveAll(filepath.Join(r.data, "#clone")); err != nil { // the status of the original's last CLONE
		return nil, err
	}
	if m := copied.Manifest; !m.GTIDs.Equal(p.Executed) || j.clone.located != j.from.Restorer {
		j.Clone.Say("the plan after the recovery of the clone:")
		if p, err = j.planFrom(ctx, m); err != nil {
			return nil, err
		}
		if err := j.check(ctx, &p, j.Planned); err != nil {
			return nil, err
		}
	}
	p.doubtClone(copied.Manifest.Doubt)
	p.doubtClone(copied.Settings.Doubt(copied.Manifest.Next))
	if why := copied.Manifest.Doubt; why != "" { // also if the replay stops because of it
		j.Clone.Say("WARNING: the clone " + backups.DoubtText(why))
	}
	r.Plan = p
	if err := r.On(ctx, func(conn mysqlctl.Conn) error { return r.look(ctx, conn) }); err != nil {
		return nil, err
	}
	if err = j.replay(ctx, r); errors.Is(err, errRows) {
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
func (j *restoreJob) advise(err error) error {
	purged := archived.IsPurged(err)
	switch late, waited := errors.AsType[*datacopy.UnarchivedError](err); {
	case waited: // its own advice is for a backup
		return fmt.Errorf("the snapshot has commits that kingbus never got, or has not archived yet (%w). Use a "+
			"replica's snapshot, or an older one, and keep this one, which may have their last copy. If it is already "+
			"of a replica, they may be errant transactions, which somebody has written there: use another server's "+
			"snapshot. If the archive is only behind, give a longer --wait", late.Err)
	case !purged && !errors.As(err, new(*restore.Refusal)):
		return err
	}
	text := archived.Explain(err).Error() + ". With --in-place, the backup is your snapshot"
	if purged {
		text = fmt.Sprintf("the archive does not reach back to the snapshot or to the moment (%v). Use a newer "+
			"snapshot, and a moment after it. kingbus keeps no list of snapshots, so archive-retain-age must reach "+
			"back to the oldest snapshot", err)
	}
	if j.Moment.Options.History == 0 && j.from.Status().Histories.Current() > 1 {
		text += ". If the snapshot and the moment are in an earlier history, name it with --history"
	}
	return errors.New(text)
}

// judgeClone locks the clone, and returns what its files and this machine have against it.
func (j *restoreJob) judgeClone(ctx context.Context, into *Into) (err error) {
	if j.Dir, err = filepath.EvalSymlinks(j.Clone.Dir); err == nil {
		j.Dir, err = filepath.Abs(j.Dir)
	}
	if err != nil {
		return fmt.Errorf("--in-place needs the clone of a snapshot: %w", err)
	}
	j.clone.path = j.Dir
	if _, err := j.clone.read(); err != nil {
		return err
	}
	if j.clone.files, err = datacopy.ReadFiles(j.Dir); err != nil {
		return err
	}
	f := &j.clone.files
	if j.program, err = scratch.Find(ctx, j.Mysqld); err != nil {
		return err
	}
	if j.owner, err = scratch.FindOwner(j.RunAs, j.Dir); err != nil {
		return err
	}
	unit := ""
	if into != nil {
		unit = into.Unit
		server := findTargetServer(ctx, *into, j.program, j.from.Status())
		doubts := sync.OnceValue(func() []string { return f.FulltextDoubts(j.Dir) }) // before the files move
		j.accept = func(p *Plan) error {
			p.Doubt("fulltext", doubts()...) // a restore of tables copies no index
			return server.accept(p)
		}
	}
	if !j.Clone.Confirmed {
		if err := datacopy.RefuseMachines(ctx, j.Dir, unit, j.program); err != nil {
			return err
		}
	}
	if err := cmp.Or(j.program.Opens(f.Version), datacopy.CheckConfined(j.RunAs, f.Version)); err != nil {
		return err
	}
	if err := inspectClone(j.Dir); err != nil {
		return err
	}
	return j.owner.Enters(filepath.Dir(j.Dir))
}
