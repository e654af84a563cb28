package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/catalogue"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/stream"
)

// event is an event of the binlog.
type event struct {
	at       binlog.Position
	header   binlog.Header
	data     []byte // all of it, or at least binlog.MaxWhole bytes
	checksum binlog.Checksum
}

// transaction returns the transaction that begins with the event, if one does.
func (e event) transaction() (t Transaction, begins bool, err error) {
	t.Committed = time.Unix(int64(e.header.Timestamp), 0).UTC()
	switch {
	case e.header.Type == binlog.TypeMariaGTID:
		var g binlog.MariaGTIDEvent
		g, err = binlog.ParseMariaGTID(e.data, e.checksum)
		t.id = g.GTID
	case e.header.Type.IsGTID():
		var g binlog.GTIDEvent
		g, err = binlog.ParseGTID(e.data, e.checksum)
		t.id = g.GTID
		if g.ImmediateCommitTime != 0 { // from MySQL 8.0 on
			t.Committed = time.UnixMicro(int64(g.ImmediateCommitTime)).UTC()
		}
	default:
		return t, false, nil
	}
	t.GTID, t.anonymous = t.id.String(), t.id.IsZero()
	return t, true, err
}

// scan calls f for each transaction after a boundary, until f returns false. at is where it begins.
func (r *Restorer) scan(
	ctx context.Context, from binlog.Position, f func(at binlog.Position, t Transaction) bool,
) error {
	return r.events(ctx, from, func(e event) (bool, error) {
		t, begins, err := e.transaction()
		return err == nil && (!begins || f(e.at, t)), err
	})
}

// events calls f for each event after a boundary, until f returns false or an error.
func (r *Restorer) events(ctx context.Context, from binlog.Position, f func(event) (more bool, err error)) error {
	in, err := catalogue.Await(ctx, func() (catalogue.Reader, error) {
		return r.Binlog.SeekPosition(from.File, from.Pos)
	})
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // always nil
	var events scanner
	if in.Start().Pos != binlog.MagicSize {
		format, _, err := in.Head()
		if err != nil {
			return err
		}
		if err := events.learn(format); err != nil {
			return err
		}
	}
	for ctx.Err() == nil {
		c, err := catalogue.Await(ctx, in.Next)
		if errors.Is(err, stream.ErrEnd) {
			return nil
		}
		if err != nil {
			return err
		}
		if more, err := events.chunk(c, f); err != nil || !more {
			return err
		}
	}
	return context.Cause(ctx)
}

// scanner finds the beginnings of events.
type scanner struct {
	checksum binlog.Checksum
	rest     uint64 // bytes of an event that are in the next chunks
}

func (s *scanner) learn(format []byte) error {
	f, err := binlog.ParseFormatDescription(format)
	s.checksum = f.Checksum
	return err
}

func (s *scanner) chunk(c stream.Chunk, f func(event) (bool, error)) (more bool, err error) {
	for at, data := c.Pos, c.Data; len(data) > 0; {
		if s.rest == 0 {
			h, err := binlog.ParseHeader(data)
			if err != nil {
				return false, err
			}
			s.rest = uint64(h.Length)
			e := event{binlog.Position{File: c.File, Pos: at}, h, data[:min(uint64(len(data)), s.rest)], s.checksum}
			if h.Type == binlog.TypeFormatDescription {
				more, err = true, s.learn(e.data)
			} else {
				more, err = f(e)
			}
			if err != nil {
				return false, fmt.Errorf("%s: %w", e.at, err)
			}
			if !more {
				return false, nil
			}
		}
		n := min(s.rest, uint64(len(data)))
		at, data, s.rest = at+n, data[n:], s.rest-n
	}
	return true, nil
}
