package binlogs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/search"
)

const (
	defaultMatches = 50
	// defaultHistory is how many rows of a transaction a search by value shows.
	defaultHistory = 20
)

const searchHelp = `Find transactions in the binlog, for example a wrong DELETE that you want to undo. A kingbus
node searches its own disk and the archive, and the command lists the transactions that match
all filters, newest first. Ctrl-C also ends the search on the node.

Times are those of the commits, and are in UTC unless they have an offset. MariaDB logs no time
of the commit, so there it is the time at which the transaction's last statement began.

By default, the list stops after 50 transactions. On a busy server, the mistake may not be among
them. So the command then spends up to 10 s on finding the largest changes in the whole range,
and prints the command that undoes the largest one. --limit and --json turn that off.

One click in an application is often many small transactions. So search for one of its rows,
such as that of a deleted user. If at most 5 transactions match, or with --around, the command
also shows what the connection of each match committed before and after it, up to a pause of
2 s (--pause). It then prints the command that undoes exactly these transactions. It does not
guess if the connection was busy all the time, as those of a pool are, or if the binlog lacks
the connections, as with MariaDB before 11.5.

To search only certain transactions, give their GTIDs or GTID sets as arguments. @FILE reads
them from a file.

To see the history of a row, give --where COLUMN=VALUE, which matches the value before or after
a change. Write the value exactly as SELECT prints it: case matters, a TIMESTAMP is in UTC, and
binary strings are text or begin with 0x. All other conditions compare as the column's collation
does. These are old.COLUMN=VALUE (before the change), new.COLUMN=VALUE (after it), !=, <, <=, >,
>=, IN (…), BETWEEN … AND … and LIKE. 'COLUMN CHANGED' matches the updates that have changed that
column. Without old. or new., a condition may match either value.

The binlog has the names of columns only with binlog_row_metadata=FULL. Otherwise, kingbus takes
them from the table's present definition at the source (your primary). For that, one of its
accounts needs REFERENCES or SELECT on the table, and no DDL may have removed, renamed or moved
columns since. If the names are unknown, the columns are called @1, @2 and so on. So you can
search files or an archive even without --server.

--statement matches the text of DDL and TRUNCATE. It matches changes of rows only if the source
logs their statements, with binlog_rows_query_log_events=ON, or binlog_annotate_row_events on
MariaDB. Servers rewrite DROP TABLE before they log it, so search for 'DROP%', and add --table.

With the read-only token of the HTTP API, you see only tables and numbers of rows, and cannot
use --where or --statement. Passwords in statements are always hidden. Rolled-back rows are not
shown. Rows that a cascade of a foreign key has changed are shown only if the source logs them.

If a part of the binlog could not be searched, a note on standard error says so. The exit code
is 8 if matches may be missing for that reason, or because the source cannot confirm that
kingbus has its newest transactions. It is 1 if the node fails or stops during the search, and 0
for a complete search, even if nothing matches.

On a node with fewer than eight CPUs, a search pauses for each new commit, and so is slower at
a busy source. A node runs at most two searches at a time, and they count against its
memory-limit.

` + withoutNodeHelp + `

With --json, each line is an object with one of the fields match, rows, note and done, as in the
response to POST /api/v1/search. --around adds lines with the field around. The transactions
around a match never get a line with match, and binary strings are always hexadecimal.`

func binlogSearchCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "search [GTIDS | @FILE]...",
		Short: "Find transactions by time, table, kind of change, statement, size or value",
		Long:  searchHelp,
		Example: `  kingbus binlog search --table shop.orders --since 30m --kind delete
  kingbus binlog search --table 'shop.*' --min-rows 1000 --rows 3
  kingbus binlog search --statement 'DROP%' --since 7d
  kingbus binlog search --server localhost --since 1h         # without a node
  kingbus binlog search --table shop.orders --where id=42     # the history of a row
  kingbus binlog search --table wp_users --kind delete --since 1h --around    # a whole click
  kingbus binlog search --table wp_posts --where "post_content LIKE '%old.example%'"
  kingbus binlog search --table shop.items --where 'price CHANGED' --where new.price=0 --rows all
  kingbus binlog search --since 2026-01-31T14:00:00Z --until 2026-01-31T15:00:00Z --limit 0 --json`,
		Args: cobra.ArbitraryArgs,
	}
	filter := filterFlags(cmd, p)
	limit := cmd.Flags().Int("limit", defaultMatches, "stop after so many transactions; 0 means no limit")
	var shown rowsValue
	cmd.Flags().Var(&shown, "rows", fmt.Sprintf("show up to so many matching rows of each transaction, or \"all\" "+
		"(default %d with --where)", defaultHistory))
	before := cmd.Flags().String("before", "", "only before this position, FILE:POS: continues after --limit")
	around := aroundFlags(cmd)
	asJSON := cmd.Flags().Bool("json", false, "print the results as JSON, one object in each line")
	origin := originFlags(cmd, p, "account at --server")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		switch args = origin.takeFiles(args); {
		case len(args) > 0 && !strings.HasPrefix(args[0], "@") && (search.Request{GTIDs: args[:1]}).Check(true) != nil:
			return cli.UsageError("unexpected argument %q: it is no GTID, and binlog files must exist, "+
				"and follow --binlog", args[0])
		case origin.given("user") && !origin.hasServer():
			return cli.UsageError("--user needs --server")
		}
		req := search.Request{Limit: *limit, Rows: shown.n, AllRows: shown.all}
		if req.GTIDs, err = transactionArgs(args); err != nil {
			return err
		}
		if req.Filter, err = filter(); err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		if len(req.Where) > 0 && !cmd.Flags().Changed("rows") {
			req.Rows = defaultHistory
		}
		if cmd.Flags().Changed("before") {
			req.Before = new(binlog.Position)
			if *req.Before, err = binlog.ParsePosition(*before); err != nil {
				return cli.UsageError("--before: %v; for a time, use --until", err)
			}
		}
		req.Readable = !*asJSON && (req.Rows > 0 || req.AllRows)
		if err := around(&req, *asJSON); err != nil {
			return err
		}
		if err := req.Check(true); err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		c, err := origin.reader()
		if err != nil {
			return err
		}
		origin.until = req.Until
		if req.UntilSecondsAgo != nil {
			origin.until = timeAgo(*req.UntilSecondsAgo)
		}
		if origin.hasServer() { // the definitions of tables are valid only if no later DDL is missing
			origin.until = time.Time{}
		}
		out := &searchOutput{
			Process: p, asJSON: *asJSON, rows: req.Rows > 0, shown: cli.NewProgress(p.Stderr, ""),
			around: req.Around == search.AroundAll, undo: origin.undoCommand,
		}
		defer out.shown.End()
		ctx := cmd.Context()
		if origin.given("archive") { // its temporary files must be removed
			var stop func()
			ctx, stop = untilSignal(ctx)
			defer stop()
			signal.Ignore(syscall.SIGPIPE) // a closed output then gives an error. Sockets raise this signal, too
		}
		done, err := runSearch(ctx, c, req, out, origin)
		return searchExit(done, origin.orWithoutNode(err))
	}
	return cmd
}

// runSearch prints the matches. If the default limit has cut them off, it adds the largest changes of the range.
func runSearch(
	ctx context.Context, c binlogReader, req search.Request, out *searchOutput, origin *binlogOrigin,
) (done search.Summary, err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	origin.first = req.First()
	// A search keeps little memory, but makes much garbage.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	err = c.searching(ctx, func(find searchFunc) (err error) {
		if out.asJSON || origin.given("limit") || len(req.GTIDs) > 0 || !req.MatchesRows() {
			done, err = printBeside(find, req, out.line)
			return err
		}
		list := largest{out: out, began: time.Now()}
		done, err = find(req, func(l search.Line) error {
			list.add(l.Match)
			return out.line(l)
		})
		if err == nil && done.Next != nil {
			list.show(find, stop, req.Filter, done, origin.undoCommand)
		}
		return err
	})
	return done, err
}

