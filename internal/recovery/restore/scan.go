package restore

import (
	"context"
	"errors"
	"io"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// scan calls f for each transaction after a boundary, until f returns false. at is where it begins.
func (r *Restorer) scan(
	ctx context.Context, from binlog.Position, f func(at binlog.Position, t Transaction) bool,
) error {
	return r.each(ctx, from, func(_ *scan.Reader, tx *scan.Transaction) (bool, error) {
		t := Transaction{GTID: tx.GTID.String(), Committed: tx.Time, id: tx.GTID, anonymous: tx.GTID.IsZero()}
		t.at = tx.Position
		return f(tx.Position, t), nil
	})
}

// each calls f at the beginning of each transaction after a boundary, until f returns false or an error.
func (r *Restorer) each(
	ctx context.Context, from binlog.Position, f func(*scan.Reader, *scan.Transaction) (more bool, err error),
) error {
	return eachIn(ctx, r.Binlog, scan.Range{From: from}, f)
}

// eachIn is each for a range of a binlog. A range without To has no end.
func eachIn(
	ctx context.Context, b scan.Binlog, part scan.Range, f func(*scan.Reader, *scan.Transaction) (bool, error),
) error {
	in, err := scan.Open(ctx, b, part.From)
	if err != nil {
		return err
	}
	defer in.Close()
	in.MaxEvent, in.NoTables, in.Until = binlog.MaxWhole, true, part.To
	for {
		tx, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if more, err := f(in, tx); err != nil || !more {
			return err
		}
	}
}

// eachEvent calls f for the rest of the present transaction.
func eachEvent(in *scan.Reader, f func(*scan.Event)) error {
	for {
		e, err := in.Event()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		f(e)
	}
}

// eachLacking is each for the transactions that a server with a GTID set has to replay.
func (g Goal) eachLacking(
	ctx context.Context, has gtid.Set, f func(*scan.Reader, *scan.Transaction) (more bool, err error),
) error {
	return g.eachLackingIn(ctx, g.r.Binlog, has, f)
}

// eachLackingIn is eachLacking for a view of the binlog, such as a scan.Sieve.
func (g Goal) eachLackingIn(
	ctx context.Context, b scan.Binlog, has gtid.Set, f func(*scan.Reader, *scan.Transaction) (bool, error),
) error {
	from, err := g.r.Binlog.Find(ctx, stream.Target{Executed: has})
	if err != nil {
		return err
	}
	var file string
	var abandoned gtid.Set
	part := scan.Range{From: from.Position, To: g.place.Position}
	return eachIn(ctx, b, part, func(in *scan.Reader, tx *scan.Transaction) (bool, error) {
		if tx.Position.File != file {
			file, abandoned = tx.Position.File, g.abandoned(tx.Position.File)
		}
		switch {
		case !g.place.Position.After(tx.Position):
			return false, nil
		case abandoned.Contains(tx.GTID), g.skip.Contains(tx.GTID), !has.IsMaria() && has.Contains(tx.GTID):
			return true, nil
		}
		return f(in, tx)
	})
}

// abandoned returns the transactions of a file's history that the history of the moment does not have.
func (g Goal) abandoned(file string) gtid.Set {
	list := g.r.Binlog.Status().Histories.UpTo(g.History)
	return list.AbandonedAfter(list.Of(file))
}

// UsesSystemZone returns the first transaction after a backup whose result depends on the time zone of the
// server's machine, or zero. It may read the whole binlog of the replay.
func (g Goal) UsesSystemZone(ctx context.Context, backup gtid.Set) (first gtid.GTID, err error) {
	err = g.eachLacking(ctx, backup, func(in *scan.Reader, tx *scan.Transaction) (bool, error) {
		err := eachEvent(in, func(e *scan.Event) {
			if s := e.Statement; s != nil && s.SystemZone && s.Effect().Kind != scan.Other {
				first = tx.GTID
			}
		})
		return first.IsZero(), err
	})
	return first, g.r.explain(err)
}
