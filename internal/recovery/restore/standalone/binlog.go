package standalone

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"filippo.io/age"

	"kingbus/internal/base/tempdir"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/recovery/disaster"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// dirPrefix differs from that of 0.5.0, which does not lock its directories.
const dirPrefix = "kingbus-binlog-"

// Binlog is the binlog of an archive, as a node would have it. Search and undo also use it.
type Binlog struct {
	Catalogue catalogue.Catalogue

	dir   *tempdir.Dir
	key   datakey.Identities // of the stream in dir. It exists only in memory
	from  *listed
	cfg   Config
	store *readOnly
	shown *progress
	fresh caughtUp
}

// OpenBinlog reads where the archive ends now. It does not use Config.Server and Config.Listen. Call Close
// unless there is an error.
func OpenBinlog(ctx context.Context, cfg Config) (*Binlog, error) {
	b := &Binlog{}
	if err := b.open(ctx, cfg); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return b, nil
}

// Sweep removes what killed commands have left in a Config.TempDir.
func Sweep(dir string) {
	_ = tempdir.Sweep(dir, dirPrefix) // a directory that cannot be listed may still be usable
}

func (b *Binlog) open(ctx context.Context, cfg Config) (err error) {
	cfg.TempDir = cmp.Or(cfg.TempDir, os.TempDir())
	Sweep(cfg.TempDir)
	if b.dir, err = tempdir.New(cfg.TempDir, dirPrefix); err != nil {
		return fmt.Errorf("%w: set TMPDIR to a directory with room for two binlog files", err)
	}
	key, err := age.GenerateHybridIdentity()
	if err != nil {
		return err
	}
	b.key = datakey.Identities{key}
	copies := filepath.Join(b.dir.Path, "parts")
	if err := os.Mkdir(copies, 0o700); err != nil {
		return err
	}
	b.cfg, b.shown = cfg, &progress{show: cfg.Progress}
	defer b.shown.end() // the catalogue reads on goroutines of its own
	b.store = &readOnly{copies: store.Folder(copies), fetched: b.shown.fetched}
	opened, err := cfg.Archive(ctx, func(s store.Store) store.Store {
		b.store.Store = s
		if cfg.End != "" {
			b.store.Store = upTo{s, binlog.Position{File: cfg.End}}
		}
		return b.store
	})
	if err != nil {
		return err
	}
	opened.OnlyNewest()
	b.fresh = cfg.CatchUp.run(ctx, opened)
	return b.read(ctx, opened)
}

// Refresh reads where the archive ends now. It fetches only the manifests and parts that are new. Nothing may use the
// former Catalogue, Restorer or Feed any more. After an error, only Close may be called.
func (b *Binlog) Refresh(ctx context.Context) error {
	err := b.Catalogue.Archived.Close()
	b.Catalogue.Archived = nil
	if err != nil {
		return err
	}
	return b.read(ctx, b.from.Archive)
}

// read lists the archive, and opens the catalogue.
func (b *Binlog) read(ctx context.Context, a *archive.Archive) (err error) {
	c, was := &b.Catalogue, b.from
	if b.from, err = list(ctx, a, b.cfg.End); err != nil {
		return err
	}
	b.fresh.apply(b.from)
	if was == nil || !was.sameEnd(b.from) {
		if err := b.load(ctx); err != nil {
			return err
		}
	}
	c.Archived, err = catalogue.OpenArchive(catalogue.Config{
		Stream: c.Stream, Archive: b.from, Window: b.from, Dir: filepath.Join(b.dir.Path, "cache"),
		Patient: true, Encrypt: true,
	})
	if err != nil {
		return err
	}
	return c.Archived.AwaitList(ctx)
}

// Warnings say why the archive may lack the newest transactions.
func (b *Binlog) Warnings() []string { return b.from.ending.Warnings }

// Close removes the temporary directory.
func (b *Binlog) Close() (err error) {
	if b.Catalogue.Archived != nil {
		err = b.Catalogue.Archived.Close()
	}
	if b.Catalogue.Stream != nil {
		err = errors.Join(err, b.Catalogue.Close())
	}
	return errors.Join(err, b.dir.Remove())
}

// load creates or replaces the stream.
func (b *Binlog) load(ctx context.Context) (err error) {
	c, dir, parts := &b.Catalogue, filepath.Join(b.dir.Path, "stream"), b.from.openParts()
	if c.Stream != nil {
		err = errors.Join(c.Close(), os.RemoveAll(dir), b.store.keepOnly(ctx, parts))
		c.Stream = nil
	}
	if err != nil {
		return err
	}
	defer b.store.prefetch(ctx, parts)()
	tail := disaster.Recovery{
		Archive: b.from.Archive, FS: unsynced{}, Dir: dir, DataKey: b.key, Unlogged: b.cfg.Unlogged,
		Progress: b.shown.loaded,
	}
	if err = tail.LoadTail(ctx, b.from.audit); errors.Is(err, stream.ErrDiskFull) {
		return fmt.Errorf("%s is full: set TMPDIR to a directory with room for two binlog files", b.cfg.TempDir)
	}
	if err != nil {
		return withoutTail(err, b.from.Archive)
	}
	c.Stream, err = stream.Open(stream.Config{FS: unsynced{}, Dir: dir, Cluster: cluster.Config{DataKey: b.key}})
	if err != nil {
		return err
	}
	_, err = c.Lead(ctx)
	return err
}

// progress calls Config.Progress, from one goroutine at a time.
type progress struct {
	mu    sync.Mutex
	show  func(step string, done, all uint64) // nil after end
	bytes uint64
}

func (p *progress) fetched(bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes += uint64(bytes)
	if p.show != nil {
		p.show("reading the archive", p.bytes, 0)
	}
}

func (p *progress) loaded(done, all uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.show != nil {
		p.show("loading the newest binlog file", done, all)
	}
}

func (p *progress) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.show = nil
}
