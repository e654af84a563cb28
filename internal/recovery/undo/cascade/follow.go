package cascade

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/backup/table"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// follower applies the rows events between the causes, also those of other people. Their cascades run as they did at
// the source. It refuses whatever could have changed the tables in another way.
type follower struct {
	*finder
	in        *scan.Reader
	out       *restore.RowWriter
	kept      *table.Selection
	status    stream.Status
	abandoned history.Abandonment

	// first is the transaction of the first cause.
	first scan.Transaction
	// tx is the present transaction, or nil between two. events counts its rows events, as undo.Cause.Number does.
	tx     *scan.Transaction
	events int
	// applied says that the scratch server has got rows of tx, and chosen that tx has a cause.
	applied, chosen bool
}

func (f *finder) newFollower(ctx context.Context, at binlog.Position, kept *table.Selection) (*follower, error) {
	c, err := f.connect(ctx, "SET sql_log_bin = 0")
	if err != nil {
		return nil, err
	}
	w := &follower{finder: f, kept: kept, status: f.from.Catalogue().Status()}
	w.abandoned.List = w.status.Histories
	if w.out, err = restore.NewRowWriter(ctx, c); err != nil {
		return nil, err
	}
	if w.in, err = scan.Open(ctx, f.from.Catalogue(), at); err != nil {
		return nil, err
	}
	w.in.MaxEvent = binlog.MaxEventSize
	return w, nil
}

// advance applies all rows events before a cause, and passes over the cause itself.
func (w *follower) advance(ctx context.Context, to undo.Cause) error {
	for ctx.Err() == nil {
		if w.tx == nil {
			if err := w.begin(to.Transaction); err != nil {
				return err
			}
			continue
		}
		e, err := w.in.Event()
		switch {
		case errors.Is(err, io.EOF):
			err = w.end()
		case err != nil:
		case e.Statement != nil:
			err = w.statement(e.Statement)
		case e.Header.Type == binlog.TypeIncident || e.Header.Type == binlog.TypeMariaPartialRowData:
			err = w.refuse("has an event of the type %s, whose rows are unknown", e.Header.Type)
		case e.Change != "" && !e.Undone:
			w.events++
			if w.tx.Position == to.Transaction && w.events == to.Number {
				w.chosen = true
				return w.checkGaps()
			}
			if w.kept.Has(lexer.TableName{Schema: e.Table.Schema, Table: e.Table.Name}) {
				w.applied, err = true, w.out.Add(ctx, w.in.Format(), e)
			}
		}
		if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// apply applies a part of a cause, and all that precedes it.
func (w *follower) apply(ctx context.Context, part *scan.Event) error {
	if err := w.out.Add(ctx, w.in.Format(), part); err != nil {
		return err
	}
	return w.out.Flush(ctx)
}

// begin begins the next transaction, unless the source has abandoned it.
func (w *follower) begin(goal binlog.Position) error {
	tx, err := w.in.Next()
	if errors.Is(err, io.EOF) || err == nil && tx.Position.After(goal) {
		return fmt.Errorf("the replay has missed a change in the transaction at %s", goal)
	}
	if err != nil || w.abandoned.Has(tx.Position.File, tx.GTID) {
		return err
	}
	if w.first.Position.File == "" {
		w.first = *tx
	}
	w.tx, w.events, w.applied, w.chosen = tx, 0, false, false
	if tx.Position != goal {
		w.request.Progress("replaying up to the next cascade", "",
			scan.Range{From: w.first.Position, To: tx.Position}.Size(w.status.Files), 0)
	}
	return nil
}

// end handles the end of a transaction. The undo has checked that a chosen one commits.
func (w *follower) end() error {
	if w.applied && !w.chosen && w.tx.Outcome != scan.Committed {
		return w.refuse("has changed the same tables as an XA transaction, or was rolled back")
	}
	w.tx = nil
	return nil
}

// statement refuses a statement that may affect the rows or the foreign keys of the tables.
func (w *follower) statement(s *scan.Statement) error {
	if s.Comment {
		return nil
	}
	effect := s.Effect()
	touches := func(n lexer.TableName) bool { return effect.Touches(n.Schema, n.Table) }
	creates := func(n lexer.TableName) bool { // Touches ignores CREATE TABLE IF NOT EXISTS
		return w.keys[n] == nil && scan.Effect{Tables: effect.Tables}.Touches(n.Schema, n.Table)
	}
	switch {
	case effect.Kind.ChangesRows(), s.Contents().Query: // triggers, views and functions can lead it to any table
		return w.refuse("is in statement format: %.100q", s.Masked())
	case !effect.Unknown && (effect.Kind == scan.Other || effect.Object == scan.OtherObject):
		return nil
	case w.reach.Unknown, slices.ContainsFunc(w.kept.Tables, touches), slices.ContainsFunc(w.reach.Tables, touches),
		slices.ContainsFunc(w.reach.Tables, creates):
		return w.refuse("may have changed these tables or their foreign keys: %.100q", s.Masked())
	}
	return nil
}

// checkGaps refuses a later transaction with a cause if the source may have got transactions before it that are in
// no binlog file.
func (w *follower) checkGaps() error {
	// The time at which an import was noticed is only an upper limit of when it happened.
	imported := func(i stream.Import) bool { return !i.Noticed.Before(w.first.Time.Truncate(time.Second)) }
	missed := func(h history.History) bool {
		return !h.Missing.IsEmpty() && h.End.After(w.first.Position) && !h.End.After(w.tx.Position)
	}
	if w.status.Gaps.Between(w.first.Position, w.tx.Position) || w.tx.Position != w.first.Position &&
		(slices.ContainsFunc(w.status.Imports, imported) || slices.ContainsFunc(w.status.Histories, missed)) {
		return w.refuse("may follow transactions that the source has, and that the binlog lacks")
	}
	return nil
}

// checkSkipped refuses a place after transactions that a later restore of the source has left out. The scratch server
// would get them, but the source has repeated the cascades without them.
func checkSkipped(all history.List, at stream.Place) error {
	for _, h := range all[all.Of(at.Position.File)-1:] {
		if skipped := h.Skipped.Intersect(at.Executed); !skipped.IsEmpty() {
			return refuse(otherWays, "the rows of the cascades would not be exact, because the source was restored "+
				"without the earlier transactions %s", skipped.Line())
		}
	}
	return nil
}

// obstacle is the refusal for a transaction that a follower cannot pass. The replay of a backup can.
type obstacle struct {
	error
	what string
}

func (o *obstacle) Unwrap() error { return o.error }

// refuse returns the obstacle for the present transaction.
func (w *follower) refuse(format string, args ...any) error {
	name := w.tx.Position.String()
	if !w.tx.GTID.IsZero() {
		name = w.tx.GTID.String()
	}
	what := name + " " + fmt.Sprintf(format, args...)
	return &obstacle{refuse(otherWays, "the rows of the cascades would not be exact, because %s", what), what}
}