// printBeside prints the lines of a search on another CPU, because printing all rows takes as long as finding them.
func printBeside(find searchFunc, req search.Request, show func(search.Line) error) (search.Summary, error) {
	const waiting = 8 // lines, each of which can have some megabytes of rows
	lines := make(chan search.Line, waiting)
	printer, ctx := errgroup.WithContext(context.Background())
	printer.Go(func() error {
		for l := range lines {
			if err := show(l); err != nil {
				return err
			}
		}
		return nil
	})
	done, err := find(req, func(l search.Line) error {
		select {
		case lines <- l:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
	close(lines)
	return done, cmp.Or(printer.Wait(), err)
}

// searchExit returns the error for the end of a search, with its exit code.
func searchExit(done search.Summary, err error) error {
	switch {
	case api.HasCode(err, api.CodeBadRequest):
		return cli.WithCode(cli.ExitUsage, err)
	case err != nil:
		return cli.WithCode(cli.ExitFailed, err)
	case done.Incomplete:
		return cli.WithCode(cli.ExitUnknown, errors.New("matching transactions may be missing: see the warnings"))
	}
	return nil
}

// filterFlags adds the filters of a search to a command. The function returns their values.
func filterFlags(cmd *cobra.Command, p cli.Process) func() (search.Filter, error) {
	var f search.Filter
	flags := cmd.Flags()
	since := flags.String("since", "", "committed at this time or later: a time like 2026-01-31T14:00:00Z, "+
		"or an age like 30m")
	until := flags.String("until", "", "committed before this time or age; a date alone includes that day")
	flags.StringArrayVar(&f.Tables, "table", nil, "changes of these tables: SCHEMA.TABLE or TABLE, with * and ? "+
		"as wildcards; can be repeated")
	flags.StringArrayVar(&f.Kinds, "kind", nil, "these kinds of change, with commas between them: "+
		strings.Join(search.Kinds(), ", "))
	flags.StringVar(&f.Statement, "statement", "", "statements that match this pattern of LIKE, such as 'DROP%'")
	flags.Uint64Var(&f.MinRows, "min-rows", 0, "transactions with at least so many matching rows")
	flags.StringArrayVar(&f.Where, "where", nil, "rows that pass a condition like id=42, new.price=0, 'old.price>0', "+
		"'id IN (1,2)', 'id BETWEEN 1 AND 9', 'url LIKE %.org' or 'email CHANGED'; if repeated, all must match")
	connections := flags.StringArray("connection", nil, "transactions of the sessions with these `IDS` "+
		"(CONNECTION_ID(), thread_id), with commas between them")
	p.CompleteFlag(cmd, "kind", cobra.FixedCompletions(search.Kinds(), cobra.ShellCompDirectiveNoFileComp))
	return func() (_ search.Filter, err error) {
		if flags.Changed("since") {
			if f.Since, f.SinceSecondsAgo, err = parseTime("since", *since); err != nil {
				return f, err
			}
		}
		if flags.Changed("until") {
			if f.Until, f.UntilSecondsAgo, err = parseTime("until", *until); err != nil {
				return f, err
			}
		}
		if flags.Changed("statement") && f.Statement == "" {
			return f, errors.New("--statement is empty: give a pattern like 'DROP%'")
		}
		if f.Connections, err = search.ParseConnections(*connections); err != nil {
			return f, err
		}
		return f, f.Check()
	}
}

func (c nodeReader) searching(ctx context.Context, do func(searchFunc) error) error {
	return do(func(req search.Request, each func(search.Line) error) (search.Summary, error) {
		return c.searchBinlog(ctx, req, each)
	})
}

// searchBinlog lets the node search, and calls each with every line of the result.
func (c nodeReader) searchBinlog(
	ctx context.Context, req search.Request, each func(search.Line) error,
) (done search.Summary, err error) {
	last, err := api.OpSearchBinlog.Call(ctx, c.Client, req, func(l api.SearchLine) error { return each(l.Line) })
	switch {
	case err == nil:
		return *last.Done, each(last.Line)
	case !cli.IsInterrupted(err):
		return done, err
	case ctx.Err() != nil:
		return done, errors.New("the search was interrupted, so older transactions are missing")
	case errors.Is(err, io.EOF):
		return done, errors.New("the node closed the connection before the search had ended; look at its log")
	}
	return done, fmt.Errorf("the search was interrupted, so older transactions are missing: %w", err)
}
