package backup

import (
	"context"
	"errors"
	"fmt"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/recovery/restore/standalone"
	"kingbus/internal/settings/account"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/catalogue"
)

// Progress shows how far a step is. The unit "" means bytes. all is 0 if the total is not known.
type Progress func(step, unit string, done, all uint64)

// Archive is the binlog of an archive, and its backups. It does not see binlog that is archived later.
type Archive struct {
	binlog   *standalone.Binlog // nil after OpenBackups
	restorer *restore.Restorer
	oldest   string // the oldest binlog file; Test sets it
	lent     bool   // the next Close is that of a borrower
	backups  *backups.Store
	state    func(context.Context) (archive.State, error)
	settings func(context.Context) (meta.Settings, error)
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
	a.restorer = a.binlog.Restorer()
	return a, nil
}

// refresh lets the Archive see what was archived since. After an error, only Close may be called.
func (a *Archive) refresh(ctx context.Context) error {
	if a.alone() {
		return nil
	}
	if err := a.binlog.Refresh(ctx); err != nil {
		return err
	}
	a.restorer = a.binlog.Restorer()
	return nil
}

// readBack reads the manifests from a position on.
func (a *Archive) readBack(ctx context.Context, from binlog.Position) error {
	return a.Catalogue().ReadBack(ctx, func() bool { return a.status().Files.Index(from.File) >= 0 })
}

// Close removes the temporary files.
func (a *Archive) Close() error {
	if a.alone() || a.lent {
		a.lent = false
		return nil
	}
	return a.binlog.Close()
}

// lend is a CreateConfig.Open that shares this view, because each new one would load the newest binlog file.
func (a *Archive) lend(context.Context) (*Archive, error) {
	a.lent = true
	return a, nil
}

// Catalogue returns the binlog.
func (a *Archive) Catalogue() catalogue.Catalogue { return a.binlog.Catalogue }

// Fit finds the place of a copy in the binlog: see restore.Restorer.Fit.
func (a *Archive) Fit(ctx context.Context, set gtid.Set, history int) (restore.Fit, error) {
	return a.restorer.Fit(ctx, set, history)
}

// replay lets a server replicate up to a moment. After a crash, the server may only be closed.
func (a *Archive) replay(
	ctx context.Context, s *scratch.Server, to restore.Goal, show Progress,
) (restore.Doubts, error) {
	doubts, err := a.feed(ctx, s, to, show)
	if errors.As(err, new(replayCrash)) && ctx.Err() == nil {
		err = a.explainCrash(ctx, s, to, err, show)
	}
	return doubts, err
}

func (a *Archive) feed(
	ctx context.Context, s *scratch.Server, to restore.Goal, show Progress,
) (doubts restore.Doubts, err error) {
	l, err := s.Listen()
	if err != nil {
		return nil, err
	}
	feed := a.binlog.Feed(l)
	report := func(done, all uint64) { show("replaying", "transactions", done, all) }
	begun := false
	with := func(ctx context.Context, a account.Account) (mysqlctl.Replication, error) {
		begun = true
		return feed.Replication(ctx, a)
	}
	err = s.On(ctx, func(c mysqlctl.Conn) (err error) {
		if doubts, err = to.Replay(ctx, c, with, report); err != nil || c.MariaDB() {
			return err
		}
		return saveGTIDs(ctx, c)
	})
	if begun && errors.Is(err, scratch.ErrEnded) {
		err = replayCrash{err}
	}
	return doubts, errors.Join(err, feed.Close())
}

// saveGTIDs stores the GTIDs of a MySQL without a binlog. Its applier sometimes keeps the GTID of a statement that
// changes nothing only in memory. A replica on these data would run that statement again.
func saveGTIDs(ctx context.Context, c mysqlctl.Conn) error {
	st, err := instance.Need(ctx, c, instance.Settings|instance.GTIDs)
	if err != nil || st.Variables["log_bin"] == "ON" {
		return err
	}
	return c.ExecAll(ctx, mysqlctl.SetGTIDs(st.Version, st.Executed)...)
}

// Explain adds the next step of a *restore.Refusal to its text.
func Explain(err error) error {
	if why := (*restore.Refusal)(nil); errors.As(err, &why) && why.Next != "" {
		return fmt.Errorf("%w; %s", err, why.Next)
	}
	return err
}
