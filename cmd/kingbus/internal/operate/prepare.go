package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/keys"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/password"
	"kingbus/internal/settings/variable"
	"kingbus/internal/setup/prepare"
)

// managingUser is the default name of kingbus's account at the MySQL servers.
const managingUser = mysqlctl.UsualUser

// preparation is one run of `kingbus server prepare`.
type preparation struct {
	p    cli.Process
	opts prepare.Options
	// admin has the administrator's user, and the CA of the servers.
	admin                  mysqlctl.Server
	passwordFile           string
	yes, confirmGTIDs, dry bool
	out                    cli.Printer
	// newPassword means that opts.PasswordFile does not exist yet, or is outdated.
	newPassword bool
	peerSecret  config.Secret
	// encrypted means that the settings on this machine have a data key. storePassword stores the passwords in
	// created, which no file gets.
	encrypted     bool
	created       []prepare.Login
	storedBackup  *password.StoredBackup // nil if the cluster has none
	storePassword func(context.Context, password.RotationStage) error
	plan          *prepare.Plan
	dialer        dialer.Dialer
	statementTime *time.Duration
}

const prepareHelp = `Set up your MySQL servers for kingbus, while applications keep writing. Run the command on a
kingbus node. Name the source (your primary) first, then its replicas, and any empty servers
that should become replicas.

The command shows its steps, and asks before it runs them. It creates the accounts of kingbus,
installs plugins, and turns GTIDs on. kingbus then replicates from the source with semi-sync,
and manages all these servers, which means that it may promote them or make them replicas. The
replicas that you name will read from the kingbus nodes. If a MySQL has no tables, its data and
accounts are replaced with a copy of the source. At the end, the command prints what is left for
you to do, such as lines to add to my.cnf.

--user is your own administrator, who needs the same password on all servers. kingbus does not
store that password. After an error or an interruption, run the command again.`

func serverPrepareCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "prepare [NAME=]HOST[:PORT]...",
		Short: "Set up MySQL servers for the cluster: accounts, plugins, GTIDs, semi-sync and replicas",
		Long:  prepareHelp,
		Example: `  kingbus server prepare db1 db2 --user dba
  kingbus server prepare db1 db2 --user dba --password-file dba.pw --yes --confirm-gtids
  (umask 077; kingbus server prepare db1 db2 --user dba --dry-run > prepare.sql)`,
		Args: cobra.MinimumNArgs(1),
	}
	r := &preparation{p: p}
	flags := cmd.Flags()
	r.adminFlags(cmd)
	flags.BoolVar(&r.confirmGTIDs, "confirm-gtids", false, "the applications run no statement that GTIDs forbid")
	flags.BoolVar(
		&r.dry,
		"dry-run",
		false,
		"only print the SQL, with the passwords of kingbus's accounts or their hashes",
	)
	flags.StringSliceVar(&r.opts.IgnoreClients, "ignore-client", nil,
		"turn GTIDs on although this `USER` reads the binlog, for example a CDC tool that needs no change for "+
			"them")
	flags.BoolVar(&r.opts.FullRowMetadata, "full-row-metadata", false,
		"set binlog_row_metadata=FULL on all servers, so that old rows keep their columns after a migration; this "+
			"stops Maxwell 1.22")
	flags.BoolVar(&r.opts.NoSemiSync, "no-semi-sync", false, "leave semi-sync and durability as they are")
	flags.BoolVar(&r.opts.NoClone, "no-clone", false, "do not install the CLONE plugin, and copy no data")
	flags.BoolVar(&r.opts.Rewind, "rewind", false,
		"let kingbus read and change all rows, so that it can reverse the errant transactions of an old source; "+
			"the setting rejoin=rewind implies this flag")
	flags.BoolVar(&r.opts.ResetPasswords, "reset-passwords", false,
		"if accounts of kingbus exist with passwords that are lost, as after a disaster, give them new ones")
	flags.BoolVar(&r.opts.FollowOnly, "follow-only", false, "only create the accounts with which kingbus "+
		"replicates from the servers; kingbus cannot promote them")
	flags.StringVar(&r.opts.Account.User, "account", "",
		"account of kingbus; default: that of the managed servers, or "+managingUser)
	flags.StringVar(&r.opts.PasswordFile, "account-password-file", "",
		"`FILE` with its password, generated if missing; default: "+keys.MySQLPasswordFile+" beside the admin token")
	r.statementTime = cli.DurationFlag(flags, "statement-timeout", prepare.StatementTime,
		"how long to wait for each statement, except for the copy of a server; 0 is no limit")
	r.opts.Priorities = prioritiesFlag(cmd)
	flags.BoolVar(&r.opts.PlainDisks, "plain-disks", false,
		"begin although the source encrypts its data, and the nodes have no data key")
	backups := flags.Bool("backups", false,
		"also create "+cli.BackupUser+" for backups and comparisons, with a password that the cluster stores")
	backupFile := flags.String("backup-password-file", "",
		"like --backups, with the password in `FILE`, for a machine without a node. A missing file gets the "+
			"cluster's password, or a new one. With compare-suspects=timer, only the file has it")
	r.out = cli.JSONFlag(cmd, p)
	ask := cli.AskFlags(cmd, p)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		defer r.dialer.Close()
		if err := r.setUp(cmd.Context(), ask, args); err != nil {
			return cli.WithCode(cli.ExitFailed, err)
		}
		if err := r.addBackupAccount(cmd.Context(), *backups, *backupFile); err != nil {
			return cli.WithCode(cli.ExitFailed, err)
		}
		return cli.WithCode(cli.ExitFailed, r.run(cmd.Context()))
	}
	return cmd
}

