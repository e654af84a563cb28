package binlogs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/trust"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/recovery/backup"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore/standalone"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/store"
)

// backupCreation is one run of `kingbus backup create`.
type backupCreation struct {
	p             cli.Process
	cfg           backup.CreateConfig
	scratch       scratchFlags
	login         mysqlctl.Server
	from, options []string
	passwordFile  string
	unencrypted   bool
	resume, dry   bool
	compares      bool // the dry run also demands the privileges of a comparison
	uploadLimit   uint64
	// tempDir is standalone.Config.TempDir.
	tempDir string
}

const backupCreateHelp = `Make a full backup of a server while applications keep writing, and store it in the archive,
the bucket or directory in which kingbus also keeps the binlog. MySQL is copied with its CLONE
plugin, so the command can run on any machine. MariaDB is copied with mariadb-backup, so the
command must run on that server's own machine.

To check the copy, the command starts a temporary, private server on it, the scratch server. It
compares the copy's GTIDs with the archive, and reads all tables. So this machine needs the
server's programs in the same version, and disk space for one copy.

It chooses among the servers of the cluster, which the archive lists, or among those in --from.
It copies the first suitable replica, and the source (primary) only if there is none.
"kingbus server prepare --backups" creates the account with which it logs in.
The archive has the TLS keys of the managed servers. A server with a different key gets no
password, and the command goes on with the next one.

A server that is neither managed nor the source may be a staging server. That is a doubt, too, and
restores prefer other backups. If the cluster manages no server, each replica counts as its own.

If the only suitable replica may have wrong rows, the command refuses, unless you give
"--despite backup". If the source may have wrong rows, or a doubt shows only in the copy, it stores
the backup with that doubt, and exits with 9.

If a copy fails, the command warns, and goes on with the next server. It records each failure
in the archive, so that the cluster shows the finding backup_failed, and notifies you.

If the upload fails, the copy stays in --work-dir until the next backup. Run the command with
--resume to upload it without copying again.`

func backupCreateCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Copy a server, check the copy, and store it in the archive",
		Long:  backupCreateHelp,
		Example: `  kingbus backup create
  kingbus backup create --from r1,db1 --password-file backup.pw
  kingbus backup create --from-dir /mnt/copy`,
		Args: cobra.NoArgs,
	}
	p.Patience = cli.StoreWaitFlag(cmd, p)
	r := &backupCreation{p: p, cfg: backup.CreateConfig{Wait: 5 * time.Minute}}
	r.addFlags(cmd)
	out, load := cli.JSONFlag(cmd, p), backupArchiveFlags(cmd, p)
	despite := cli.DespiteFlag(cmd, p, backupCode)
	r.cfg.Refuse = func(doubt string) error { return despite.Refuse(newBackupReasons(doubt)...) }
	stored := func(m backups.Manifest, text string) error {
		return errors.Join(out.Result(m, text), cli.Unfinished(despite.Open(newBackupReasons(m.Doubt)...),
			"the backup "+m.ID+" is stored", "Each restore from it needs --despite "+backupCode+
				". `kingbus check` says how to get a backup without a doubt"))
	}
	cli.StrictFlag(cmd, cli.HasWarnings)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		settings, loadErr := load()
		node, _ := cli.NodeOfArchive(cmd, p, settings.URL) // without one, the operator gives the password
		if err := r.setUp(cmd.Context(), node); err != nil {
			return err
		}
		if r.dry && r.cfg.FromDir != "" {
			return cli.WithCode(cli.ExitFailed, out.Planned(r.preview(cmd.Context())))
		}
		if loadErr != nil {
			return loadErr
		}
		if r.dry {
			return cli.WithCode(cli.ExitFailed, out.Planned("no server and no archive has refused the backup",
				r.try(cmd.Context(), settings)))
		}
		ctx, stop := untilSignal(cmd.Context())
		defer stop()
		ctrlC := make(chan os.Signal, 1)
		signal.Notify(ctrlC, os.Interrupt)
		r.cfg.Unwanted = func() bool { return len(ctrlC) > 0 }
		context.AfterFunc(ctx, func() { // a second signal ends the process
			stop()
			signal.Stop(ctrlC)
		})
		r.cfg.Room = roomOf(cmd, p)
		ctx, tempDir, release := guardRoom(ctx, r.cfg.Room, r.cfg.WorkDir, r.cfg.FromDir,
			store.Dir(settings.URL))
		defer release()
		r.tempDir = tempDir
		m, err := r.run(ctx, settings)
		if other := (*backup.MadeElsewhere)(nil); errors.As(err, &other) {
			return stored(other.Backup, "nothing was copied: "+cli.Printable(other.Error()))
		}
		if err != nil && ctx.Err() != nil {
			err = cmp.Or(noRoom(ctx), errors.New("interrupted"))
		}
		if err != nil {
			return cli.WithCode(cli.ExitFailed, fmt.Errorf("no backup was made: %w", err))
		}
		return stored(m, storedBackupText(m))
	}
	return cmd
}

