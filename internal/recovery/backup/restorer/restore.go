package restorer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/backup/table"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive/backups"
)

// Restored is a running scratch server with the data of a moment.
type Restored struct {
	*scratch.Server
	Plan Plan
	// Warnings are those that the plan could not know.
	Warnings []string
	// Doubts are those that the plan could not know. They are also in Warnings.
	Doubts restore.Doubts
	// Remarks are the other Warnings that concern only some tables.
	Remarks restore.Doubts
	// Selection is set if only its tables have the rows of the moment.
	Selection *table.Selection

	dir     *scratch.Dir // nil for a clone, whose data stay
	data    string       // the data directory
	release func()       // ends the hold on the backup; nil after Close
	config  scratch.Config
	// lacks is an errLacksPlugin, or nil if the server has all plugins of the original.
	lacks error
	// events are those of the backup, and whether each is enabled. Replication has disabled the replicated ones.
	events     map[string]bool
	replicated []string
}

// Start chooses a backup, unpacks it into a temporary directory, and replays the binlog. Call Close unless
// there is an error.
func Start(ctx context.Context, a *archived.Archive, r Request) (*Restored, error) {
	if r.Clone != nil {
		return startClone(ctx, a, r)
	}
	j, err := choose(ctx, a, r)
	if err != nil {
		return nil, err
	}
	if err := scratch.Sweep(j.Dir); err != nil { // the directories of killed runs take space
		return nil, err
	}
	p, err := j.next(ctx)
	if err == nil {
		err = r.refuse(p)
	}
	if err != nil {
		return nil, err
	}
	return j.restore(ctx, p)
}

func (r Request) refuse(p Plan) error {
	if r.Refuse == nil {
		return nil
	}
	return r.Refuse(p)
}

// restore starts a server on the backup of a plan, or on an older one if that is corrupt. Then it replays.
func (j *restoreJob) restore(ctx context.Context, p Plan) (*Restored, error) {
	if j.clone != nil {
		return j.restoreClone(ctx, p)
	}
	r, err := j.start(ctx, p)
	for backups.IsDamaged(err) {
		j.pass(p.Backup, err)
		if p, err = j.next(ctx); err != nil {
			return nil, err
		}
		r, err = j.start(ctx, p)
	}
	if err != nil {
		return nil, err
	}
	if err = j.replay(ctx, r); err == nil {
		return r, nil
	}
	if left := r.Close(); left != nil || !errors.Is(err, errRows) || ctx.Err() != nil {
		return nil, errors.Join(err, left)
	}
	j.fallBack(&p, err.Error())
	return j.restore(ctx, p)
}

// start unpacks the backup of a plan, and starts a server on it.
func (j *restoreJob) start(ctx context.Context, p Plan) (_ *Restored, err error) {
	r := &Restored{Plan: p}
	if r.dir, err = scratch.NewDir(j.Dir, j.owner); err != nil {
		return nil, err
	}
	r.data = filepath.Join(r.dir.Path, "data")
	// Read-only credentials cannot hold a backup. If retention then removes it, the restore fails.
	r.release, _ = j.from.Backups.Hold(ctx, p.Backup)
	defer func() {
		if err != nil {
			err = errors.Join(err, r.Close())
		}
	}()
	if err := os.Mkdir(r.data, 0o700); err != nil {
		return nil, err
	}
	err = j.from.Backups.Get(ctx, p.manifest, r.data, func(done, all uint64) {
		j.Progress("fetching the backup", "", done, all)
	})
	if err != nil {
		return nil, err
	}
	if err := j.verifyUnpacked(ctx, r); err != nil {
		return nil, err
	}
	j.Progress("starting a scratch server", "", 0, 0)
	r.config = scratch.Config{
		Program: j.program, Owner: j.owner, DataDir: r.data, Options: p.manifest.Options,
		Plugins: p.manifest.Plugins, Args: replayOptions(p),
	}
	if j.Binlog {
		withBinlog(&r.config)
	}
	if r.Server, err = scratch.Start(ctx, r.config); err != nil {
		return nil, err
	}
	if err := r.On(ctx, func(c mysqlctl.Conn) error { return r.look(ctx, c) }); err != nil {
		return nil, err
	}
	return r, r.On(ctx, func(c mysqlctl.Conn) error { // the choice has relied on the manifest
		st, err := c.Replayed(ctx)
		if err == nil && !st.Executed.Equal(p.Executed) {
			err = fmt.Errorf("%w: it has the GTIDs %s instead of %s; choose another one with --backup", errOtherData,
				st.Executed.Line(), p.Executed.Line())
		}
		return err
	})
}

