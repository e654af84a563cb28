package restorer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// Request describes a restore from a backup.
type Request struct {
	Moment restore.Moment
	// Backup is the ID of the backup, or "" for the newest one that leads to the moment.
	Backup string
	// Clone takes the place of a backup, unless it is nil. The restore changes it.
	Clone *Clone
	// Since is the ID of the backup that a test restores, or "".
	Since string
	// CatchUp means that tests of later backups follow, so a test replays no binlog after its backup.
	CatchUp bool
	// Only has the tables that the caller needs, or none for the whole server. The other tables may then keep the
	// rows of the backup, unless FullReplay is set.
	Only       []lexer.TableName
	FullReplay bool
	// FallsBack is called if the full replay turns out to be needed after Planned. It may be nil.
	FallsBack func(why string)
	// Dir is the parent of the temporary directory. "" is scratch.DefaultParent.
	Dir string
	// Binlog gives the scratch server a binlog of its own: see Restored.BinlogFiles.
	Binlog bool
	// Room may be nil.
	Room *scratch.Room
	// Mysqld and RunAs are the arguments of scratch.Find and scratch.FindOwner.
	Mysqld, RunAs string
	Progress      scratch.Progress
	// Planned is called before a backup is fetched, and again if another one is needed. It may be nil.
	Planned func(Plan)
	// Refuse gets the first plan of a restore, before anything is fetched or changed. It may be nil.
	Refuse func(Plan) error

	// replica is Into.Replica.
	replica bool
}

// Plan says from which backup a server is restored, and what it will have.
type Plan struct {
	Backup string `json:"backup"`
	// Clone is the directory of a restore in place, which has no Backup.
	Clone string `json:"clone,omitempty"`
	// Server says where the backup was copied from.
	Server string `json:"backup_server"`
	// Committed is the time of the backup's data.
	Committed time.Time `json:"backup_committed"`
	// Size is that of the unpacked backup, and Binlog that of the replay.
	Size   uint64 `json:"backup_bytes"`
	Binlog uint64 `json:"binlog_bytes"`
	// History is that of the moment.
	History int `json:"history"`
	// WithoutBinlog means that the backup is restored as it is.
	WithoutBinlog bool `json:"without_binlog,omitempty"`
	// LastTest is the last test that has measured the cost of a restore. Without one, that cost is unknown.
	LastTest *backups.Result `json:"last_test"`
	Proof    Proof           `json:"proof"`
	// Replay is set if Request.Only has tables, and there is binlog to replay.
	Replay *Way `json:"replay,omitempty"`
	restore.Plan

	manifest backups.Manifest
	survey   *restore.Survey // set unless Replay is nil or full
	surveyed time.Duration
	// repairs has the disputed tables, which a replica gets from a copy of its source.
	repairs distrust.Scope
}

// OtherDonor returns the name of the backup's server, or "" if that name is this address.
func (p *Plan) OtherDonor(than mysqlctl.Server) string {
	name := p.manifest.Server.Name
	if host, port, err := input.Server(name, 3306); err == nil && host == than.Host && port == than.Port {
		return ""
	}
	return name
}

// describe fills in what the backup alone determines.
func (p *Plan) describe(b backups.Backup) {
	p.Backup, p.Committed, p.Size, p.Version, p.manifest = b.ID, b.Committed, b.Size, b.Server.Version, b.Manifest
	p.Server = b.Server.Name
}

// restoreJob is one restore or test. It tries the backups for its moment from the newest to the oldest.
type restoreJob struct {
	Request
	from    *archived.Archive
	program scratch.Program
	owner   scratch.Owner
	goal    restore.Goal
	// accept returns why the caller cannot use a backup that fits. It may be nil.
	accept func(*Plan) error
	tests  bool     // it is part of a test
	clone  *inPlace // nil unless the request has a Clone

	listed  []backups.Backup // the recent ones, or all of the archive
	older   bool             // the others are still to be listed
	offered []string         // the IDs that have been in left or passed
	left    []backups.Backup // the best one last
	passed  []error          // why backups cannot be used, except that they are newer than the moment
	newer   *backups.Backup  // the oldest one that is newer
}