func (r *backupCreation) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringSliceVar(&r.from, "from", nil, "`HOST[:PORT]` of the server to copy, or several with commas; "+
		"default: the servers of the cluster")
	flags.StringVar(&r.cfg.FromDir, "from-dir", "",
		"`DIR` with a prepared copy or a snapshot, instead of --from. The command changes its files, and removes "+
			"its binlog, certificates and replication channels")
	flags.BoolVar(&r.cfg.Confirmed, "confirm-clone", false, "with --from-dir: DIR is a copy, although it is or may be "+
		"the data directory of this machine's server")
	flags.StringArrayVar(&r.options, "variable", nil,
		"with --from-dir: `NAME=VALUE` of the original that affects the stored data, such as "+
			"lower_case_table_names=1 or sync_binlog=1. The archive has those of managed servers")
	flags.BoolVar(&r.dry, "dry-run", false, "only try the archive, and the account at each server. With "+
		"--from-dir: only check the directory, and show what the command would remove from it")
	flags.BoolVar(&r.compares, "and-compare", false, "for `kingbus backup schedule`")
	flags.Lookup("and-compare").Hidden = true
	flags.StringVar(&r.login.User, "user", cli.BackupUser, "account at the servers")
	flags.StringVar(&r.passwordFile, "password-file", "",
		"`FILE` with the password of --user, \"-\" for standard input; default: that of the cluster, or ask")
	flags.StringVar(&r.login.CA, "ssl-ca", "", "`FILE` with the CA certificates (PEM) of the servers")
	cli.AcceptKeyFlag(cmd)
	flags.BoolVar(&r.unencrypted, "unencrypted", false, "allow an archive without encryption")
	flags.IntVar(&r.cfg.History, "history", 0, "`NUMBER` of the binlog's history, as kingbus status lists them. A "+
		"reset or restore of the source begins a new one. Needed only if the copy's GTIDs do not show it")
	flags.Var((*cli.DurationValue)(&r.cfg.Wait), "wait", "how long the archive may lack the copied transactions")
	flags.BoolVar(&r.resume, "resume", false, "upload the copy that a failed upload has left in --work-dir")
	flags.Var((*cli.DurationValue)(&r.cfg.ResumeWithin), "resume-within",
		"like --resume if there is a copy up to this age; otherwise, make a new copy")
	flags.Var((*cli.DurationValue)(&r.cfg.OnceWithin), "once-within",
		"for timers on several machines: if another machine has begun a backup within this time, wait for it, and "+
			"copy only if it fails")
	cli.Repeatable(cmd, "once-within", "password-file", "resume-within") // kingbus-backup.service, and the chart
	flags.Var((*bandwidth)(&r.cfg.Bandwidth), "copy-bandwidth", "copy at most this `SIZE` per second, like 50MiB")
	flags.Var((*bandwidth)(&r.uploadLimit), "upload-bandwidth", "upload at most this `SIZE` per second, as stored")
	r.scratch.add(flags)
}

// backupCode is the code for each doubt about a backup, as in a restore.
const backupCode = "backup"

