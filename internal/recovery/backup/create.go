package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/datacopy"
	"kingbus/internal/recovery/backup/integrity"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive/backups"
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
	// Confirmed allows a FromDir that is, or may be, the data directory of this machine's server.
	Confirmed bool
	// Mysqld, RunAs and WorkDir are the flags for the scratch server.
	Mysqld, RunAs, WorkDir string
	// Room may be nil.
	Room *scratch.Room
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
	Open     func(context.Context) (*archived.Archive, error)
	Progress scratch.Progress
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
	to   *backups.Upload
	work *scratch.Dir
	// failed names the servers whose copies have failed in this run.
	failed []string
	// copy becomes the backup, and has its manifest.
	copy    datacopy.Copy
	details backups.Details
}

func newCreation(to *backups.Upload, cfg CreateConfig) *creation {
	return &creation{CreateConfig: cfg, to: to, copy: datacopy.Copy{Config: datacopy.Config{
		FromDir: cfg.FromDir, Options: cfg.Options, History: cfg.History, Wait: cfg.Wait,
		Open: cfg.Open, Progress: cfg.Progress, Warn: cfg.Warn,
	}}}
}

// Create makes a backup: it gets a copy, starts it, finds its place in the archive, reads all its tables,
// shuts it down, and stores it. The backup counts only if Create returns no error.
func Create(ctx context.Context, to *backups.Upload, cfg CreateConfig) (_ backups.Manifest, err error) {
	c := newCreation(to, cfg)
	defer c.close()
	defer func() {
		if errors.As(context.Cause(ctx), new(*scratch.NoRoom)) && c.Room.Low(c.WorkDir) {
			c.removeKept() // otherwise, an old copy could end each later backup
		}
	}()
	if k, found := c.takeRecent(ctx); found {
		return c.upload(ctx, k)
	}
	if c.copy.Server.Program, err = scratch.Find(ctx, c.Mysqld); err != nil {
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
		err = errors.Join(c.copy.CloseArchive(), os.RemoveAll(filepath.Join(c.copy.Server.DataDir, "#clone")),
			scratch.RemoveFiles(c.copy.Server.DataDir, datacopy.MachineFiles...))
	}
	if err != nil {
		return backups.Manifest{}, archived.Explain(err)
	}
	k, err := c.keep()
	if err != nil {
		return backups.Manifest{}, fmt.Errorf("prepare the upload: %w", err)
	}
	return c.upload(ctx, k)
}

// close removes the temporary files.
func (c *creation) close() {
	if err := errors.Join(c.copy.CloseArchive(), c.work.Remove()); err != nil {
		c.Warn("temporary files remain: " + err.Error())
	}
}

// begin checks the version, and creates the work directory. The owner of data runs the scratch server.
func (c *creation) begin(version, data string) (err error) {
	p := c.copy.Server.Program
	if err := p.Opens(version); err != nil {
		return err
	}
	if have := scratch.Release(p.Version); have != scratch.Release(version) {
		c.Warn(fmt.Sprintf("the data are of %s, but a restore will need %s, which is installed here",
			scratch.Release(version), have))
	}
	if c.copy.Server.Owner, err = scratch.FindOwner(c.RunAs, data); err != nil {
		return err
	}
	c.removeKept() // only now, so that a refused backup leaves them
	if c.work, err = scratch.NewDir(c.WorkDir, c.copy.Server.Owner); err != nil {
		return fmt.Errorf("--work-dir: %w", err)
	}
	c.copy.Server.TempDir = c.work.Path
	return nil
}

// read runs the scratch server on the copy, and completes the manifest.
func (c *creation) read(ctx context.Context) (err error) {
	c.Progress("starting the copy", "", 0, 0)
	s, err := scratch.Start(ctx, c.copy.Server)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := c.copy.Settle(ctx, s); err != nil {
		return err
	}
	if err := c.copy.AwaitFurther(ctx, func(a *archived.Archive) error { return c.doubtRecords(ctx, a) }); err != nil {
		return err
	}
	m := &c.copy.Manifest
	if m.Doubt != "" {
		c.Warn("the backup " + backups.DoubtText(m.Doubt))
	}
	if err := s.On(ctx, func(conn mysqlctl.Conn) error { return c.describe(ctx, s, conn) }); err != nil {
		return err
	}
	// The disk works while the server reads from the page cache. The earlier steps sync, and would wait for it.
	endSync := scratch.SyncAhead(c.copy.Server.DataDir)
	defer func() { err = errors.Join(err, endSync()) }()
	if c.details.Checksums, err = integrity.Checksums(ctx, s, nil, c.Progress); err != nil {
		return err
	}
	c.Progress("shutting the copy down", "", 0, 0)
	if err := s.Stop(ctx); err != nil {
		return err
	}
	m.Pages, err = integrity.VerifyPages(ctx, c.copy.Server.DataDir, *m, c.Progress)
	return err
}

// describe records the plugins, the keys and the events that a restore of the copy needs.
func (c *creation) describe(ctx context.Context, s *scratch.Server, conn mysqlctl.Conn) error {
	inactive, err := s.Inactive(ctx, conn)
	if err != nil {
		return err
	}
	if len(inactive) > 0 {
		c.Warn("these plugins do not start in the scratch server, so a replay stops where it needs them: " +
			input.Some(inactive, 5))
	}
	c.copy.Manifest.Plugins = maps.Clone(c.copy.Server.Plugins)
	maps.DeleteFunc(c.copy.Manifest.Plugins, func(name, library string) bool {
		return library == "" || slices.Contains(inactive, name)
	})
	if c.copy.Manifest.Keyring, err = scratch.NeededKeyring(ctx, conn, c.copy.Server.DataDir); err != nil {
		return err
	}
	return c.noteEvents(ctx, conn)
}

// refuse lets the operator refuse a doubt that is known before anything is copied or changed. It ignores "".
func (c CreateConfig) refuse(doubt string) error {
	if doubt == "" || c.Refuse == nil {
		return nil
	}
	return c.Refuse(doubt)
}
