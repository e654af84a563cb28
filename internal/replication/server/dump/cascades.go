package dump

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/tablefilter"
)

// MySQL 9.7 logs the rows of cascades, and marks its rows events with rows.FlagSQLForeignKeys. Its applier runs the
// cascades again, and can come to another result: it deletes the children of a REPLACE, which the source has kept.
// So a server gets each marked event with foreign key checks off. docs/internals/protocol.md says why that is safe.

var errUnpackFull = wire.Errorf(wire.ErServerShutdown, "kingbus: this node has no memory left to unpack a "+
	"compressed transaction; use another node, or increase --memory-limit")

// unchecked is a rows event that is being sent with foreign key checks off. The bytes of the binlog belong to all
// dumps, so only the changed ones are written from here.
type unchecked struct {
	rest uint64 // bytes of the event that were not written, with its checksum; 0 between such events
	sum  uint32
	head [rows.FlagsAt + 1]byte
	tail [crc32.Size]byte
}

// beginUnchecked writes the first part of an event for which rows.RepeatsCascades is true.
func (d *Dump) beginUnchecked(length uint64, ev []byte) error {
	u := &d.unchecked
	u.rest, u.sum = length, 0
	n := copy(u.head[:], ev)
	u.head[rows.FlagsAt] |= rows.FlagNoForeignKeyChecks
	if err := d.writePiece(u.head[:]); err != nil {
		return err
	}
	return d.writePiece(ev[n:])
}

// writePiece writes the next bytes of the present event. It replaces the checksum of an unchecked event.
func (d *Dump) writePiece(piece []byte) error {
	u := &d.unchecked
	before := u.rest
	u.rest -= min(u.rest, uint64(len(piece)))
	if before == 0 || d.at.checksum != binlog.ChecksumCRC32 {
		_, err := d.client.Conn.Write(piece)
		return err
	}
	// A piece can begin and end inside the checksum.
	from, to := crc32.Size-min(before, crc32.Size), crc32.Size-min(u.rest, crc32.Size)
	body := piece[:len(piece)-int(to-from)]
	u.sum = crc32.Update(u.sum, crc32.IEEETable, body)
	if _, err := d.client.Conn.Write(body); err != nil {
		return err
	}
	binary.LittleEndian.PutUint32(u.tail[:], u.sum)
	_, err := d.client.Conn.Write(u.tail[from:to])
	return err
}

// unpacking sends the events of compressed transactions one by one, so that their flags can change. It is the output
// of its unpacker.
type unpacking struct {
	d        *Dump
	unpacker *tablefilter.Unpacker
	start    uint64 // position of the present payload
	rest     int    // bytes that the unpacker has yet to write of its present event
}

// unpack begins to send the events in a payload, and reports whether it does so. A replica by position gets the
// payload as it is, because it adds up the lengths of its events, and would resume at a wrong position.
func (d *Dump) unpack(h binlog.Header, ev []byte) (unpacks bool, err error) {
	if !d.req.GTID {
		return false, nil
	}
	if d.unpacking == nil {
		d.unpacking = &unpacking{d: d}
		d.unpacking.unpacker = tablefilter.NewUnpacker(d.client.Memory.Hold(budget.Dumps), d.unpacking)
	}
	u := d.unpacking
	if h.Length <= binlog.MaxWhole { // a longer one may come in pieces, which cannot be read twice
		marked, err := u.unpacker.Contains(ev, d.at.checksum, rows.RepeatsCascades)
		if err != nil || !marked {
			return false, explainUnpack(err)
		}
	}
	u.start = d.at.last.Pos - uint64(h.Length)
	d.at.ahead -= int64(h.Length)
	return true, explainUnpack(u.unpacker.Begin(h, ev, d.at.checksum))
}

func explainUnpack(err error) error {
	if _, exceeded := errors.AsType[*budget.ExceededError](err); exceeded {
		return errUnpackFull
	}
	return err
}

// endUnpacking gives back the memory of the decoder. Call it only between events, or at the end of the dump.
func (d *Dump) endUnpacking() {
	if d.unpacking != nil {
		d.unpacking.unpacker.Close()
		d.unpacking = nil
	}
}

// Begin implements tablefilter.Output.
func (u *unpacking) Begin(head []byte) error {
	var h binlog.Header
	if err := h.Parse(head); err != nil {
		return err
	}
	d, end := u.d, u.start
	if u.unpacker.Last() { // a semi-sync replica must not acknowledge the transaction at an earlier event
		end = d.at.last.Pos
	}
	d.at.ahead += int64(h.Length)
	u.rest, d.progress.Timestamp = int(h.Length)-len(head), h.Timestamp
	return d.write(uint64(h.Length), head, end, h.Type)
}

// More implements tablefilter.Output.
func (u *unpacking) More(piece []byte) error {
	u.rest -= len(piece)
	if err := u.d.writePiece(piece); err != nil || u.rest > 0 {
		return err
	}
	return u.d.observeSent()
}

// realign prepares the replica for a heartbeat at pos, which moves it there. A replica that has counted a later
// position would stop at that heartbeat, so it first gets a ROTATE. Call realign only between transactions, and
// rarely, because a ROTATE begins a new relay log.
func (d *Dump) realign(pos uint64) error {
	if d.at.ahead > 0 {
		return d.rotate(binlog.Position{File: d.at.file, Pos: pos}, 0)
	}
	d.at.ahead = 0
	return nil
}
