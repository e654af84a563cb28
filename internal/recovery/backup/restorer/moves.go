package restorer

import (
	"context"
	"errors"
	"io"
	"time"

	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// A doubt has the names that its tables had at the finding. A migration may have renamed them since the backup, or
// until the moment of the restore. So the doubt also covers each name that the binlog connects to them.

const (
	// clockMargin covers the difference between the clocks of the source and of the leader.
	clockMargin = time.Minute
	// maxMoves limits the memory of a search.
	maxMoves = 100_000
)

var errUnknownMoves = errors.New("the binlog does not show all moves of rows")

// followMoves widens the doubts that name tables. If the binlog cannot show the moves, they concern any table.
func (j *restoreJob) followMoves(ctx context.Context, p Plan, all []backups.RowsDoubt) {
	var from, to time.Time
	var named []*backups.RowsDoubt
	for i, d := range all {
		if d.More || len(d.Tables) == 0 {
			continue
		}
		named = append(named, &all[i])
		if !d.From.IsZero() && (from.IsZero() || d.From.Before(from)) {
			from = d.From
		}
		if d.To.After(to) {
			to = d.To
		}
	}
	if len(named) == 0 {
		return
	}
	moves, err := j.findMoves(j.searching(ctx), p, from, to)
	for _, d := range named {
		connected := d.Connect(moves)
		switch more := connected.Without(d.Scope); {
		case err != nil:
			connected = distrust.AllTables
			d.Text += ". Without the binlog of that time, it is unknown which other names these tables have had"
		case !more.Empty():
			d.Text += ". Statements have moved rows between these tables and " + more.Names()
		}
		d.Scope = connected
	}
}

// findMoves returns the moves in the replay of a plan, and in the binlog between that and two times. from may be zero.
func (j *restoreJob) findMoves(ctx context.Context, p Plan, from, to time.Time) ([]distrust.Move, error) {
	if j.from.BackupsOnly() {
		return nil, errUnknownMoves
	}
	all, start := j.from.Catalogue(), p.manifest.Position
	if !from.IsZero() && from.Add(-clockMargin).Before(p.manifest.Committed) {
		place, err := all.Find(ctx, stream.Target{Time: stream.At(from.Add(-clockMargin))})
		if files := all.Status().Files; errors.Is(err, stream.ErrPurged) && len(files) > 0 &&
			int64(files[0].Created) <= from.Unix() { // only the margin is missing
			place.Position, err = binlog.Position{File: files[0].Name, Pos: binlog.MagicSize}, nil
		}
		if err != nil {
			return nil, err
		}
		if start.After(place.Position) {
			start = place.Position
		}
	}
	if err := j.from.ReadBack(ctx, start); err != nil {
		return nil, err
	}
	return movesIn(ctx, all, scan.Range{From: start, To: all.Status().End}, func(tx *scan.Transaction) bool {
		return tx.Position.After(p.End) && tx.Time.Add(-clockMargin).After(to)
	})
}

// movesIn returns the different moves in a part of a binlog, up to the first transaction for which enough is true.
func movesIn(
	ctx context.Context, b scan.Indexed, part scan.Range, enough func(*scan.Transaction) bool,
) (moves []distrust.Move, _ error) {
	if !part.To.After(part.From) {
		return nil, nil
	}
	sieve := &scan.Sieve{Binlog: b, Needs: func(f *scan.Frame) bool { return len(f.List.DDL) > 0 }}
	in, err := scan.Open(ctx, sieve, part.From)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	in.MaxEvent, in.NoTables, in.Until = binlog.MaxWhole, true, part.To
	seen := map[scan.Move]bool{}
	for {
		tx, err := in.Next()
		if errors.Is(err, io.EOF) || err == nil && enough(tx) {
			return moves, nil
		}
		if err != nil {
			return nil, err
		}
		found, err := movesOf(in)
		if err != nil {
			return nil, err
		}
		for _, m := range found {
			if !seen[m] {
				seen[m], moves = true, append(moves, distrust.Move{From: m.From.String(), To: m.To.String()})
			}
		}
		if len(moves) > maxMoves {
			return nil, errUnknownMoves
		}
	}
}

// movesOf returns the moves in the rest of the present transaction.
func movesOf(in *scan.Reader) (moves []scan.Move, _ error) {
	for {
		e, err := in.Event()
		switch {
		case errors.Is(err, io.EOF), err == nil && e.Change != "": // DDL comes before any rows
			return moves, nil
		case err != nil:
			return nil, err
		case e.Statement == nil, e.Statement.Comment:
			continue
		}
		effect := e.Statement.Effect()
		if effect.Unknown && effect.Kind == scan.DDL {
			return nil, errUnknownMoves
		}
		moves = append(moves, effect.Moves...)
	}
}
