package binlogs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/recovery/restore/standalone"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
)

// UnloggedFlag names the GTIDs that are in no binlog, for a restore and for `kingbus recover`.
const UnloggedFlag = "unlogged-gtids"

// AcceptEndFlag accepts that an archive may lack the newest transactions.
const AcceptEndFlag = "accept-archive-end"

// archiveRestore has the flags of a restore from the archive.
type archiveRestore struct {
	settings config.Archive
	listen   string
	unlogged string
	end      string
	accept   bool
	// catchUp is no flag. It depends on the moment.
	catchUp *standalone.CatchUp
}

// restoreArchiveFlags adds these flags to a command.
func restoreArchiveFlags(cmd *cobra.Command) *archiveRestore {
	a, flags := &archiveRestore{}, cmd.Flags()
	flags.StringVar(&a.settings.URL, "archive", "",
		"the archive: s3://BUCKET/PREFIX?region=NAME or file:///DIR (default: the one in the settings)")
	flags.StringVar(&a.settings.IdentityFile, "archive-identity-file", "",
		"file with the private key for an encrypted archive")
	flags.StringVar(&a.listen, "mysql-listen", "", "with --archive: `HOST:PORT` at which the server connects to "+
		"this command; by default a free port at the address from which this machine reaches the server")
	flags.StringVar(&a.unlogged, UnloggedFlag, "", "the GTID `set` that the source got from a backup or CLONE, "+
		"and that is in no binlog. Needed only if the archive does not record it, as with kingbus 0.3.0: see "+
		"docs/upgrade-steps.md#data-from-older-versions")
	flags.StringVar(&a.end, "archive-end", "", "read the archive only up to the end of this binlog `file`, if later "+
		"objects are missing or corrupted")
	flags.BoolVar(&a.accept, AcceptEndFlag, false, "with --to latest: take the archive as it is, although it may "+
		"lack the newest transactions, as after a disaster")
	return a
}

// check refuses flags that do not fit together. It reports whether the restore needs no node.
func (a *archiveRestore) check(cmd *cobra.Command, plan api.PlanRestore) (direct bool, err error) {
	if !cmd.Flags().Changed("archive") {
		if *a != (archiveRestore{catchUp: a.catchUp}) {
			return false, cli.UsageError(
				"--archive-identity-file, --archive-end, --%s, --mysql-listen and --%s need --archive URL",
				AcceptEndFlag, UnloggedFlag,
			)
		}
		return false, nil
	}
	if a.settings.URL == "" {
		return false, cli.UsageError("--archive is empty: give s3://BUCKET/PREFIX?region=NAME or file:///DIR")
	}
	if plan.SecondsAgo != nil { // no node remembers the end of an unfinished restore
		return false, cli.UsageError("--archive needs a time instead of an age, because a second attempt would end "+
			"later. This age is now --to %s", timeAgo(*plan.SecondsAgo).UTC().Format(time.RFC3339))
	}
	return true, nil
}

// run restores a server from the archive. With dry, it only prints the plan.
func (a *archiveRestore) run(ctx context.Context, r *restoring, plan api.PlanRestore, dry bool) error {
	guard, err := cli.ArchiveGuard(ctx, r.p, a.settings.URL)
	if err != nil {
		return err
	}
	d := &dialer.Dialer{Policy: guard.Policy}
	defer d.Close()
	from, err := a.open(ctx, r, d)
	if err != nil {
		return err
	}
	r.c = admin.DirectRestore{Restore: from}
	if err = r.plan(ctx, plan); err == nil && !dry {
		r.again = ", with --backup-gtids " + restore.AsServer
		err = r.run(ctx)
	}
	if err == nil || ctx.Err() == nil {
		return cli.WithCode(cli.ExitFailed, errors.Join(err, from.Close()))
	}
	text := "interrupted"
	if from.Unfinished() {
		fmt.Fprintf(r.p.Stderr, "detaching %s\n", r.address())
		text += fmt.Sprintf("; %s is not restored completely, and its event scheduler is off. The same command "+
			"continues%s", r.address(), r.again)
	}
	return cli.WithCode(cli.ExitFailed, errors.Join(errors.New(text), from.Close()))
}

// config returns how the flags let the archive be read.
func (a *archiveRestore) config() (cfg standalone.Config, err error) {
	cfg.Listen, cfg.End, cfg.AcceptEnd = a.listen, a.end, a.accept
	if a.catchUp != nil && a.end == "" && !a.accept {
		cfg.CatchUp = *a.catchUp
	}
	if cfg.Unlogged, err = gtid.ParseAnySet(a.unlogged); err != nil {
		return cfg, cli.UsageError("--%s: %v", UnloggedFlag, err)
	}
	return cfg, nil
}

func (a *archiveRestore) open(ctx context.Context, r *restoring, d *dialer.Dialer) (*standalone.Restore, error) {
	cfg, err := a.config()
	if err != nil {
		return nil, err
	}
	cfg.Dialer = d
	cfg.Server = mysqlctl.Server{
		Name: r.address(), Host: r.on.Host, Port: r.on.Port, User: r.on.User, Password: r.on.Password, CA: r.on.CA,
	}
	return readArchive(ctx, r.p, a.settings, cfg, standalone.Open)
}

// readArchive calls open with an archive, and shows the progress.
func readArchive[T any](
	ctx context.Context, p cli.Process, settings config.Archive, cfg standalone.Config,
	open func(context.Context, standalone.Config) (T, error),
) (T, error) {
	shown := cli.NewProgress(p.Stderr, "")
	defer shown.End()
	stalled := cli.WatchSteps(p)
	defer stalled.Stop()
	stalled.Note("reading the archive", 0)
	var opened *archive.Archive
	cfg.Archive = func(ctx context.Context, wrap func(store.Store) store.Store) (*archive.Archive, error) {
		from, warning, err := p.OpenArchive(ctx, withIdentity(p, settings), func(s store.Store) store.Store {
			return wrap(store.Outlast(s, p.Patience))
		})
		if err != nil {
			return nil, cli.WithCode(cli.ExitUsage, err)
		}
		if warning != "" && opened == nil {
			fmt.Fprintln(p.Stderr, warning)
		}
		shown.Show("reading the archive", 0, 0)
		opened = from
		return from, nil
	}
	cfg.Progress = func(step string, done, all uint64) {
		stalled.Note(step, done)
		if all == 0 {
			step = fmt.Sprintf("%s: %d MiB", step, done>>20)
		}
		shown.Show(step, done, all)
	}
	from, err := open(ctx, cfg)
	if errors.Is(err, archive.ErrNoOwner) {
		err = cmp.Or(CheckArchive(ctx, opened), err)
	}
	if err != nil && ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	return from, cli.WithCode(cli.ExitFailed, err)
}