func backupReasons(doubts ...string) (reasons []cli.Reason) {
	for _, text := range doubts {
		reasons = append(reasons, cli.Reason{Code: backupCode, Text: text})
	}
	return reasons
}

// newBackupReasons is backupReasons for a Manifest.Doubt, which may be "".
func newBackupReasons(doubt string) []cli.Reason {
	if doubt == "" {
		return nil
	}
	return backupReasons("the backup " + backups.DoubtText(doubt))
}

func storedBackupText(m backups.Manifest) string {
	return fmt.Sprintf("stored the backup %s of %s in %s\n  data of  %s\n  GTIDs    %s\n"+
		"  tables   %d\n  size     %d MiB, stored in %d MiB", m.ID, m.Server.Name,
		m.Ended.Sub(m.Began).Round(time.Second), m.Committed.UTC().Format(time.DateTime+" MST"), m.GTIDs.Line(),
		m.Tables, (m.Size+1<<20-1)>>20, (m.Stored()+1<<20-1)>>20)
}

// setUp completes r.cfg from the flags.
func (r *backupCreation) setUp(ctx context.Context, node *cli.Client) (err error) {
	cfg := &r.cfg
	switch {
	case r.dry && r.resume:
		return cli.UsageError("give either --dry-run or --resume")
	case r.resume: // the failed command may be repeated with this flag
		cfg.WorkDir = cmp.Or(r.scratch.workDir, scratch.DefaultParent)
		return nil
	case cfg.Bandwidth > 0 && cfg.FromDir != "":
		return cli.UsageError("--copy-bandwidth is only for --from: nothing is copied with --from-dir")
	case len(r.from) > 0 && cfg.FromDir != "":
		return cli.UsageError("give either --from SERVER or --from-dir DIR")
	case cfg.FromDir == "" && len(r.options) > 0:
		return cli.UsageError("--variable is only for --from-dir: the server shows its own variables")
	case cfg.FromDir == "" && cfg.Confirmed:
		return cli.UsageError("--confirm-clone is only for --from-dir")
	case cfg.History < 0 || cfg.Wait < 0:
		return cli.UsageError("--history and --wait cannot be negative")
	}
	cfg.Mysqld, cfg.RunAs = r.scratch.mysqld, r.scratch.runAs
	cfg.WorkDir = cmp.Or(r.scratch.workDir, scratch.DefaultParent)
	if cfg.Options, err = parseVariables(r.options); err != nil {
		return err
	}
	if cfg.FromDir == "" {
		if r.login.Password, err = cli.ReadBackupSecret(ctx, r.p, node, r.login.User, r.passwordFile); err != nil {
			return err
		}
	}
	return r.addServers(r.from...)
}

func (r *backupCreation) addServers(args ...string) error {
	for _, arg := range args {
		s, err := cli.ParseServer(arg, r.login)
		if err != nil {
			return cli.UsageError("--from: %w", err)
		}
		s.Name = cmp.Or(s.Name, arg)
		r.cfg.From = append(r.cfg.From, s)
	}
	return nil
}

// preview says how --from-dir would change its directory.
func (r *backupCreation) preview(ctx context.Context) (string, error) {
	files, err := backup.PreviewDirectory(ctx, r.cfg)
	return cli.Printable(fmt.Sprintf("a scratch server would start on %s, and change it. It would lose its "+
		"replication channels, and at least these files: %s", r.cfg.FromDir,
		cli.OrNone(strings.Join(files, ", ")))), err
}

