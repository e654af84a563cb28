package backup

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
	Room *Room
	// Mysqld and RunAs are the arguments of scratch.Find and scratch.FindOwner.
	Mysqld, RunAs string
	Progress      Progress
	// Planned is called before a backup is fetched, and again if another one is needed. It may be nil.
	Planned func(Plan)
	// Refuse gets the first plan of a restore, before anything is fetched or changed. It may be nil.
	Refuse func(Plan) error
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

// choice goes through the backups for a moment, from the newest to the oldest.
type choice struct {
	Request
	from    *Archive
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

// list returns the backups. It returns an error if there is none.
func (a *Archive) list(ctx context.Context) (backups.Listing, error) {
	all, err := a.backups.List(ctx)
	if err == nil && len(all.Backups)+len(all.Damaged) == 0 {
		err = errors.New("the archive has no backup: `kingbus backup create` makes one. For a backup of your own, " +
			"use `kingbus restore replay`")
	}
	return all, err
}

// choose finds the moment, and the backups that a request allows.
func (a *Archive) choose(ctx context.Context, r Request) (c *choice, err error) {
	r.Dir = cmp.Or(r.Dir, scratch.DefaultParent)
	c = &choice{Request: r, from: a}
	r.Progress("choosing a backup", "", 0, 0)
	if err := c.listRecent(ctx); err != nil {
		return nil, err
	}
	if len(c.left)+len(c.passed) == 0 {
		return nil, fmt.Errorf("the archive has no backup %q: see `kingbus backup list`", r.Backup)
	}
	if err := c.preferSound(ctx); err != nil {
		return nil, err
	}
	if c.program, err = scratch.Find(ctx, r.Mysqld); err != nil {
		return nil, err
	}
	if c.owner, err = scratch.FindOwner(r.RunAs, ""); err != nil {
		return nil, err
	}
	if a.alone() {
		return c, nil
	}
	return c, c.locate(ctx)
}

// locate finds the goal.
func (c *choice) locate(ctx context.Context) (err error) {
	c.goal, err = c.from.restorer.Locate(c.searching(ctx), c.Moment)
	switch {
	case errors.As(err, new(*history.AmbiguousError)):
		err = fmt.Errorf("%w; choose one with --history", err)
	case errors.Is(err, stream.ErrPurged) && !errors.As(err, new(*restore.Refusal)) && c.clone == nil:
		err = fmt.Errorf("%w; `kingbus backup list` shows what can be restored", err)
	}
	return err
}

// searching returns a context that shows the progress of a search in the archive.
func (c *choice) searching(ctx context.Context) context.Context {
	return catalogue.WithProgress(ctx, func(p catalogue.Progress) {
		c.Progress("searching "+p.File, "", p.Pos, p.Size)
	})
}

// pass notes why a backup is not used.
func (c *choice) pass(id string, why error) {
	c.passed = append(c.passed, fmt.Errorf("backup %s cannot be used: %w", id, why))
}

// nextListed is next for the backups that were listed.
func (c *choice) nextListed(ctx context.Context) (p Plan, err error) {
	if c.from.alone() {
		return c.nextAlone(ctx)
	}
	for i, b := range slices.Backward(c.left) {
		c.left = c.left[:i]
		p.Plan, err = c.goal.From(c.searching(ctx), b.GTIDs, b.History)
		if errors.Is(err, restore.ErrNewer) || b.History > c.goal.History {
			c.newer = &b
			continue
		}
		if err != nil && !errors.As(err, new(*restore.Refusal)) {
			return p, err
		}
		if err = cmp.Or(err, c.usable(b)); err != nil {
			c.pass(b.ID, err)
			continue
		}
		if err := c.from.readBack(ctx, b.Position); err != nil {
			return p, err
		}
		p.describe(b)
		p.History = c.goal.History
		p.Binlog = binlogBetween(c.from.Catalogue().Status().Files, b.Position, p.End)
		err = c.judge(ctx, &p)
		return p, err
	}
	return p, unfit{c.passed, c.newer}
}

// errIncomplete means that a backup lacks objects.
var errIncomplete = errors.New("objects are missing, or have a wrong size")

// usable returns why this machine cannot start a backup.
func (c *choice) usable(b backups.Backup) error {
	if len(b.Missing) > 0 {
		return fmt.Errorf("%w: %s", errIncomplete, strings.Join(b.Missing, ", "))
	}
	return cmp.Or(c.from.backups.CanRead(b.Manifest), c.program.Opens(b.Server.Version))
}

// judge completes the warnings of a plan, and announces it unless there is an obstacle.
func (c *choice) judge(ctx context.Context, p *Plan) error {
	for _, why := range c.passed {
		p.Warnings = append(p.Warnings, why.Error())
	}
	listed, err := c.marked(ctx)
	if err != nil {
		return err
	}
	chosen, _ := backups.Listing{Backups: listed}.Find(p.Backup)
	chosen.Manifest = p.manifest // even if the listing lacks it
	p.LastTest, p.Proof = lastMeasured(listed), proofOf(listed, *p)
	if p.WithoutBinlog && chosen.Server.Role == backups.RoleSource { // it has all that the source had
		chosen.Wrong = slices.DeleteFunc(chosen.Wrong, func(d distrust.Doubt) bool { return d.Replay })
	}
	p.doubtRows(slices.Concat(chosen.DoubtsAt(c.moment(*p), "backup "+p.Backup), failedTest(listed, p.Backup)))
	return c.check(ctx, p, c.Planned)
}

// check is the part of judge that also applies to a clone. announce may be nil.
func (c *choice) check(ctx context.Context, p *Plan, announce func(Plan)) error {
	if c.clone != nil {
		c.doubtSnapshot(ctx, p)
	}
	if !c.from.alone() {
		p.Doubt("upgrade", upgraded(*p, c.from.restorer.Archive.Files(), c.from.status().Source.Version)...)
	}
	if warning := scratch.Unconfined(); warning != "" {
		p.Warnings = append(p.Warnings, warning)
	}
	if c.accept != nil {
		if err := c.accept(p); err != nil {
			return err
		}
	}
	// The binlog is first in the relay log, and then in the tables.
	if err := c.Room.need(c.Dir, p.Size+p.Binlog+redoSize(*p)); err != nil {
		return err
	}
	if p.Left > 0 {
		if err := checkZone(ctx, p.manifest, c.goal, c.Progress); err != nil {
			return err
		}
		if err := c.planWay(ctx, p); err != nil {
			return err
		}
	}
	if announce != nil {
		announce(*p)
	}
	return nil
}

// details returns those of a plan's backup. A clone has none.
func (c *choice) details(ctx context.Context, p Plan) (backups.Details, error) {
	if p.Clone != "" {
		return backups.Details{}, nil
	}
	return c.from.backups.Details(ctx, p.manifest)
}

// noSpace says that the directory cannot take a backup and its binlog.
type noSpace struct{ error }

func (n noSpace) Unwrap() error { return n.error }

// unfit says why no backup leads to a moment.
type unfit struct {
	passed []error
	newer  *backups.Backup
}

func (u unfit) Error() string {
	const most = 3
	var why []string
	for _, err := range u.passed[:min(len(u.passed), most)] {
		why = append(why, Explain(err).Error())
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

// Plan chooses a backup, and checks that this machine can restore it. It changes nothing.
func (a *Archive) Plan(ctx context.Context, r Request) (Plan, error) {
	if r.Clone != nil {
		c, p, err := a.planClone(ctx, r, nil)
		c.clone.close()
		return p, err
	}
	c, err := a.choose(ctx, r)
	if err != nil {
		return Plan{}, err
	}
	return c.next(ctx)
}
