// Package cascade finds the rows that foreign keys have deleted or changed outside of the binlog, so that an undo
// can bring them back.
//
// A scratch server gets a backup, and the binlog up to the first transaction that has cascaded. From there on, it
// gets the rows events of the affected tables one by one. At each change that has cascaded, it does the work of the
// foreign keys with ordinary statements. Its own binlog then has the rows that the source's binlog lacks.
// If rows events cannot lead to the next such change, as across DDL, a new scratch server gets there from the backup.
//
//	undo.go     runs the undo in the archive, and advises it after a refusal
//	follow.go   brings the scratch server to a rows event
//	keys.go     has the foreign keys of that moment
//	spread.go   deletes and changes the child rows
//	match.go    refuses children that SQL and InnoDB may match differently
//	journal.go  reads the binlog of the scratch server
package cascade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/recovery/backup/table"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// finder implements undo.Cascades. It starts its scratch server at the first cause. Only one goroutine may use it.
type finder struct {
	// found counts the row changes that Rows has returned.
	found uint64

	from    *archived.Archive
	request restorer.Request
	reach   undo.Reach
	note    func(text string)

	server   *restorer.Restored // nil before the first cause
	conns    []mysqlctl.Conn
	keys     keys
	follower *follower
	journal  *journal
}

// newFinder returns a finder for the tables of a survey. It sets the moment and the tables of the request. Call close.
func newFinder(from *archived.Archive, r restorer.Request, reach undo.Reach, note func(string)) *finder {
	r.Moment, r.Binlog = restore.Moment{Target: stream.Target{Position: reach.First}}, true
	if !reach.Unknown {
		r.Only = reach.Tables
	}
	return &finder{from: from, request: r, reach: reach, note: note}
}

// close removes the scratch server.
func (f *finder) close() error {
	if f.follower != nil {
		f.follower.in.Close()
	}
	for _, c := range f.conns {
		_ = c.Close() // the server is killed anyway
	}
	server := f.server
	f.server, f.conns, f.follower = nil, nil, nil
	if server == nil {
		return nil
	}
	return server.Close()
}

// Rows implements undo.Cascades. After an error, only close may be called.
func (f *finder) Rows(ctx context.Context, cause undo.Cause, each func(*scan.Event) error) error {
	var failed error // it is not about the scratch server
	err := f.rows(ctx, cause, func(e *scan.Event) error {
		failed = each(e)
		return failed
	})
	if err == nil || failed != nil || ctx.Err() != nil {
		return err
	}
	if errors.As(err, new(*undo.Refusal)) {
		return err
	}
	if f.server != nil {
		err = f.server.Explain(err)
	}
	return refuse(otherWays, "the rows of the cascades cannot be taken from a backup: %v", archived.Explain(err))
}

func (f *finder) rows(ctx context.Context, cause undo.Cause, each func(*scan.Event) error) error {
	if f.server == nil {
		if err := f.start(ctx, cause.Transaction); err != nil {
			return err
		}
	}
	err := f.follower.advance(ctx, cause)
	if o := (*obstacle)(nil); errors.As(err, &o) && f.request.Moment.Position != cause.Transaction {
		f.note("restoring the backup again for the next cascade, because " + o.what)
		if err := f.close(); err != nil {
			return err
		}
		return f.rows(ctx, cause, each)
	}
	if err != nil {
		return err
	}
	return f.spread(ctx, cause, each)
}

// otherWays is the way on if this package cannot be exact.
const otherWays = "replace --restore-cascades by --ignore-cascades to get back only the rows that the binlog has. " +
	"Without both flags, the command prints how to restore copies of the old tables, which have the other rows"

func refuse(next, format string, args ...any) error {
	return &undo.Refusal{Why: fmt.Sprintf(format, args...), Next: next}
}

// start brings a scratch server to the moment before a transaction.
func (f *finder) start(ctx context.Context, at binlog.Position) (err error) {
	f.request.Moment.Position = at
	place, err := f.from.Catalogue().Find(ctx, stream.Target{Position: at})
	if err == nil {
		err = checkSkipped(f.from.Catalogue().Status().Histories, place)
	}
	if err != nil {
		return err
	}
	quiet := f.request
	quiet.Planned = nil
	plan, err := restorer.Preview(ctx, f.from, quiet)
	if err != nil {
		return err
	}
	if err := doubt(plan.Doubts, f.reach.Tables); err != nil { // before the backup is fetched
		return err
	}
	if f.server, err = restorer.Start(ctx, f.from, f.request); err != nil {
		return err
	}
	f.request.Progress("reading the foreign keys of the backup", "", 0, 0)
	kept, err := f.prepare(ctx)
	if err != nil {
		return err
	}
	if f.journal, err = f.openJournal(ctx); err != nil {
		return err
	}
	f.follower, err = f.newFollower(ctx, at, kept)
	return err
}

// prepare reads the foreign keys of the scratch server, and removes what would disturb the work. It returns the
// tables that have to stay current.
func (f *finder) prepare(ctx context.Context) (*table.Selection, error) {
	c, err := f.connect(ctx, "SET sql_log_bin = 0")
	if err != nil {
		return nil, err
	}
	if f.keys, err = readKeys(ctx, c, f.reach.Tables); err != nil {
		return nil, err
	}
	kept, err := table.Select(ctx, c, f.keys.names())
	if err != nil {
		return nil, err
	}
	if kept.Obstacle != "" {
		return nil, refuse(otherWays, "the rows of the cascades would not be exact, because %s", kept.Obstacle)
	}
	if err := doubt(slices.Concat(f.server.Plan.Doubts, f.server.Doubts), kept.Tables); err != nil {
		return nil, err
	}
	return kept, errors.Join(kept.Detach(ctx, c), f.keys.dropTriggers(ctx, c))
}

// connect returns a new connection to the scratch server, after some statements. close ends it.
func (f *finder) connect(ctx context.Context, statements ...string) (c mysqlctl.Conn, err error) {
	if c.Client, err = f.server.Dial(ctx, f.server.Target()); err != nil {
		return c, err
	}
	f.conns = append(f.conns, c)
	return c, c.ExecAll(ctx, statements...)
}

// doubt returns a refusal if a restore has doubts that may concern the rows of some tables. Without tables, all count.
func doubt(all restore.Doubts, tables []lexer.TableName) error {
	about := all
	if len(tables) > 0 {
		about = nil
	}
	for _, name := range tables {
		for _, d := range all.About(name) {
			about.Add(d.Kind, d.Text)
		}
	}
	about = slices.DeleteFunc(slices.Clone(about), func(d restore.Doubt) bool {
		return d.Kind == "zone" || d.Kind == "fulltext" // these are about indexes that no foreign key uses
	})
	if len(about) == 0 {
		return nil
	}
	return refuse("if another backup avoids that, name it with --backup. Otherwise, "+otherWays,
		"the restore may not be exact: %s", strings.Join(about.Texts(), "; "))
}