// adminFlags adds the flags of all commands that apply a plan.
func (r *preparation) adminFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&r.admin.User, "user", "root", "administrator of the MySQL servers")
	flags.StringVar(&r.passwordFile, "password-file", "",
		"`FILE` with the password of --user, \"-\" for standard input; default: ask")
	flags.StringVar(&r.admin.CA, "ssl-ca", "", "`FILE` on each node with the CA certificates (PEM) of the servers")
	cli.AcceptKeyFlag(cmd)
	flags.BoolVar(&r.yes, "yes", false, "run the steps without asking")
	cli.StrictFlag(cmd, cli.WorkLeft)
}

// setUp completes r.opts.
func (r *preparation) setUp(ctx context.Context, ask func() (*cli.Client, error), args []string) error {
	for _, arg := range args {
		s, err := cli.ParseServer(arg, r.admin)
		if err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		r.opts.Servers = append(r.opts.Servers, s)
	}
	c, err := ask()
	var managed []mysqlctl.Server
	if err == nil {
		r.opts.Cluster = c.Cluster()
		managed, err = r.opts.Cluster.Managed(ctx)
	}
	if err == nil {
		r.dialer.Policy, err = c.ClusterPolicy(ctx)
	}
	if err != nil && !r.dry {
		return err
	}
	if err != nil {
		fmt.Fprintf(r.p.Stderr, "warning: the SQL is for a new cluster, because no node can be asked: %v\n", err)
		r.opts.Cluster = newCluster{}
	}
	if len(managed) > 0 {
		r.opts.Account.User = cmp.Or(r.opts.Account.User, managed[0].User)
	}
	r.opts.Account.User = cmp.Or(r.opts.Account.User, managingUser)
	r.opts.Dial = prepare.Timed(mysqlctl.Patiently(&r.dialer), *r.statementTime, func(text string) {
		fmt.Fprintln(r.p.Stderr, cli.Printable(text)) // the output of a dry run must stay SQL
	})
	asked, ownFile := err == nil, r.opts.PasswordFile != ""
	if c != nil {
		if err := r.useSettings(c.Local); err != nil {
			return err
		}
		mode := r.tlsMode(ctx, c)
		r.opts.Plaintext, r.opts.Pinned = mode == wire.TLSDisabled, mode == wire.TLSPinned
	}
	if err := r.readAccountPassword(); err != nil {
		return err
	}
	if asked {
		if err := r.useRotated(ctx, c, ownFile); err != nil {
			return err
		}
	}
	if r.encrypted && (r.newPassword && !ownFile || r.opts.Reads.User != "" && r.opts.Reads.Password == "") {
		return errors.New("the settings have a data key, so the cluster must store the passwords: start the node " +
			"with that key, and use the admin token")
	}
	password, err := cli.ReadSecret(r.p, r.passwordFile)
	for i := range r.opts.Servers {
		r.opts.Servers[i].Password = password
	}
	return err
}

// tlsMode returns what source-tls means for the source. If no node tells, the settings of this machine decide.
func (r *preparation) tlsMode(ctx context.Context, c *cli.Client) wire.TLSMode {
	chosen := c.Local.Variables.SourceTLS
	shown, _ := api.OpListVariables.Call(ctx, c.Client)
	for _, v := range shown {
		if v.Setting == "source-tls" {
			chosen = variable.SourceTLS(v.Value)
		}
	}
	return chosen.Mode(r.opts.Servers[0].Host)
}

// useSettings takes what it needs from the settings of the node on this machine.
func (r *preparation) useSettings(cfg *config.Config) error {
	r.opts.PasswordFile = cmp.Or(r.opts.PasswordFile, besideToken(cfg, keys.MySQLPasswordFile))
	r.opts.LinkUser = cfg.Source.User
	r.encrypted = cfg.DataKey.Given()
	r.peerSecret, _ = cfg.ReadPeerSecret() // a user who may not read it gets a random password
	if cfg.Reads.User == "" {
		return nil
	}
	password, err := cfg.ReadReadsPassword()
	if err == nil && password.IsZero() && !r.encrypted {
		err = errors.New("the settings have reads-user, but no reads-password-file")
	}
	r.opts.Reads = prepare.Login{User: cfg.Reads.User, Password: password.Reveal()}
	return cli.WithCode(cli.ExitUsage, err)
}

