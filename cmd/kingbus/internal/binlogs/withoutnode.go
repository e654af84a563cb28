package binlogs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/failover/trust"
	"kingbus/internal/mysql/optionfile"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/recovery/restore/standalone"
	"kingbus/internal/recovery/search"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/recovery/undo/local"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/stream"
)

const withoutNodeHelp = `The command also works without a kingbus node. It then reads the binlog from a running server
(--server), from files (--binlog), or from an archive of kingbus (--archive). It gets the
definitions of tables from --server, which only a search can do without. It logs in as the mysql
client does: it reads option files such as ~/.my.cnf, and --server localhost uses the socket. It
uses the password of an option file only for the user and host of that file.`

// searchFunc runs one search, and calls each with every line of the result.
type searchFunc func(req search.Request, each func(search.Line) error) (search.Summary, error)

// binlogReader searches and undoes: a node, or this process.
type binlogReader interface {
	// searching opens the binlog for the searches of do. They end with ctx.
	searching(ctx context.Context, do func(searchFunc) error) error
	undo(ctx context.Context, req undo.Request, w, stderr io.Writer) (undo.Plan, error)
}

// nodeReader is the binlogReader that asks a running node.
type nodeReader struct{ *api.Client }

// binlogOrigin has the flags that say where search and undo read the binlog. It is the binlogReader without a node.
type binlogOrigin struct {
	p   cli.Process
	cmd *cobra.Command
	ask func() (*cli.Client, error)

	paths        []string
	archive      config.Archive
	server       local.Server
	passwordFile string
	places       optionfile.Places
	noDefaults   bool
	acceptEnd    bool
	// askedPassword means that the password is not that of an option file.
	askedPassword bool
	// first is local.Config.First.
	first []stream.Target
	// until is the end of the range of a search, or zero.
	until time.Time
	// unset means that no flag, variable or file has named a node.
	unset bool
}

func originFlags(cmd *cobra.Command, p cli.Process, userHelp string) *binlogOrigin {
	o, flags := &binlogOrigin{p: p, cmd: cmd, places: cli.UsualPlaces(p)}, cmd.Flags()
	flags.String("server", "", "without a node: the MySQL or MariaDB server, as `HOST[:PORT]` "+
		"or the path of its socket")
	flags.StringVar(&o.server.User, "user", "", userHelp)
	flags.StringVar(&o.passwordFile, "password-file", "",
		"file with the password of --user, \"-\" for standard input, \"\" to be asked for it")
	flags.StringVar(&o.server.CA, "ssl-ca", "", "file with the CA certificates (PEM) for --server")
	cli.AcceptKeyFlag(cmd)
	flags.StringVar(&o.places.File, "defaults-file", "", "without a node: the option `FILE` with the server and "+
		"the credentials, instead of the usual ones")
	flags.StringVar(&o.places.LoginPath, "login-path", "", "without a node: the `NAME` of a login of "+
		"mysql_config_editor, or of a group in an option file")
	flags.BoolVar(&o.noDefaults, "no-defaults", false, "read no option files")
	flags.StringArrayVar(&o.paths, "binlog", nil, "without a node: binlog `FILES`, or their directory")
	flags.StringVar(&o.archive.URL, "archive", "", "without a node: s3://BUCKET/PREFIX?region=NAME or file:///DIR")
	flags.StringVar(&o.archive.IdentityFile, "archive-identity-file", "",
		"with --archive: file with the private key for an encrypted archive")
	flags.BoolVar(&o.acceptEnd, AcceptEndFlag, false, "with --archive: do not wait for the newest transactions. "+
		"A search then counts as complete where the archive ends")
	o.ask = cli.AskFlags(cmd, p)
	return o
}

// takeFiles returns the arguments without those that belong to --binlog. A shell expands `--binlog binlog.*` to
// one value and many arguments.
func (o *binlogOrigin) takeFiles(args []string) (rest []string) {
	for _, arg := range args {
		if _, err := os.Lstat(arg); err == nil && len(o.paths) > 0 {
			o.paths = append(o.paths, arg)
		} else {
			rest = append(rest, arg)
		}
	}
	return rest
}

func (o *binlogOrigin) given(flags ...string) bool {
	return slices.ContainsFunc(flags, o.cmd.Flags().Changed)
}

// hasServer reports whether the flags name a MySQL server. The usual option files alone never do, so that a command
// for a node that is down cannot read another binlog.
func (o *binlogOrigin) hasServer() bool { return o.given("server", "defaults-file", "login-path") }

func (o *binlogOrigin) withoutNode() bool { return o.hasServer() || o.given("binlog", "archive") }