// listAll returns the backups. It returns an error if there is none.
func listAll(ctx context.Context, a *archived.Archive) (backups.Listing, error) {
	all, err := a.Backups.List(ctx)
	if err == nil && len(all.Backups)+len(all.Damaged) == 0 {
		err = errors.New("the archive has no backup: `kingbus backup create` makes one. For a backup of your own, " +
			"use `kingbus restore replay`")
	}
	return all, err
}

// choose finds the moment, and the backups that a request allows.
func choose(ctx context.Context, a *archived.Archive, r Request) (j *restoreJob, err error) {
	r.Dir = cmp.Or(r.Dir, scratch.DefaultParent)
	j = &restoreJob{Request: r, from: a}
	r.Progress("choosing a backup", "", 0, 0)
	if err := j.listRecent(ctx); err != nil {
		return nil, err
	}
	if len(j.left)+len(j.passed) == 0 {
		return nil, fmt.Errorf("the archive has no backup %q: see `kingbus backup list`", r.Backup)
	}
	if err := j.preferSound(ctx); err != nil {
		return nil, err
	}
	if j.program, err = scratch.Find(ctx, r.Mysqld); err != nil {
		return nil, err
	}
	if j.owner, err = scratch.FindOwner(r.RunAs, ""); err != nil {
		return nil, err
	}
	if a.BackupsOnly() {
		return j, nil
	}
	return j, j.locate(ctx)
}

// locate finds the goal.
func (j *restoreJob) locate(ctx context.Context) (err error) {
	j.goal, err = j.from.Restorer.Locate(j.searching(ctx), j.Moment)
	switch {
	case errors.As(err, new(*history.AmbiguousError)):
		err = fmt.Errorf("%w; choose one with --history", err)
	case errors.Is(err, stream.ErrPurged) && !errors.As(err, new(*restore.Refusal)) && j.clone == nil:
		err = fmt.Errorf("%w; `kingbus backup list` shows what can be restored", err)
	}
	return err
}

// searching returns a context that shows the progress of a search in the archive.
func (j *restoreJob) searching(ctx context.Context) context.Context {
	return catalogue.WithProgress(ctx, func(p catalogue.Progress) {
		j.Progress("searching "+p.File, "", p.Pos, p.Size)
	})
}

// pass notes why a backup is not used.
func (j *restoreJob) pass(id string, why error) {
	j.passed = append(j.passed, fmt.Errorf("backup %s cannot be used: %w", id, why))
}

// nextListed is next for the backups that were listed.
func (j *restoreJob) nextListed(ctx context.Context) (p Plan, err error) {
	if j.from.BackupsOnly() {
		return j.nextAlone(ctx)
	}
	for i, b := range slices.Backward(j.left) {
		j.left = j.left[:i]
		p.Plan, err = j.goal.From(j.searching(ctx), b.GTIDs, b.History)
		if errors.Is(err, restore.ErrNewer) || b.History > j.goal.History {
			j.newer = &b
			continue
		}
		if err != nil && !errors.As(err, new(*restore.Refusal)) {
			return p, err
		}
		if err = cmp.Or(err, j.usable(b)); err != nil {
			j.pass(b.ID, err)
			continue
		}
		if err := j.from.ReadBack(ctx, b.Position); err != nil {
			return p, err
		}
		p.describe(b)
		p.History = j.goal.History
		p.Binlog = binlogBetween(j.from.Catalogue().Status().Files, b.Position, p.End)
		err = j.judge(ctx, &p)
		return p, err
	}
	return p, noBackupError{j.passed, j.newer}
}

// errIncomplete means that a backup lacks objects.
var errIncomplete = errors.New("objects are missing, or have a wrong size")

// usable returns why this machine cannot start a backup.
func (j *restoreJob) usable(b backups.Backup) error {
	if len(b.Missing) > 0 {
		return fmt.Errorf("%w: %s", errIncomplete, strings.Join(b.Missing, ", "))
	}
	return cmp.Or(j.from.Backups.CanRead(b.Manifest), j.program.Opens(b.Server.Version))
}

