package fleet

import (
	"context"
	"errors"
	"io"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// Binlog reads the stored transactions of a MySQL, from the first one that is not in a set. It calls each until that
// returns false, or until the binlog ends. The statement is nil unless the transaction begins with one, as DDL does.
// Both arguments are valid only during the call.
type Binlog func(ctx context.Context, after gtid.Set, each func(*scan.Transaction, *scan.Statement) bool) error

// BinlogOf returns the Binlog of a catalogue.
func BinlogOf(c *catalogue.Catalogue) Binlog {
	return func(ctx context.Context, after gtid.Set, each func(*scan.Transaction, *scan.Statement) bool) error {
		place, err := c.Find(ctx, stream.Target{Executed: after, Fork: true})
		if err != nil {
			return err
		}
		r, err := scan.Open(ctx, c, place.Position)
		if err != nil {
			return err
		}
		defer r.Close()
		r.Until, r.NoTables, r.MaxEvent = c.End(), true, scan.MaxStatement
		for ctx.Err() == nil {
			t, err := r.Next()
			if errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			if s, err := firstStatement(r); err != nil || !each(t, s) {
				return err
			}
		}
		return context.Cause(ctx)
	}
}

// BeforeEnd returns the stored transactions that remain if the last file loses a number of bytes at its end.
type BeforeEnd func(ctx context.Context, bytes uint64) (gtid.Set, error)

// BeforeEndOf returns the BeforeEnd of a catalogue.
func BeforeEndOf(c *catalogue.Catalogue) BeforeEnd {
	return func(ctx context.Context, bytes uint64) (gtid.Set, error) {
		at := c.End()
		if at.Pos < binlog.MagicSize+bytes {
			return gtid.Set{}, errors.New("they begin before the last stored file")
		}
		at.Pos -= bytes
		place, err := c.Find(ctx, stream.Target{Position: at})
		if inside := (*stream.PositionError)(nil); errors.As(err, &inside) {
			at.Pos = inside.Start
			place, err = c.Find(ctx, stream.Target{Position: at})
		}
		return place.Executed, err
	}
}

func firstStatement(r *scan.Reader) (*scan.Statement, error) {
	for {
		switch e, err := r.Event(); {
		case errors.Is(err, io.EOF):
			return nil, nil
		case err != nil, e.Change != "":
			return nil, err
		case e.Statement != nil && !e.Statement.Comment:
			return e.Statement, nil
		}
	}
}