// readAccountPassword reads the password of kingbus's account, or generates one.
func (r *preparation) readAccountPassword() (err error) {
	if r.opts.PasswordFile == "" || r.opts.PasswordFile == "-" {
		return cli.UsageError(
			"give --account-password-file FILE: the command keeps the password of kingbus's account there",
		)
	}
	_, err = os.Stat(r.opts.PasswordFile)
	if r.newPassword = errors.Is(err, fs.ErrNotExist); r.newPassword {
		r.opts.Account.Password = prepare.NewPassword(r.peerSecret.Reveal())
		return nil
	}
	r.opts.Account.Password, err = cli.ReadSecret(r.p, r.opts.PasswordFile)
	return err
}

// saveAccountPassword stores a new password before any server or output has it.
func (r *preparation) saveAccountPassword(ctx context.Context) error {
	if err := r.storeCreated(ctx); err != nil {
		return err
	}
	if !r.newPassword {
		return nil
	}
	if err := savePassword(r.opts.PasswordFile, r.opts.Account.Password); err != nil {
		return fmt.Errorf("store the password of %s: %w. Nothing was changed; --account-password-file names "+
			"another file", r.opts.Account.User, err)
	}
	return nil
}

func (r *preparation) run(ctx context.Context) (err error) {
	if r.plan, err = prepare.NewPlan(ctx, r.opts); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if r.dry {
		if err := r.saveAccountPassword(ctx); err != nil {
			return err
		}
		r.p.DoubtIf(r.plan.LeavesWork(), cli.WorkLeft)
		r.plan.Reveal()
		return r.out.Result(r.plan, planSQL(r.plan))
	}
	if len(r.plan.Steps) > 0 && r.plan.OnlyOptional() && !r.yes && !cli.IsTerminal(r.p.Stdin) {
		fmt.Fprintf(r.p.Stderr, "note: with --yes, this command would also %s\n", cli.Printable(r.plan.Steps[0].What))
		r.plan.Steps = r.plan.Steps[:0]
	}
	if len(r.plan.Steps) > 0 {
		if err := r.apply(ctx); err != nil {
			return err
		}
	} else {
		writeWarnings(r.p.Stderr, r.plan)
	}
	r.p.DoubtIf(r.plan.LeavesWork(), cli.WorkLeft)
	return r.out.Result(r.plan, preparedText(r.plan)+afterPrepare(ctx, r.plan))
}

// apply runs the steps if the operator agrees.
func (r *preparation) apply(ctx context.Context) error {
	if r.yes {
		writeWarnings(r.p.Stderr, r.plan)
	} else {
		writePlan(r.out.Steps(), r.plan)
		if !cli.IsTerminal(r.p.Stdin) {
			return cli.UsageError("nothing was changed: there is no terminal to ask, so give --yes")
		}
		if !cli.Confirmed(ctx, r.p, "yes") {
			return errors.New("nothing was changed")
		}
	}
	if err := r.saveAccountPassword(ctx); err != nil {
		return err
	}
	// A step undoes its half-done work after the first signal. The reader of the output may have ended by then.
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		var cancel context.CancelFunc
		ctx, cancel = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer cancel()
	}
	signal.Ignore(syscall.SIGPIPE)
	err := r.plan.Apply(ctx, r)
	if err != nil && !errors.Is(err, errGTIDsUnconfirmed) && !errors.Is(err, prepare.ErrUnconfigured) {
		err = fmt.Errorf("%w. The same command continues from here", err)
	}
	return err
}

// Begin implements prepare.Operator.
func (r *preparation) Begin(index int) error {
	_, err := fmt.Fprintf(r.out.Steps(), "[%d/%d] %s\n", index+1, len(r.plan.Steps), stepTitle(r.plan.Steps[index]))
	return err
}

// Note implements prepare.Operator.
func (r *preparation) Note(text string) { fmt.Fprintln(r.out.Steps(), "      "+cli.Printable(text)) }

var errGTIDsUnconfirmed = errors.New("GTIDs are not on yet, and the servers log each statement that GTIDs forbid. " +
	"If their error logs show none after a typical period, run the same command with --confirm-gtids")

// ConfirmGTIDs implements prepare.Operator. --yes does not answer this question.
func (r *preparation) ConfirmGTIDs(ctx context.Context) error {
	if r.confirmGTIDs {
		return nil
	}
	if cli.IsTerminal(r.p.Stdin) {
		fmt.Fprintln(r.p.Stderr, "From the next step on, such statements fail. Any other answer stops here, and you "+
			"can continue another day.")
		if cli.Confirmed(ctx, r.p, "gtids") {
			return nil
		}
	}
	return errGTIDsUnconfirmed
}

// newCluster is a cluster that has nothing yet, for a plan that is not applied.
type newCluster struct{ prepare.Cluster }

func (newCluster) View(context.Context) (prepare.View, error)        { return prepare.View{}, nil }
func (newCluster) Clients(context.Context) ([]prepare.Client, error) { return nil, nil }
func (newCluster) KeepBackupPassword(context.Context, password.Keep) (password.Kept, error) {
	return password.Kept{}, nil
}

func (newCluster) Managed(context.Context) ([]mysqlctl.Server, error) { return nil, nil }