func (r *backupCreation) run(ctx context.Context, settings config.Archive) (m backups.Manifest, err error) {
	to, warning, err := r.p.OpenArchive(ctx, settings, nil)
	if err != nil {
		return m, cli.WithCode(cli.ExitUsage, err)
	}
	if warning != "" {
		fmt.Fprintln(r.p.Stderr, warning)
	}
	to.Store = store.Outlast(to.Store, r.p.Patience)
	show, end := backupProgress(r.p)
	defer end()
	show("reading the archive", "", 0, 0)
	if err := CheckArchive(ctx, to); err != nil {
		return m, err
	}
	r.cfg.Warn = func(text string) {
		end()
		for line := range strings.SplitSeq("warning: "+text, "\n") { // it can quote the log of a server
			fmt.Fprintln(r.p.Warnings(), cli.Printable(line))
		}
	}
	stored := backups.New(to)
	upload, err := stored.Begin(ctx, r.unencrypted)
	if errors.Is(err, archive.ErrNoOwner) { // a record would make an empty directory unfit for an archive
		return m, err
	}
	r.cfg.Failed = func(ctx context.Context, f backups.Failure) error {
		if upload != nil {
			f.Backup = upload.ID
		}
		return stored.PutFailure(ctx, f)
	}
	defer func() { r.cfg.Record(ctx, err) }() // after Discard, which frees the disk
	if errors.Is(err, backups.ErrPlain) {
		err = fmt.Errorf("%w. Encrypt the archive (docs/archive.md), or give --unencrypted", err)
	}
	if err != nil {
		return m, err
	}
	defer func() {
		if err != nil {
			upload.Cancel(ctx)
		}
		if err != nil && noRoom(ctx) != nil {
			upload.Discard(ctx)
		}
		upload.Close()
	}()
	upload.Bandwidth = r.uploadLimit
	// With S3 and many CPUs, the upload has 130 MiB of buffers. By default, garbage would double that.
	defer debug.SetGCPercent(debug.SetGCPercent(25))
	r.cfg.Progress = show
	for _, id := range upload.LeftOut {
		r.cfg.Warn("the key that ends with " + id + " reads the binlog, but cannot read this backup. Give this " +
			"command the nodes' --archive-recipient")
	}
	quiet := r.p // the archive is read several times
	quiet.Stderr = io.Discard
	r.cfg.Open = func(ctx context.Context) (*archived.Archive, error) {
		return readArchive(ctx, quiet, settings, standalone.Config{TempDir: r.tempDir}, archived.OpenArchive)
	}
	if r.resume {
		return backup.Resume(ctx, upload, r.cfg)
	}
	guard, err := r.findServers(ctx, to)
	if err != nil {
		return m, err
	}
	r.cfg.Dialer = &dialer.Dialer{Policy: guard.Policy}
	defer r.cfg.Dialer.Close()
	return backup.Create(ctx, upload, r.cfg)
}

// findServers takes the servers from the archive unless --from has named them, and returns what the archive knows
// about their keys.
func (r *backupCreation) findServers(ctx context.Context, to *archive.Archive) (guard *trust.Guard, _ error) {
	if r.cfg.FromDir != "" {
		return guard, nil
	}
	state, err := to.State(ctx)
	switch {
	case len(r.from) > 0:
	case err != nil:
		return nil, fmt.Errorf("read the servers from the archive: %w. --from names them instead", err)
	case len(state.Servers) == 0:
		return nil, errors.New("the archive lists no servers, because the cluster has no source, or is too old: " +
			"name them with --from")
	default:
		for _, s := range state.Servers {
			if err := r.addServers(strings.TrimPrefix(s.Name+"="+s.Address, "=")); err != nil {
				return nil, err
			}
		}
	}
	return trust.ArchiveGuard(ctx, to)
}

// bandwidth is a flag in bytes per second. 0 sets no limit.
type bandwidth uint64

func (b *bandwidth) Set(text string) error {
	size := strings.TrimSuffix(strings.TrimSpace(text), "/s")
	n, err := input.Size(size)
	bits := strings.HasSuffix(size, "b") && size != strings.ToLower(size) // as in 100Mb/s
	if err != nil || bits || n > 0 && n < 1e6 {
		return errors.New("give the bytes per second, like 50MiB, and at least 1MB. 100 Mbit/s are 12MB")
	}
	*b = bandwidth(n)
	return nil
}

func (b *bandwidth) Type() string { return "size" }

func (b *bandwidth) String() string {
	if *b == 0 {
		return ""
	}
	return input.FormatSize(uint64(*b))
}
