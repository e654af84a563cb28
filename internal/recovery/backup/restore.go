package backup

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

	"kingbus/internal/base/budget"
	"kingbus/internal/failover/mysqlctl"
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
func (a *Archive) Start(ctx context.Context, r Request) (*Restored, error) {
	if r.Clone != nil {
		return a.startClone(ctx, r)
	}
	c, err := a.choose(ctx, r)
	if err != nil {
		return nil, err
	}
	if err := scratch.Sweep(c.Dir); err != nil { // the directories of killed runs take space
		return nil, err
	}
	p, err := c.next(ctx)
	if err == nil {
		err = r.refuse(p)
	}
	if err != nil {
		return nil, err
	}
	return c.restore(ctx, p)
}

func (r Request) refuse(p Plan) error {
	if r.Refuse == nil {
		return nil
	}
	return r.Refuse(p)
}

// restore starts a server on the backup of a plan, or on an older one if that is corrupt. Then it replays.
func (c *choice) restore(ctx context.Context, p Plan) (*Restored, error) {
	if c.clone != nil {
		return c.restoreClone(ctx, p)
	}
	r, err := c.start(ctx, p)
	for backups.IsDamaged(err) {
		c.pass(p.Backup, err)
		if p, err = c.next(ctx); err != nil {
			return nil, err
		}
		r, err = c.start(ctx, p)
	}
	if err != nil {
		return nil, err
	}
	if err = c.replay(ctx, r); err == nil {
		return r, nil
	}
	if left := r.Close(); left != nil || !errors.Is(err, errRows) || ctx.Err() != nil {
		return nil, errors.Join(err, left)
	}
	c.fallBack(&p, err.Error())
	return c.restore(ctx, p)
}

// start unpacks the backup of a plan, and starts a server on it.
func (c *choice) start(ctx context.Context, p Plan) (_ *Restored, err error) {
	r := &Restored{Plan: p}
	if r.dir, err = scratch.NewDir(c.Dir, c.owner); err != nil {
		return nil, err
	}
	r.data = filepath.Join(r.dir.Path, "data")
	// Read-only credentials cannot hold a backup. If retention then removes it, the restore fails.
	r.release, _ = c.from.backups.Hold(ctx, p.Backup)
	defer func() {
		if err != nil {
			err = errors.Join(err, r.Close())
		}
	}()
	if err := os.Mkdir(r.data, 0o700); err != nil {
		return nil, err
	}
	err = c.from.backups.Get(ctx, p.manifest, r.data, func(done, all uint64) {
		c.Progress("fetching the backup", "", done, all)
	})
	if err != nil {
		return nil, err
	}
	if err := c.verifyUnpacked(ctx, r); err != nil {
		return nil, err
	}
	c.Progress("starting a scratch server", "", 0, 0)
	r.config = scratch.Config{
		Program: c.program, Owner: c.owner, DataDir: r.data, Options: p.manifest.Options,
		Plugins: p.manifest.Plugins, Args: replayOptions(p),
	}
	if c.Binlog {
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

func (c *choice) replay(ctx context.Context, r *Restored) error {
	if c.from.alone() {
		return nil
	}
	began := time.Now()
	if err := checkServerZone(ctx, r.Server, r.Plan.manifest, c.goal, c.Progress); err != nil {
		return err
	}
	taken, err := c.replayRows(ctx, r)
	if err == nil && !taken {
		err = c.replayAll(ctx, r)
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
func (c *choice) replayAll(ctx context.Context, r *Restored) error {
	doubts, err := c.from.replay(c.searching(ctx), r.Server, c.goal, c.Progress)
	r.Doubts = append(r.Doubts, doubts...)
	if errors.Is(err, restore.ErrNoKeyring) && scratch.Keyring(r.data) == "" {
		c.Progress("restarting the scratch server with a keyring", "", 0, 0)
		if err = r.addKeyring(ctx); err == nil {
			doubts, err = c.from.replay(c.searching(ctx), r.Server, c.goal, c.Progress)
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
		bufferPool(p.Size + p.Binlog), "--innodb-flush-log-at-trx-commit=0",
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

// bufferPool returns the option with which a recovery or a replay keeps that many bytes in memory, if it has room.
func bufferPool(bytes uint64) string {
	const least = 128 << 20
	pool := max(least, min(bytes, uint64(budget.Default(os.DirFS("/"))/2), freeMemory()/2))
	return fmt.Sprint("--innodb-buffer-pool-size=", pool/least*least)
}

// redoSize returns a size of the redo log with which a replay seldom waits for a checkpoint.
func redoSize(p Plan) uint64 { return min(max(2*p.Binlog, 96<<20), 2<<30) >> 20 << 20 }

// freeMemory returns how much memory other programs leave, such as a replica on the same machine. It returns 0
// if that is not known.
func freeMemory() uint64 {
	var kib uint64
	text, _ := os.ReadFile("/proc/meminfo")
	_, rest, _ := strings.Cut(string(text), "MemAvailable:")
	_, _ = fmt.Sscan(rest, &kib)
	return kib << 10
}
