package binlogs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/recovery/undo/cascade"
)

const restoreCascadesHelp = `Before MySQL 9.6, and with MariaDB, the binlog lacks the child rows that a foreign key has
deleted or set to NULL (ON DELETE CASCADE, SET NULL). --restore-cascades takes them from a
backup in the archive, and puts them into the same script, with the same checks. For that, the
command waits until the archive has caught up with the source, and restores the backup on a
temporary, private server in --work-dir, the scratch server. So this machine needs access to the
archive, the archive's key, the server's programs, and room for the backup.`

// cascadeUndo is the binlogReader of `kingbus undo`. With --restore-cascades, it reads the archive itself. Otherwise,
// it asks the usual reader, and offers that flag after a refusal.
type cascadeUndo struct {
	binlogReader
	origin  *binlogOrigin
	backups backupRestore
	wanted  bool
	found   *cascade.Found
}

func cascadeFlags(cmd *cobra.Command, out cli.Printer, origin *binlogOrigin) *cascadeUndo {
	u := &cascadeUndo{origin: origin, backups: backupRestore{out: out, archive: &archiveRestore{}}}
	flags := cmd.Flags()
	flags.BoolVar(&u.wanted, "restore-cascades", false, "also bring back the child rows that foreign keys have "+
		"deleted or set to NULL, from a backup in the archive")
	flags.StringVar(&u.backups.id, "backup", "", "for --restore-cascades: use the backup with this `ID` "+
		"(default: the newest one that fits)")
	u.backups.scratch.add(flags)
	return u
}

// obstacle returns why the other arguments rule out --restore-cascades.
func (u *cascadeUndo) obstacle(req undo.Request) error {
	o := u.origin
	isPosition := func(name string) bool {
		p, err := binlog.ParsePosition(strings.TrimSpace(name))
		return err == nil && binlog.ValidName(p.File) == nil
	}
	switch named := strings.Split(strings.Join(req.Transactions, ","), ","); {
	case req.IgnoreCascades:
		return errors.New("give either --restore-cascades or --ignore-cascades")
	case o.given("binlog"):
		return errors.New("--restore-cascades reads the binlog from the archive: give --archive instead of --binlog")
	case o.hasServer() && !o.given("archive") && slices.ContainsFunc(named, isPosition):
		return errors.New("--restore-cascades reads the archive, whose positions can differ from those of --server: " +
			"name the transactions by their GTIDs")
	}
	return nil
}

func (u *cascadeUndo) undo(ctx context.Context, req undo.Request, w, stderr io.Writer) (plan undo.Plan, err error) {
	if u.wanted && req.NewTable { // a refusal may have told the user to add it
		fmt.Fprintln(u.origin.p.Warnings(), "warning: the new tables get only the rows of the binlog, and not "+
			"those of cascades. `kingbus restore table` copies the old child tables")
	}
	shown := cli.NewProgress(stderr, "")
	defer shown.End()
	if !u.wanted || req.NewTable {
		plan, err = u.binlogReader.undo(ctx, req, w, stderr)
		if f := (*api.Error)(nil); errors.As(err, &f) && f.CascadedIn != "" {
			plain := cascade.Advice{Next: f.Next, Flags: f.Flags}
			advice := u.withBackup(req, shown).Advise(ctx, req, f.CascadedIn, plain, u.obstacle(req))
			u.backups.endProgress()
			f.Next, f.Flags = advice.Next, advice.Flags
		}
		return plan, err
	}
	with, receive := u.withBackup(req, shown), receiver(w, shown, &plan)
	defer u.backups.endProgress()
	u.found, err = with.Run(ctx, req, func(l undo.Line) error {
		u.backups.endProgress()
		return receive(l)
	})
	return plan, localFailure(ctx, err)
}

// withBackup returns the undo that the flags describe. The progress of its archive and of its scratch server replaces
// the one that is shown. Call u.backups.endProgress afterwards.
func (u *cascadeUndo) withBackup(req undo.Request, shown *cli.Progress) cascade.Undo {
	o := u.origin
	with := cascade.Undo{Source: o.config(), Patience: archiveWait}
	with.Note = func(text string) {
		shown.End()
		u.backups.endProgress()
		fmt.Fprintln(o.p.Stderr, cli.Printable(text))
	}
	with.Open = func(ctx context.Context) (*archived.Archive, error) {
		shown.End()
		u.backups.archive.catchUp = new(catchUp(o.p, o.ask, false))
		return u.backups.open(ctx, o.cmd)
	}
	if node, is := u.binlogReader.(nodeReader); is { // so the command needs no account at the source
		with.Source.Node = func(ctx context.Context, name lexer.TableName) ([]*schema.Table, gtid.Set, error) {
			return node.describe(ctx, api.DescribeTable{Schema: name.Schema, Table: name.Table, Account: req.Account})
		}
	}
	with.Scratch, _ = u.backups.request() // it fails only for a moment in the flags
	show := with.Scratch.Progress
	with.Scratch.Progress = func(step, unit string, done, all uint64) {
		shown.End()
		show(step, unit, done, all)
	}
	with.Scratch.FallsBack = u.backups.fallsBack
	return with
}

// describe returns what undo.Undoer.Describe does at the node.
func (c nodeReader) describe(ctx context.Context, q api.DescribeTable) ([]*schema.Table, gtid.Set, error) {
	got, err := api.OpDescribeTable.Call(ctx, c.Client, q)
	if err != nil {
		return nil, got.Executed, err
	}
	tables, err := got.Decode()
	return tables, got.Executed, err
}

// printCascades says how many rows of a plan come from a backup.
func printCascades(w io.Writer, c *cascade.Found) {
	if c != nil {
		fmt.Fprintf(w, "\nrow changes of cascades, from the backup %s: %d\n", cli.Printable(c.Backup), c.Rows)
	}
}
