package ddlwatch

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// The leader reads the committed binlog like any client. It stores its position in the same change as what it has
// found up to there. So the next leader continues at that position, and neither misses a statement nor repeats one.

const (
	readEvery = 250 * time.Millisecond
	// keepEvery limits how much the next leader has to read again.
	keepEvery = 5 * time.Minute
	retryTime = 10 * time.Second
)

// reading is the progress of one leader.
type reading struct {
	Watcher
	tables tables
	// at is the boundary up to which the binlog is read. stored is the one that the settings have had since kept.
	at, stored binlog.Position
	kept       time.Time
	// last is the latest step of a migration. live means that the leader has once reached the end of the binlog.
	last Migration
	live bool
	// replaces means that the source can have the bug of scan.Replaces.
	replaces bool
	// children are the foreign keys that a server has shown when the binlog ended at childrenAt, or nil.
	children   instance.Children
	childrenAt binlog.Position
}

// Migration is a statement for which scan.Statement.Migrates holds.
type Migration struct {
	// At is when the leader has read it, so the clock of the source matters only for the backlog of a new leader.
	At time.Time
	// Text names it without its data.
	Text string
}

type caughtUp struct {
	last Migration
	err  error
}

// CatchUp waits until the watch has read the binlog up to its present end, and has stored what it has found. It
// returns the last step of a migration, which may be zero. Only a leader responds.
func (w Watcher) CatchUp(ctx context.Context) (Migration, error) {
	reply := make(chan caughtUp, 1)
	for asks := w.asks; ; asks = nil {
		select {
		case asks <- reply:
		case c := <-reply:
			return c.last, c.err
		case <-ctx.Done():
			return Migration{}, context.Cause(ctx)
		}
	}
}

func (w Watcher) newReading() *reading {
	at := w.Fleet.Now().DDLRead()
	return &reading{Watcher: w, at: at, stored: at, kept: time.Now()}
}

func (w Watcher) watchBinlog(ctx context.Context) {
	r := w.newReading()
	for pause := readEvery; ; {
		var reply chan<- caughtUp
		select {
		case <-ctx.Done():
			return
		case reply = <-w.asks:
		case <-time.After(notify.Next(pause)):
		}
		err := r.catchUp(ctx)
		if reply != nil {
			reply <- caughtUp{r.last, err}
		}
		if err != nil && ctx.Err() == nil && pause == readEvery {
			w.Log.Warn("cannot look for DDL that gives each server its own values", "position", r.at, "error", err,
				"next_step", "if that lasts, run `kingbus server compare` after each migration")
		}
		pause = retryTime
		if err == nil {
			pause, r.live = readEvery, true
		}
	}
}

// catchUp reads up to the end of the binlog.
func (r *reading) catchUp(ctx context.Context) error {
	if len(r.Fleet.Now().Managed()) < 2 { // a later replica brings the doubts of its restore
		r.at, r.tables = binlog.Position{}, tables{}
		if err := r.keep(ctx, nil); err != nil || !r.awaitReplicas(ctx) {
			return err
		}
	}
	end := r.Binlog.End()
	if r.at.File == "" {
		r.at = end
	}
	var err error
	if end.After(r.at) {
		err = r.read(ctx, end)
	}
	if errors.Is(err, stream.ErrNoFile) || errors.Is(err, stream.ErrPurged) || errors.Is(err, stream.ErrPurgedAway) {
		if files := r.Binlog.Status().Files; len(files) > 0 && files.Index(r.at.File) < 0 {
			r.at, r.tables = binlog.Position{File: files[0].Name, Pos: binlog.MagicSize}, tables{}
			err = r.read(ctx, end) // the last leader has usually read the purged part
		}
	}
	if err == nil && (r.at.File != r.stored.File || time.Since(r.kept) > keepEvery) {
		err = r.keep(ctx, nil)
	}
	return err
}

