package archived

import (
	"context"
	"errors"
	"fmt"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/recovery/restore/standalone"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// Archive is the binlog of an archive, and its backups. It does not see binlog that is archived later.
type Archive struct {
	binlog *standalone.Binlog // nil after OpenBackups
	lent   bool               // the next Close is that of a borrower

	// Restorer is nil without the binlog. Await replaces it when it reads the archive again.
	Restorer *restore.Restorer
	Backups  *backups.Store
	// State and Settings read what the cluster has last stored.
	State    func(context.Context) (archive.State, error)
	Settings func(context.Context) (meta.Settings, error)
}

// OpenBackups returns an archive of which only the backups are read. A restore from it ignores its moment, and
// gives the data of a backup as they are.
func OpenBackups(ctx context.Context, cfg standalone.Config) (*Archive, error) {
	// The store of the binlog refuses writes, but holds and test results need them.
	writable, err := cfg.Archive(ctx, func(s store.Store) store.Store { return s })
	if err != nil {
		return nil, err
	}
	return &Archive{Backups: backups.New(writable), State: writable.State, Settings: writable.Settings}, nil
}

// OpenArchive reads where the archive ends now. Call Close unless there is an error.
func OpenArchive(ctx context.Context, cfg standalone.Config) (*Archive, error) {
	a, err := OpenBackups(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if a.binlog, err = standalone.OpenBinlog(ctx, cfg); err != nil {
		return nil, err
	}
	a.Restorer = a.binlog.Restorer()
	return a, nil
}

// refresh lets the Archive see what was archived since. After an error, only Close may be called.
func (a *Archive) refresh(ctx context.Context) error {
	if a.BackupsOnly() {
		return nil
	}
	if err := a.binlog.Refresh(ctx); err != nil {
		return err
	}
	a.Restorer = a.binlog.Restorer()
	return nil
}

// ReadBack reads the manifests from a position on.
func (a *Archive) ReadBack(ctx context.Context, from binlog.Position) error {
	return a.Catalogue().ReadBack(ctx, func() bool { return a.Status().Files.Index(from.File) >= 0 })
}

// Close removes the temporary files.
func (a *Archive) Close() error {
	if a.BackupsOnly() || a.lent {
		a.lent = false
		return nil
	}
	return a.binlog.Close()
}

// Lend is a function for Await that shares this view, because each new one would load the newest binlog file.
func (a *Archive) Lend(context.Context) (*Archive, error) {
	a.lent = true
	return a, nil
}

// Catalogue returns the binlog.
func (a *Archive) Catalogue() catalogue.Catalogue { return a.binlog.Catalogue }

// Fit finds the place of a copy in the binlog: see restore.Restorer.Fit.
func (a *Archive) Fit(ctx context.Context, set gtid.Set, history int) (restore.Fit, error) {
	return a.Restorer.Fit(ctx, set, history)
}

// Explain adds the next step of a *restore.Refusal to its text.
func Explain(err error) error {
	if why := (*restore.Refusal)(nil); errors.As(err, &why) && why.Next != "" {
		return fmt.Errorf("%w; %s", err, why.Next)
	}
	return err
}

// BackupsOnly reports whether the archive comes from OpenBackups.
func (a *Archive) BackupsOnly() bool { return a.binlog == nil }

// Status returns that of the binlog. It is zero without one.
func (a *Archive) Status() stream.Status {
	if a.BackupsOnly() {
		return stream.Status{}
	}
	return a.Catalogue().Status()
}

// WithoutBinlog returns a view like that of OpenBackups. Do not close it.
func (a *Archive) WithoutBinlog() *Archive { return &Archive{Backups: a.Backups, State: a.State} }

// Managed returns the managed servers, if the archive has the settings of the cluster.
func (a *Archive) Managed(ctx context.Context) ([]mysqlctl.Server, error) {
	settings, err := a.Settings(ctx)
	if err != nil {
		return nil, err
	}
	return roster.Read(settings).Servers()
}

// Mark is backups.Binlog.Mark with what a state of the archive knows.
func (a *Archive) Mark(state archive.State, listed []backups.Backup) ([]backups.Backup, backups.Drifts) {
	in := backups.Binlog{Source: state.Source, Drifts: backups.ParseDrifts(state.Settings[formats.DriftsKey])}
	in.Wrong = distrust.Read(state.Settings)
	if !a.BackupsOnly() {
		in.Head = a.Restorer.Archive.Files()
	}
	return in.Mark(listed)
}

// IsPurged reports whether an error is about binlog that the archive no longer has.
func IsPurged(err error) bool {
	return errors.Is(err, stream.ErrPurged) || errors.Is(err, stream.ErrPurgedAway)
}