var errOtherData = errors.New("the backup does not match its manifest")

var errLacksPlugin = errors.New("the scratch server lacks plugins of the backed-up server")

// look reads what the server has before its replay. A missing plugin is no error, because the data and the replay
// may not need it.
func (r *Restored) look(ctx context.Context, c mysqlctl.Conn) error {
	inactive, err := r.Inactive(ctx, c)
	if err != nil {
		return err
	}
	if len(inactive) > 0 {
		r.lacks = fmt.Errorf("%w: %s. Install them on this machine", errLacksPlugin, strings.Join(inactive, ", "))
		r.Warnings = append(r.Warnings, r.lacks.Error())
	}
	if r.events, err = c.Events(ctx); err != nil {
		return err
	}
	r.replicated, _, err = c.DisabledEvents(ctx)
	return err
}

func (j *restoreJob) replay(ctx context.Context, r *Restored) error {
	if j.from.BackupsOnly() {
		return nil
	}
	began := time.Now()
	if err := archived.CheckServerZone(ctx, r.Server, r.Plan.manifest, j.goal, j.Progress); err != nil {
		return err
	}
	taken, err := j.replayRows(ctx, r)
	if err == nil && !taken {
		err = j.replayAll(ctx, r)
	}
	if err == nil && r.Plan.Left > 0 {
		err = doubtZone(ctx, r)
	}
	if err == nil && r.Plan.Replay != nil {
		r.Plan.Replay.Seconds = (r.Plan.surveyed + time.Since(began)).Round(time.Millisecond).Seconds()
	}
	r.Warnings = append(r.Warnings, r.Doubts.Texts()...)
	r.Doubts, r.Remarks = r.Doubts.Split()
	return err
}

// replayAll lets the server replicate all transactions.
func (j *restoreJob) replayAll(ctx context.Context, r *Restored) error {
	doubts, err := j.from.Replay(j.searching(ctx), r.Server, j.goal, j.Progress)
	r.Doubts = append(r.Doubts, doubts...)
	if errors.Is(err, restore.ErrNoKeyring) && scratch.Keyring(r.data) == "" {
		j.Progress("restarting the scratch server with a keyring", "", 0, 0)
		if err = r.addKeyring(ctx); err == nil {
			doubts, err = j.from.Replay(j.searching(ctx), r.Server, j.goal, j.Progress)
			r.Doubts = append(r.Doubts, slices.DeleteFunc(doubts, r.hasDoubt)...)
		}
	}
	if errors.Is(err, restore.ErrApply) && r.lacks != nil {
		err = fmt.Errorf("%w. The cause may be that %w", err, r.lacks)
	}
	return err
}

func (r *Restored) hasDoubt(d restore.Doubt) bool { return slices.Contains(r.Doubts.Texts(), d.Text) }

// Close kills the server, and removes its directory, unless that is a clone. It is idempotent.
func (r *Restored) Close() (err error) {
	if r.release == nil {
		return nil
	}
	if r.Server != nil {
		err = r.Server.Close()
	}
	r.release()
	r.release = nil
	return errors.Join(err, r.dir.Remove())
}

// replayOptions returns the options of a server that needs no durability before its clean shutdown.
//
// MariaDB applies with one thread. Its parallel modes mostly hide the syncs, which this server does not do.
func replayOptions(p Plan) []string {
	options := []string{
		scratch.BufferPool(p.Size + p.Binlog), "--innodb-flush-log-at-trx-commit=0",
		"--innodb-doublewrite=OFF", "--innodb-io-capacity=2000", "--innodb-io-capacity-max=20000",
		"--sync-relay-log=0", "--max-relay-log-size=256M",
	}
	if p.manifest.Server.Maria() {
		return append(options, fmt.Sprint("--innodb-log-file-size=", redoSize(p)), "--sync-master-info=0",
			"--sync-relay-log-info=0")
	}
	return append(options, fmt.Sprint("--loose-innodb-redo-log-capacity=", redoSize(p)),
		fmt.Sprint("--replica-parallel-workers=", min(runtime.GOMAXPROCS(0), 16)),
		"--replica-preserve-commit-order=OFF", "--replica-checkpoint-group=8192", "--innodb-log-writer-threads=OFF",
		"--performance-schema-consumer-global-instrumentation=OFF")
}

// redoSize returns a size of the redo log with which a replay seldom waits for a checkpoint.
func redoSize(p Plan) uint64 { return min(max(2*p.Binlog, 96<<20), 2<<30) >> 20 << 20 }
