package ddlwatch

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/settings/account"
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
	// follower has seen the binlog of this history.
	follower scan.Follower
	history  int
	// at is the boundary up to which the binlog is read. stored is the one that the settings have had since kept.
	at, stored binlog.Position
	kept       time.Time
	// last is the latest step of a migration. live means that the leader has once reached the end of the binlog.
	last Migration
	live bool
	// definitions has what the servers have shown since the binlog ended at definitionsAt, or is nil.
	definitions   *instance.Definitions
	definitionsAt binlog.Position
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
		r.at, r.follower = binlog.Position{}, scan.Follower{}
		if err := r.keep(ctx); err != nil || !r.awaitReplicas(ctx) {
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
			r.at, r.follower = binlog.Position{File: files[0].Name, Pos: binlog.MagicSize}, scan.Follower{}
			err = r.read(ctx, end) // the last leader has usually read the purged part
		}
	}
	if err == nil && (r.at.File != r.stored.File || time.Since(r.kept) > keepEvery) {
		err = r.keep(ctx)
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
	in.Until, in.MaxEvent, in.NoTables = end, scan.MaxFollowedEvent, true
	for file := ""; ; {
		tx, err := in.Next()
		if errors.Is(err, io.EOF) {
			r.at = end
			return nil
		}
		if err != nil {
			return err
		}
		r.at = tx.Position
		if file != r.at.File {
			file = r.at.File
			r.configure()
		}
		ddl, err := r.events(in, tx)
		if err == nil {
			err = r.note(ctx, tx, ddl)
		}
		if err != nil {
			r.at, r.follower = tx.Position, scan.Follower{} // it has seen the events, and must not see them twice
			return err
		}
	}
}

// configure prepares the follower for the present file. In a new history, the tables can have any rows and keys.
func (r *reading) configure() {
	now := r.Fleet.Stream.Status()
	if h := now.Histories.Of(r.at.File); h != r.history {
		r.history, r.follower, r.definitions = h, scan.Follower{}, nil
	}
	f := &r.follower
	f.Lower, f.Hidden = now.Source.Variables["lower_case_table_names"] == "1", r.hidden
	f.Replaces = scan.HasReplaces(now)
}

// hidden reports whether a table is in hidden-statement-tables, or in the database mysql, which no comparison reads.
func (r *reading) hidden(n lexer.TableName) bool {
	// Package variable has checked the list.
	listed, _ := account.ParseTableGrants(r.Fleet.Host.Variables().HiddenStatementTables)
	return n.Schema == "mysql" || slices.ContainsFunc(listed, func(g account.TableGrant) bool {
		if r.follower.Lower {
			g.Database, g.Table = strings.ToLower(g.Database), strings.ToLower(g.Table)
		}
		return g.Database == n.Schema && g.Table == n.Table
	})
}

// events gives the follower a transaction. It returns the effect of its DDL on tables, which is usually zero.
func (r *reading) events(in *scan.Reader, tx *scan.Transaction) (ddl scan.Effect, _ error) {
	for {
		e, err := in.Event()
		if errors.Is(err, io.EOF) {
			return ddl, nil
		}
		if err != nil {
			return ddl, err
		}
		if e.Statement != nil && !e.Statement.Comment {
			r.logbook.note(e.Statement)
		}
		effect := r.follower.Event(tx, e)
		if effect == nil {
			continue
		}
		if len(effect.Tables) > 0 {
			ddl = *effect
		}
		migrates := e.Statement.Migrates()
		if migrates {
			r.noteMigration(e.Statement, effect, tx)
		}
		if (migrates || effect.Kind == scan.DDL && len(effect.Tables) > 0) && !r.definitionsAt.After(tx.Position) {
			r.definitions = nil
		}
	}
}

func (r *reading) noteMigration(s *scan.Statement, ddl *scan.Effect, tx *scan.Transaction) {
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
func (r *reading) note(ctx context.Context, tx *scan.Transaction, ddl scan.Effect) error {
	suspects, err := r.follower.Take(ctx, r.knownDefinitions())
	if err != nil || len(suspects)+len(ddl.Tables) == 0 {
		return err
	}
	source, _ := r.Fleet.LastSource() // without one, each server is a replica
	now := r.Fleet.Now()
	for _, s := range now.Managed() {
		if history.Writes(s.UUID, tx.GTID.SID) { // it may have been replaced before a leader has read this
			source = s
		}
	}
	found, moves := causeOf(tx, source.Name, suspects), movesOf(ddl, source.UUID)
	if !found.isNews(now, time.Now()) && !now.Wrong.Touches(moves) {
		return nil
	}
	r.at = tx.End
	return r.keepAfter(ctx, moves, found.add)
}

// keep stores the position.
func (r *reading) keep(ctx context.Context) error { return r.keepAfter(ctx, distrust.DDL{}, nil) }

// keepAfter stores the position, together with what its last transaction means for the table. change may be nil.
func (r *reading) keepAfter(ctx context.Context, moves distrust.DDL, change roster.TableChange) error {
	if r.at == r.stored {
		return nil
	}
	err := r.Fleet.Store.NoteDDL(ctx, r.at, moves, change)
	if err == nil {
		r.stored, r.kept = r.at, time.Now()
	}
	return err
}
