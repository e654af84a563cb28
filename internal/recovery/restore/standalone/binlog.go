package standalone

import (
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
	"kingbus/internal/recovery"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// dirPrefix differs from that of 0.5.0, which does not lock its directories.
const dirPrefix = "kingbus-binlog-"

// Binlog is the binlog of an archive, as a node would have it. Search and undo also use it.
type Binlog struct {
	Catalogue catalogue.Catalogue

	dir  *tempdir.Dir
	key  datakey.Identities // of the stream in dir. It exists only in memory
	from *listed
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

func (b *Binlog) open(ctx context.Context, cfg Config) (err error) {
	_ = tempdir.Sweep(os.TempDir(), dirPrefix) // a directory that cannot be listed may still be usable
	if b.dir, err = tempdir.New(os.TempDir(), dirPrefix); err != nil {
		return fmt.Errorf("%w: set TMPDIR to a directory with room for two binlog files", err)
	}
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return err
	}
	b.key = datakey.Identities{key}
	if b.from, err = b.load(ctx, cfg); err != nil {
		return err
	}
	c := &b.Catalogue
	tail := stream.Config{Dir: filepath.Join(b.dir.Path, "stream"), Cluster: cluster.Config{DataKey: b.key}}
	if c.Stream, err = stream.Open(tail); err != nil {
		return err
	}
	if _, err := c.Lead(ctx); err != nil {
		return err
	}
	c.Archived, err = catalogue.OpenArchive(catalogue.Config{
		Stream: c.Stream, Archive: b.from, Dir: filepath.Join(b.dir.Path, "cache"), Patient: true, Encrypt: true,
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

// load opens the archive, and creates the stream.
func (b *Binlog) load(ctx context.Context, cfg Config) (*listed, error) {
	copies := filepath.Join(b.dir.Path, "parts")
	if err := os.Mkdir(copies, 0o700); err != nil {
		return nil, err
	}
	shown := &progress{show: cfg.Progress}
	defer shown.end() // the catalogue reads on goroutines of its own
	source := &readOnly{copies: store.Folder(copies), fetched: shown.fetched}
	opened, err := cfg.Archive(ctx, func(s store.Store) store.Store {
		source.Store = s
		if cfg.End != "" {
			source.Store = upTo{s, binlog.Position{File: cfg.End}}
		}
		return source
	})
	if err != nil {
		return nil, err
	}
	from, err := list(ctx, opened, cfg.End)
	if err != nil {
		return nil, err
	}
	defer source.prefetch(ctx, from.openParts())()
	tail := recovery.Recovery{
		Archive: opened, Dir: filepath.Join(b.dir.Path, "stream"), Unlogged: cfg.Unlogged, Progress: shown.loaded,
		DataKey: b.key,
	}
	if err = tail.LoadTail(ctx, from.audit); errors.Is(err, stream.ErrDiskFull) {
		return nil, fmt.Errorf("%s is full: set TMPDIR to a directory with room for two binlog files", os.TempDir())
	}
	return from, withoutTail(err, opened)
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
	p.show("loading the newest binlog file", done, all)
}

func (p *progress) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.show = nil
}