// read goes on to a boundary.
func (r *reading) read(ctx context.Context, end binlog.Position) error {
	in, err := scan.Open(ctx, r.Binlog, r.at)
	if err != nil {
		return err
	}
	defer in.Close()
	source := r.Fleet.Stream.Status().Source
	r.tables.lower, r.replaces = source.Variables["lower_case_table_names"] == "1", scan.HasReplaces(source.Version)
	in.Until, in.MaxEvent = end, 2*scan.MaxStatement
	for {
		tx, err := in.Next()
		if errors.Is(err, io.EOF) {
			r.at = end
			return nil
		}
		if err != nil {
			return err
		}
		r.at = tx.Position
		ddl, err := r.events(in, tx)
		if err == nil && ddl != nil {
			if err = r.note(ctx, tx, ddl); err != nil {
				r.at, r.tables = tx.Position, tables{} // r.tables has seen the statement, and must not see it twice
			}
		}
		if err != nil {
			return err
		}
	}
}

// events returns what a transaction means for the suspect tables, or nil. It reads rows events only while it knows
// empty tables, or looks for a REPLACE.
func (r *reading) events(in *scan.Reader, tx *scan.Transaction) (ddl *step, _ error) {
	var replaces scan.Replaces
	for {
		in.NoTables = len(r.tables.empty) == 0 && !r.replaces
		e, err := in.Event()
		switch {
		case errors.Is(err, io.EOF):
			return ddl, nil
		case err != nil:
			return nil, err
		case e.Table != nil:
			r.tables.write(lexer.TableName{Schema: e.Table.Schema, Table: e.Table.Name}, tx.Time)
			if parent, replaced := replaces.Next(e); replaced {
				ddl = ddl.withReplaced(parent)
			}
		case e.Statement != nil && !e.Statement.Comment:
			if s := r.tables.follow(e.Statement, tx.Time); s != nil {
				ddl = s
				r.noteMigration(e.Statement, s, tx)
				if s.Kind == scan.DDL && !r.childrenAt.After(tx.Position) {
					r.children = nil
				}
			}
		case e.Change != "" && ddl == nil:
			return nil, nil
		}
	}
}

func (r *reading) noteMigration(s *scan.Statement, ddl *step, tx *scan.Transaction) {
	if !s.Migrates() {
		return
	}
	r.last = Migration{At: time.Now(), Text: s.Type()}
	if !r.live && tx.Time.Before(r.last.At) {
		r.last.At = tx.Time
	}
	if len(ddl.Tables) > 0 && ddl.Tables[0].Table != "" {
		r.last.Text += " for " + nameOf(ddl.Tables[0])
	}
	r.last.Text += " in " + tx.GTID.String()
}

// note stores what a transaction means for the suspect tables, if that is anything.
func (r *reading) note(ctx context.Context, tx *scan.Transaction, ddl *step) error {
	source, _ := r.Fleet.LastSource() // without one, each server is a replica
	for _, s := range r.Fleet.Now().Managed() {
		if history.Writes(s.UUID, tx.GTID.SID) { // it may have been replaced before a leader has read this
			source = s
		}
	}
	if err := r.judgeNumbered(ctx, ddl); err != nil {
		return err
	}
	if err := r.judgeReplaced(ctx, ddl, source); err != nil {
		return err
	}
	if ddl.why == "" && !ddl.concerns(r.Fleet.Now().Wrong) {
		return nil
	}
	r.at = tx.End
	return r.keep(ctx, func(now *roster.Roster, t distrust.Table, at time.Time) distrust.Table {
		since := slices.MinFunc([]time.Time{tx.Time, at}, time.Time.Compare) // a session can set any timestamp
		t = ddl.move(t, at)
		for _, s := range now.Managed() {
			if ddl.why == "" || s.Name == source.Name {
				continue
			}
			recurs := false
			if len(ddl.replaced) > 0 {
				t, recurs = t.Recur(ddl.covers(s.UUID), at.Add(recurTime))
			}
			if !recurs {
				t = t.Suspect(distrust.Record{
					Reason: distrust.OwnValues, UUID: s.UUID, Server: s.Name, Scope: ddl.suspect, Since: since,
					Origin: tx.GTID.String() + " " + s.UUID,
					Text:   "the statement in " + tx.GTID.String() + " " + ddl.why,
				}, at)
			}
		}
		return t
	})
}

// keep stores the position, together with a change of the table. change may be nil.
func (r *reading) keep(ctx context.Context, change roster.TableChange) error {
	if r.at == r.stored {
		return nil
	}
	err := r.Fleet.Store.NoteDDL(ctx, r.at, change)
	if err == nil {
		r.stored, r.kept = r.at, time.Now()
	}
	return err
}
