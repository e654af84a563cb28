package dump

import (
	"time"

	"kingbus/internal/mysql/binlog"
)

// skipped records that the replica must be told where a skipped event ends. It is told before the
// next event, at the end of the binlog, or now if the last heartbeat is a period ago.
func (d *Dump) skipped() error {
	d.skip.owed = d.at.pos
	if d.at.rest == 0 && d.req.period > 0 && time.Since(d.sentAt) >= d.req.period {
		if err := d.tellSkipped(); err != nil {
			return err
		}
		return d.client.Conn.Flush()
	}
	return nil
}

func (d *Dump) tellSkipped() error {
	if d.skip.owed == 0 {
		return nil
	}
	at := d.skip.owed
	d.skip.owed = 0
	return d.tellPosition(at)
}

// tellPosition is heartbeat for a client that is between two transactions.
func (d *Dump) tellPosition(pos uint64) error {
	if err := d.realign(pos); err != nil {
		return err
	}
	return d.heartbeat(pos)
}

// heartbeat tells the client up to which position the binlog was read.
func (d *Dump) heartbeat(pos uint64) error {
	d.sentAt = time.Now()
	hb := binlog.Heartbeat{Name: d.at.file, Position: pos + uint64(d.at.ahead)}
	// The next file can come long after the ROTATE, if the source or the leader fails between them. A replica
	// is in that file already, and stops for good at a heartbeat with another name.
	if next := d.at.next; next.Name != "" {
		hb = binlog.Heartbeat{Name: next.Name, Position: next.Position}
	} else if d.partial != nil {
		var err error
		if hb.Position, err = d.partial.heartbeatAt(pos); err != nil {
			return err
		}
	}
	switch {
	case d.req.heartbeatV2 && d.at.types >= int(binlog.TypeHeartbeatV2):
		d.scratch = binlog.AppendHeartbeatV2(d.scratch[:0], d.serverID, hb, d.at.checksum)
	case d.req.capability > 0:
		d.scratch = binlog.AppendMariaHeartbeat(d.scratch[:0], d.serverID, hb, d.at.checksum)
	default:
		var ok bool
		if d.scratch, ok = binlog.AppendHeartbeat(d.scratch[:0], d.serverID, hb, d.at.checksum); !ok {
			return nil // beyond 4 GiB, the old format would contain a position before the replica's
		}
	}
	return d.write(uint64(len(d.scratch)), d.scratch, pos, notInFile)
}
