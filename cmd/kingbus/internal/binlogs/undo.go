package binlogs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/recovery/undo/cascade"
)

const undoHelp = `Write an SQL script that reverses a wrong DELETE, UPDATE or INSERT (flashback). kingbus takes
the old rows from the binlog, and changes no data itself. Without --out, the command only prints
its plan of what the script would do.

Name the transactions by GTID, GTID set or position, or give the filters of
` + "`kingbus binlog search`" + `. The filters --table, --kind, --statement and --where also select within
a transaction, so that only its matching rows are undone.

Filters can also match the good writes of your application. So the plan sorts the matches into
groups of similar transactions. If the groups look unrelated, the command writes no script, and
prints the command that undoes only the group with the largest transaction. It also writes none
if the filters select only a part of a transaction, or if it has another doubt about the result.
--despite accepts a doubt by its code.

Run the script at the source (your primary): mysql < FILE. It is one transaction, restores each
value exactly, and fires no triggers. It undoes an UPDATE only in the columns that this has
changed, so later writes to other columns stay. Any other later change of a row is a conflict,
and with --whole-rows, every later change is. If the command finds conflicts, it lists them, and
writes no script. If the script finds one when it runs, it changes nothing. A row that was
deleted, and inserted again with the same values, is no conflict. A value that was changed and
changed back is one, unless you give --despite back. Undo several mistakes one by one, the newest
first.

An application often overwrites a damaged row again. --include-later also undoes all later
changes of the same rows, so that these rows are as before the mistake. The plan lists each of
those changes, because they may be somebody's good work. Other rows that the later transactions
have changed stay as they are.

The other choice is --skip-changed. The script then skips the rows with conflicts, and prints them
with their old and new values. It undoes all changes of a row or none, but it can undo half of a
transaction. With --batch, it also commits in small transactions, to keep locks short. It records
the finished batches in a new table, kingbus_undo, beside the first table that it changes. So you
can run it again to continue after an interruption. A script for a table without a key records
its run there, too, so that a second run changes nothing. Both need the privilege CREATE.

` + restoreCascadesHelp + `

The command refuses what it cannot reverse from the binlog: DDL and TRUNCATE, changes in statement
format or without full row images, and cascades of foreign keys, unless you give
--restore-cascades. It also refuses a table whose columns have changed, whose engine cannot roll
back, or that pt-online-schema-change or LHM is copying. Each refusal prints what to run instead.
With MariaDB, undo works only if you had set log_bin and binlog_format=ROW before the mistake.

The kingbus node reads the definitions of the tables from the source. For that, one of its
accounts there needs REFERENCES on *.*, and for --plain-sql also TRIGGER. If none has them, give
another account with --user.

` + withoutNodeHelp + `

With --out, the exit code is 0 only if the whole script was written. Rows that the script skips
change the exit code only with --strict.`

func undoCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "undo [GTID | FILE:POS | @FILE]... --out FILE",
		Short: "Write a script that reverses transactions, such as a wrong DELETE",
		Long:  undoHelp,
		Example: `  kingbus undo 3e11fa47-71ca-11e1-9e33-c80aa9429562:1234 --out undo.sql    # then: mysql < undo.sql
  kingbus undo 0-1-100 0-1-107 --out undo.sql                              # MariaDB
  kingbus undo 0-1-100 --where id=42 --despite split --out undo.sql        # only one of its rows
  kingbus undo binlog.000042:1355 --skip-changed --out undo.sql
  kingbus undo 0-1-100 --restore-cascades --out undo.sql                   # with the child rows
  kingbus undo 0-1-100 --server db1 --user root --out undo.sql             # without a node
  kingbus undo --table shop.orders --since 30m --kind delete               # only print the plan
  kingbus undo --table shop.orders --since 1h --min-rows 100 --plain-sql --user admin --out undo.sql`,
		Args: cobra.ArbitraryArgs,
	}
	var req undo.Request
	filter, flags := filterFlags(cmd, p), cmd.Flags()
	file := flags.String("out", "", "write the script to this new file")
	flags.BoolVar(&req.SkipChanged, "skip-changed", false, "skip and print the rows that were changed between the "+
		"mistake and the run of the script")
	flags.BoolVar(&req.IncludeLater, "include-later", false, "also undo the later changes of the same rows, and "+
		"list each of them in the plan")
	flags.IntVar(&req.Batch, "batch", 0, "commit after about so many `ROWS`, to keep locks short; "+
		"implies --skip-changed")
	flags.BoolVar(&req.WholeRows, "whole-rows", false, "compare all columns of an updated row, so that a later "+
		"change of any column is a conflict")
	flags.BoolVar(&req.PlainSQL, "plain-sql", false, "write INSERT, UPDATE and DELETE instead of BINLOG statements, "+
		"for managed services; the tables must have no triggers")
	flags.BoolVar(&req.IgnoreCascades, "ignore-cascades", false, "restore parent rows although the child rows that "+
		"their foreign keys have deleted or changed stay as they are")
	flags.BoolVar(&req.AllowOrphans, "allow-orphans", false, "turn off the script's checks for parent and child "+
		"rows; use it if some rows had no parent even before the mistake")
	flags.BoolVar(&req.NewTable, "new-table", false, "write the old rows into a new table beside each table, "+
		"and undo nothing; works after any ALTER")
	flags.IntVar(&req.History, "history", 0, "number of the binlog's history, as kingbus status lists them. A "+
		"reset or restore of the source begins a new one. Needed only if several histories have these GTIDs")
	out := cli.JSONFlag(cmd, p)
	origin := originFlags(cmd, p, "account at --server, or with which the node reads the tables' definitions")
	cascades := cascadeFlags(cmd, out, origin)
	despite := cli.DespiteFlag(cmd, p, undo.DoubtCodes...)
	cli.StrictFlag(cmd, "the plan has warnings, or rows that the script skips")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		req.DryRun, req.Despite = !flags.Changed("out"), despite.Accepted()
		if req.Transactions, err = transactionArgs(origin.takeFiles(args)); err != nil {
			return err
		}
		if req.Filter, err = filter(); err == nil {
			err = req.Check()
		}
		if err == nil && cascades.wanted {
			err = cascades.obstacle(req)
		}
		switch {
		case err != nil:
			return cli.WithCode(cli.ExitUsage, err)
		case !req.DryRun && (*file == "" || *file == "-"):
			return cli.UsageError("--out needs the name of a file, because a script may only run when it is complete")
		case origin.withoutNode() && !origin.hasServer():
			return cli.UsageError("undo needs the definitions of the tables: add --server HOST --user NAME")
		}
		if cascades.binlogReader, err = origin.reader(); err != nil {
			return err
		}
		req.User, req.Password = origin.server.User, origin.server.Password
		ctx, stop := untilSignal(cmd.Context())
		defer stop()
		err = runUndo(ctx, cascades, despite, out, req, *file)
		if api.HasCode(err, api.CodeBadRequest) {
			return cli.WithCode(cli.ExitUsage, err)
		}
		return cli.WithCode(cli.ExitFailed, origin.orWithoutNode(err))
	}
	return cmd
}