// judge completes the warnings of a plan, and announces it unless there is an obstacle.
func (j *restoreJob) judge(ctx context.Context, p *Plan) error {
	for _, why := range j.passed {
		p.Warnings = append(p.Warnings, why.Error())
	}
	listed, err := j.marked(ctx)
	if err != nil {
		return err
	}
	chosen, _ := backups.Listing{Backups: listed}.Find(p.Backup)
	chosen.Manifest = p.manifest // even if the listing lacks it
	p.LastTest, p.Proof = lastMeasured(listed), proofOf(listed, *p)
	if p.WithoutBinlog && chosen.Server.Role == backups.RoleSource { // it has all that the source had
		chosen.Wrong = slices.DeleteFunc(chosen.Wrong, func(d distrust.CopyDoubt) bool {
			return d.Bearing == distrust.Replay
		})
	}
	doubts := slices.Concat(chosen.DoubtsAt(j.moment(*p), "backup "+p.Backup), failedTest(listed, p.Backup))
	j.doubtRows(ctx, p, chosen.Server.UUID, doubts)
	return j.check(ctx, p, j.Planned)
}

// check is the part of judge that also applies to a clone. announce may be nil.
func (j *restoreJob) check(ctx context.Context, p *Plan, announce func(Plan)) error {
	if j.clone != nil {
		j.doubtSnapshot(ctx, p)
	}
	if !j.from.BackupsOnly() {
		p.Doubt("upgrade", upgraded(*p, j.from.Restorer.Archive.Files(), j.from.Status().Source.Version)...)
	}
	if warning := scratch.Unconfined(); warning != "" {
		p.Warnings = append(p.Warnings, warning)
	}
	if j.accept != nil {
		if err := j.accept(p); err != nil {
			return err
		}
	}
	// The binlog is first in the relay log, and then in the tables.
	if err := j.Room.Need(j.Dir, p.Size+p.Binlog+redoSize(*p)); err != nil {
		return err
	}
	if p.Left > 0 {
		if err := archived.CheckZone(ctx, p.manifest, j.goal, j.Progress); err != nil {
			return err
		}
		if err := j.planWay(ctx, p); err != nil {
			return err
		}
	}
	if announce != nil {
		announce(*p)
	}
	return nil
}

// details returns those of a plan's backup. A clone has none.
func (j *restoreJob) details(ctx context.Context, p Plan) (backups.Details, error) {
	if p.Clone != "" {
		return backups.Details{}, nil
	}
	return j.from.Backups.Details(ctx, p.manifest)
}

// noBackupError says why no backup leads to a moment.
type noBackupError struct {
	passed []error
	newer  *backups.Backup
}

func (u noBackupError) Error() string {
	const most = 3
	var why []string
	for _, err := range u.passed[:min(len(u.passed), most)] {
		why = append(why, archived.Explain(err).Error())
	}
	if u.newer != nil {
		why = append(why, fmt.Sprintf("backup %s is newer than this moment: its data are from %s, in history %d",
			u.newer.ID, u.newer.Committed.UTC().Format(time.RFC3339Nano), u.newer.History))
	}
	return "no backup leads to this moment: " + strings.Join(why, "; ") + ". See `kingbus backup list`"
}

// binlogBetween returns the number of bytes between two positions.
func binlogBetween(files stream.Files, from, to binlog.Position) uint64 {
	first, last := files.Index(from.File), files.Index(to.File)
	if first < 0 || last < first {
		return 0
	}
	size := to.Pos
	for _, f := range files[first:last] {
		size += f.Size
	}
	return size - min(size, from.Pos)
}

// Preview chooses a backup, and checks that this machine can restore it. It changes nothing.
func Preview(ctx context.Context, a *archived.Archive, r Request) (Plan, error) {
	if r.Clone != nil {
		j, p, err := planClone(ctx, a, r, nil)
		j.clone.close()
		return p, err
	}
	j, err := choose(ctx, a, r)
	if err != nil {
		return Plan{}, err
	}
	return j.next(ctx)
}