// reader checks the flags, and reads the password.
func (o *binlogOrigin) reader() (r binlogReader, err error) {
	switch {
	case o.server.User == "" && o.given("password-file") && !o.hasServer():
		return nil, cli.UsageError("--password-file needs --user")
	case o.given("ssl-ca") && !o.hasServer():
		return nil, cli.UsageError("--ssl-ca needs --server")
	case o.given(cli.AcceptKey) && !o.hasServer():
		return nil, cli.UsageError("--accept-key needs --server")
	case o.noDefaults && o.given("defaults-file", "login-path"):
		return nil, cli.UsageError("--no-defaults cannot be used with --defaults-file or --login-path")
	case (o.given("archive", "archive-identity-file") || o.acceptEnd) && o.archive.URL == "":
		return nil, cli.UsageError("give --archive s3://BUCKET/PREFIX?region=NAME or --archive file:///DIR")
	case o.given("binlog") && o.given("archive"):
		return nil, cli.UsageError("give either --binlog or --archive")
	case o.withoutNode() && o.given("admin", "admin-listen"):
		return nil, cli.UsageError("--server, --binlog and --archive use no node: leave out --admin")
	case o.hasServer():
		return o, cli.WithCode(cli.ExitFailed, o.logIn())
	case o.withoutNode():
		return o, nil
	}
	c, err := o.ask()
	if err != nil {
		return nil, err
	}
	o.unset = c.IsUnset()
	if o.server.User != "" {
		o.server.Password, err = cli.ReadSecret(o.p, o.passwordFile)
	}
	return nodeReader{c.Client}, err
}

// logIn completes o.server.
func (o *binlogOrigin) logIn() (err error) {
	for _, name := range []string{"server", "user", "defaults-file", "login-path"} {
		if f := o.cmd.Flag(name); f.Changed && f.Value.String() == "" {
			return cli.UsageError("--%s is empty", name)
		}
	}
	// A socket needs no Guard, and so does not wait for a node that is down.
	guard := sync.OnceValues(o.guard)
	l := login{
		p: o.p, places: o.places, flags: o.server, hasPassword: o.given("password-file"),
		password: func() (string, error) {
			o.askedPassword = true
			return cli.ReadSecret(o.p, o.passwordFile)
		},
		try: func(s local.Server) (err error) {
			if s.Network == "tcp" {
				if s.Guard, err = guard(); err != nil {
					return err
				}
			}
			return s.Try(o.cmd.Context())
		},
	}
	l.flags.Address = o.cmd.Flag("server").Value.String()
	// A script that names the whole login must not depend on the files of its machine.
	if o.noDefaults || o.given("user") && l.hasPassword && !o.given("defaults-file", "login-path") {
		l.places = optionfile.Places{}
	}
	o.server, err = l.find()
	if err == nil && o.server.Network == "tcp" {
		o.server.Guard, err = guard()
	}
	if err == nil || cli.HasExitCode(err) {
		return err
	}
	text := cli.Printable(strings.ReplaceAll(err.Error(), "\n", "; "))
	if o.server.TLSMode != wire.TLSPreferred && !isDenied(err) && !o.given("ssl-ca") {
		text += ". The option files have settings for TLS: --no-defaults ignores them"
	}
	return errors.New(text)
}

// guard returns what --archive, or else the cluster of this machine, knows about the servers.
func (o *binlogOrigin) guard() (*trust.Guard, error) {
	if o.archive.URL != "" {
		return cli.ArchiveGuard(o.cmd.Context(), o.p, o.archive.URL)
	}
	return cli.LocalGuard(o.cmd.Context(), o.p, o.ask), nil
}

// orWithoutNode adds the way without a node to the error that none runs.
func (o *binlogOrigin) orWithoutNode(err error) error {
	switch {
	case !errors.Is(err, api.ErrNoNode):
		return err
	case o.unset:
		return errors.New("say where the binlog is: --server localhost on the machine of MySQL, or --server HOST " +
			"--user NAME. For other places, see --help")
	}
	return fmt.Errorf("%w. To work without a node, give --server HOST --user NAME", err)
}

// undoCommand returns the command that undoes some transactions of this binlog. The first argument names them.
func (o *binlogOrigin) undoCommand(args ...string) string {
	return o.commandLine(append([]string{"kingbus", "undo"}, args...)...) + " --out " + search.UndoFile(args[0])
}

// searchCommand returns the command that searches this binlog.
func (o *binlogOrigin) searchCommand() string {
	if !o.withoutNode() {
		return undo.SearchAtNode
	}
	words := []string{"kingbus", "binlog", "search"}
	if o.acceptEnd {
		words = append(words, "--"+AcceptEndFlag)
	}
	return o.commandLine(words...)
}