// Undone is what `kingbus undo --json` prints.
type Undone struct {
	undo.Plan
	// File is the script, and Size its size in bytes. Both are missing if none was written.
	File string `json:"file,omitempty"`
	Size int64  `json:"size,omitempty"`
	// Cascades is missing unless --restore-cascades has needed a backup.
	Cascades *cascade.Found `json:"cascades,omitempty"`
}

var errDiscarded = errors.New("the plan is not complete")

// runUndo writes the script, and prints its plan.
func runUndo(
	ctx context.Context, c *cascadeUndo, despite *cli.Despite, out cli.Printer, req undo.Request, file string,
) (err error) {
	origin, began := c.origin, time.Now()
	var result Undone
	receive := func(w io.Writer) (err error) {
		if result.Plan, err = c.undo(ctx, req, w, out.Process.Stderr); err == nil && !result.Complete {
			return errDiscarded
		}
		return err
	}
	if req.DryRun {
		err = receive(io.Discard)
	} else if result.Size, err = cli.WriteNew(file, receive); err == nil {
		result.File = file
	}
	chosen := result.Range
	if refusal, ok := errors.AsType[*api.Error](err); ok {
		chosen = refusal.Range
	}
	pinRange(origin, req.Filter, chosen, began)
	if err != nil && !errors.Is(err, errDiscarded) {
		return err
	}
	result.Cascades = c.found
	for _, warning := range result.Warnings {
		fmt.Fprintf(out.Process.Warnings(), "warning: %s\n", cli.Printable(warning))
	}
	out.Process.DoubtIf(result.Changed > 0, "the script skips rows that were changed later")
	if err := out.Result(result, undoText(result, origin)); err != nil || result.Complete {
		return err
	}
	if len(result.Doubts) > 0 { // other transactions have other conflicts, so the doubts come first
		return refuseDoubts(despite, origin.cmd.Flags(), result.Plan)
	}
	if result.LaterCancels {
		flags := origin.cmd.Flags()
		command, _ := undoWith(flags, append(flags.Args(), "--despite="+undo.DoubtBack), []string{"include-later"})
		return errors.New("no script was written: the later changes cannot be undone without those of other rows. " +
			"But they cancel out, as a mistake and its undo do. To undo the mistake alone, run:\n  " + command)
	}
	return &api.Error{Failure: admin.UndoFailure(result.Refusal(req, origin.searchCommand()))}
}

// undo lets the node write a script to w, and shows the progress.
func (c nodeReader) undo(ctx context.Context, req undo.Request, w, stderr io.Writer) (plan undo.Plan, err error) {
	shown := cli.NewProgress(stderr, "")
	defer shown.End()
	last, err := api.OpWriteUndoScript.Call(ctx, c.Client, req, func(l api.UndoLine) error {
		if l.Progress != nil {
			showUndo(shown, *l.Progress)
		}
		_, err := io.WriteString(w, l.Script)
		return err
	})
	switch {
	case err == nil:
		return *last.Plan, nil
	case !cli.IsInterrupted(err):
		return plan, err
	case ctx.Err() != nil:
		return plan, errors.New("interrupted; no script was written")
	}
	return plan, fmt.Errorf("the connection to the node has ended, so no script was written: %w. "+
		"Look at its log, or use another node", errors.Unwrap(err))
}
