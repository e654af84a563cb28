package source

import (
	"context"
	"errors"
	"io"
	"math"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
)

// StartedWith reports whether a MariaDB created a binlog file when it started. The connection cannot be used
// afterwards.
func StartedWith(ctx context.Context, c *wire.Client, file string) (started bool, _ error) {
	err := eachEvent(ctx, c, file, binlog.MagicSize, func(_ binlog.Header, head []byte) (bool, error) {
		format, err := binlog.ParseFormatDescription(head)
		started = err == nil && format.Created != 0
		return true, err
	})
	return started, err
}

// FirstBeyond returns the first complete transaction that known lacks in a finished binlog file of a MariaDB. It reads
// from a position to the first unreadable event. The result is invalid if it finds none. The connection cannot be
// used afterwards.
//
// It reads a dump, because SHOW BINLOG EVENTS fails alike at a torn event and at one that exceeds max_allowed_packet.
func FirstBeyond(ctx context.Context, c *wire.Client, from binlog.Position, known gtid.Set) (found gtid.GTID, _ error) {
	if from.Pos > math.MaxUint32 { // a request cannot name it, so read the whole file
		from.Pos = binlog.MagicSize
	}
	var tracker binlog.Tracker
	aligned := from.Pos == binlog.MagicSize // on a rebuilt server, the position can be inside an event
	err := eachEvent(ctx, c, from.File, uint32(from.Pos), func(h binlog.Header, head []byte) (bool, error) {
		if _, begun := tracker.Checksum(); begun && h.Type == binlog.TypeFormatDescription {
			return true, nil // the next file
		}
		effect, err := tracker.Next(head)
		aligned = aligned || tracker.GTID().Valid()
		if effect.Ended && !known.Contains(effect.GTID) {
			found = effect.GTID
		}
		return found.Valid(), err
	})
	if unreadable(err) || !aligned && errors.Is(err, binlog.ErrUnsupported) {
		err = nil
	}
	return found, err
}

// eachEvent passes the first bytes of each event of a MariaDB's files to f, until f is done. An earlier end is an
// error, because a dump that is killed can end like a complete one.
func eachEvent(
	ctx context.Context, c *wire.Client, file string, pos uint32,
	f func(h binlog.Header, head []byte) (done bool, _ error),
) error {
	defer c.Conn().CloseOn(ctx)()
	t := &talk{ctx: ctx, c: c, cfg: &Config{Heartbeat: copyHeartbeat}}
	if err := t.requestToEnd(file, pos); err != nil {
		return err
	}
	buffer := make([]byte, binlog.MaxWhole)
	for {
		h, err := nextDumped(c.Conn())
		if err != nil {
			return unexpected(err)
		}
		if h.Type.IsHeartbeat() || h.Artificial() {
			continue
		}
		head := buffer[:min(int(h.Length), len(buffer))]
		if _, err := io.ReadFull(c.Conn(), head); err != nil {
			return unexpected(err)
		}
		if done, err := f(h, head); done || err != nil {
			return err
		}
	}
}