// commandLine returns some words, followed by the flags that lead to this binlog.
func (o *binlogOrigin) commandLine(words ...string) string {
	for _, name := range append([]string{"server", "user", "password-file", "ssl-ca", cli.AcceptKey, "defaults-file",
		"login-path", "archive", "archive-identity-file", "config", cli.InstanceFlag}, cli.AskSettings...) {
		if o.given(name) {
			words = append(words, "--"+name, o.cmd.Flag(name).Value.String())
		}
	}
	for _, path := range o.paths {
		words = append(words, "--binlog", path)
	}
	if o.noDefaults {
		words = append(words, "--no-defaults")
	}
	if o.withoutNode() && !o.hasServer() {
		words = append(words, "--server", "HOST", "--user", "NAME")
	}
	for i, word := range words {
		words[i] = input.Shell(word)
	}
	return cli.Printable(strings.Join(words, " "))
}

// config returns what the flags say about the files and the server.
func (o *binlogOrigin) config() local.Config {
	cfg := local.Config{Paths: o.paths, First: o.first, SearchCommand: o.searchCommand()}
	cfg.Warn = func(text string) { fmt.Fprintf(o.p.Warnings(), "warning: %s\n", cli.Printable(text)) }
	if o.hasServer() {
		cfg.Server = &o.server
	}
	return cfg
}

// run opens the binlog, and calls do. Its errors are those that a node would send.
func (o *binlogOrigin) run(ctx context.Context, do func(*undo.Undoer) error) (err error) {
	shown, began := cli.NewProgress(o.p.Stderr, ""), time.Now()
	defer shown.End()
	cfg := o.config()
	cfg.Progress = func(file string, done, all uint64) {
		if done == all {
			shown.End()
		} else if time.Since(began) > time.Second {
			shown.Show("verifying "+cli.Printable(file), done, all)
		}
	}
	if o.archive.URL != "" {
		var archived *standalone.Binlog
		how := standalone.Config{AcceptEnd: o.acceptEnd}
		if !o.acceptEnd {
			how.CatchUp = catchUp(o.p, o.ask, true)
			how.CatchUp.Until = o.until
		}
		if archived, err = readArchive(ctx, o.p, o.archive, how, standalone.OpenBinlog); err != nil {
			return err
		}
		defer func() { _ = archived.Close() }() // it has only temporary files
		for _, warning := range archived.Warnings() {
			fmt.Fprintf(o.p.Warnings(), "WARNING: %s\n", cli.Printable(warning))
		}
		cfg.Archive, cfg.Horizon = archived.Catalogue, archived.Restorer().Horizon(ctx)
		fmt.Fprintln(o.p.Stderr, cli.Printable(cfg.Horizon.String()))
	}
	u, err := local.Open(ctx, cfg)
	if err == nil {
		err = do(u)
	}
	return localFailure(ctx, err)
}

// localFailure returns the error of a search or an undo in this process as a node would send it.
func localFailure(ctx context.Context, err error) error {
	var refusal *undo.Refusal
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return errors.New("interrupted")
	case errors.As(err, new(*api.Error)), cli.HasExitCode(err), errors.Is(err, api.ErrNoNode):
		return err
	case errors.As(err, &refusal):
		return &api.Error{Failure: admin.UndoFailure(err)}
	case errors.Is(err, search.ErrRequest):
		return &api.Error{Failure: api.Failure{Error: err.Error(), Code: api.CodeBadRequest}}
	}
	return errors.New(cli.Printable(err.Error()))
}

func (o *binlogOrigin) searching(ctx context.Context, do func(searchFunc) error) error {
	return o.run(ctx, func(u *undo.Undoer) error {
		return do(func(req search.Request, each func(search.Line) error) (done search.Summary, err error) {
			err = u.Search.Run(ctx, req, true, func(l search.Line) error {
				if l.Done != nil {
					done = *l.Done
				}
				return each(l)
			})
			return done, err
		})
	})
}

func (o *binlogOrigin) undo(ctx context.Context, req undo.Request, w, stderr io.Writer) (plan undo.Plan, err error) {
	shown := cli.NewProgress(stderr, "")
	defer shown.End()
	o.first = req.First()
	err = o.run(ctx, func(u *undo.Undoer) error { return u.Run(ctx, req, receiver(w, shown, &plan)) })
	return plan, err
}

// receiver returns the function that takes the lines of an undo in this process.
func receiver(script io.Writer, shown *cli.Progress, plan *undo.Plan) func(undo.Line) error {
	return func(l undo.Line) error {
		switch {
		case l.Plan != nil:
			*plan = *l.Plan
		case l.Progress != nil:
			showUndo(shown, *l.Progress)
		}
		_, err := io.WriteString(script, l.Script)
		return err
	}
}
