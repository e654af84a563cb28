package dump

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// start sends what comes before the first chunk: the fake ROTATE, and the beginning of the file
// unless the first chunk contains it.
func (d *Dump) start(from beginning) error {
	start := from.Start()
	d.started, d.filter = true, from.filter
	at := binlog.Position{File: start.File, Pos: d.req.Pos}
	if d.filter != nil {
		at = start
	}
	if err := d.enter(at); err != nil {
		return err
	}
	d.at.pos, d.at.last = start.Pos, binlog.Position{File: start.File, Pos: binlog.MagicSize}
	if !d.req.byPosition() {
		return d.startGTID(from)
	}
	if start.Pos == binlog.MagicSize && from.inside == nil {
		return nil
	}
	format, previous, err := head(from)
	if err != nil {
		return err
	}
	d.at.last.Pos += uint64(len(format))
	d.at.pos = d.at.last.Pos
	if err := d.format(format, true); err != nil {
		return err
	}
	if d.req.GTID {
		d.at.last.Pos += uint64(len(previous)) // a source reads the event to check whether it is there
	}
	d.at.pos = start.Pos
	switch {
	case from.inside == nil:
		return nil
	case d.ofMaria:
		d.at.last.Pos, d.at.pos = d.req.Pos, d.req.Pos+binlog.HeaderSize
		return fatal("%s", strings.Replace(from.inside.text, " on source", " on master", 1))
	}
	d.at.pos = from.inside.end
	return fatal("%s", from.inside.text)
}

// startGTID sends the beginning of the file if the reader begins after it. It also records that the
// replica must be told about the transactions in between.
func (d *Dump) startGTID(r catalogue.Reader) error {
	start := r.Start()
	if start.Pos == binlog.MagicSize {
		return nil
	}
	format, previous, err := r.Head()
	if err != nil {
		return err
	}
	d.at.last.Pos += uint64(len(format))
	if err := d.format(format, true); err != nil {
		return err
	}
	if d.filter != nil {
		d.skip.reached = true
		return d.reportGTIDs(start.Pos)
	}
	if len(previous) > 0 {
		d.at.last.Pos += uint64(len(previous))
		if err := d.write(uint64(len(previous)), previous, d.at.last.Pos, binlog.TypePreviousGTIDs); err != nil {
			return err
		}
	}
	if start.Pos > binlog.MagicSize+uint64(len(format)+len(previous)) {
		d.skip.owed = start.Pos
	}
	return nil
}

// head returns the format description of the reader's file, even if it is the reader's first event.
func head(r catalogue.Reader) (format, previous []byte, err error) {
	if r.Start().Pos > binlog.MagicSize {
		return r.Head()
	}
	c, err := r.Next()
	if err != nil {
		return nil, nil, err
	}
	h, err := binlog.ParseHeader(c.Data)
	if err != nil {
		return nil, nil, err
	}
	return c.Data[:min(int(h.Length), len(c.Data))], nil, nil
}

// enter sends a fake ROTATE with the name of the next file. Its checksum algorithm is that of the
// previous file.
func (d *Dump) enter(at binlog.Position) error {
	timestamp := d.rotateTime()
	d.enterHistory(at.File)
	d.at.file, d.at.pos, d.sentAt = at.File, at.Pos, time.Now()
	d.at.next = binlog.Rotate{}
	d.skip.transaction, d.skip.abandoned, d.skip.owed = false, false, 0
	if d.req.isServer {
		d.at.mode = strings.ToUpper(d.binlog.Status().Source.Variables["gtid_mode"])
	}
	return d.rotate(at, timestamp)
}

// rotate sends a fake ROTATE, which moves the client to a position.
func (d *Dump) rotate(at binlog.Position, timestamp uint32) error {
	if d.partial != nil {
		d.partial.counted = 0
	}
	d.at.ahead = 0
	h := binlog.Header{Timestamp: timestamp, ServerID: d.serverID, Flags: binlog.FlagArtificial}
	d.scratch = binlog.AppendRotate(d.scratch[:0], h, binlog.Rotate{Position: at.Pos, Name: at.File}, d.at.checksum)
	return d.write(uint64(len(d.scratch)), d.scratch, at.Pos, notInFile)
}

// createdAt is the offset of the creation time in a format description.
const createdAt = binlog.HeaderSize + 2 + 50

// format sends a format description. partial means that the events after it in the file are not
// sent next.
func (d *Dump) format(ev []byte, partial bool) error {
	f, err := binlog.ParseFormatDescription(ev)
	if err != nil {
		return fmt.Errorf("format description of %s: %w", d.at.file, err)
	}
	if f.Checksum == binlog.ChecksumCRC32 && d.req.noChecksum {
		return fatal("Replica can not handle replication events with the checksum that source is configured to log")
	}
	d.at.checksum, d.at.types = f.Checksum, f.Types()
	d.at.marks = d.req.isServer && rows.LogsCascades(f.Server())
	if d.partial != nil {
		d.partial.format(f)
	}
	d.scratch = append(d.scratch[:0], ev...)
	ev = d.scratch
	h, err := binlog.ParseHeader(ev)
	if err != nil {
		return err
	}
	h.Flags &^= binlog.FlagInUse // the file's own checksum was computed without this flag
	inside := partial && (!d.req.GTID || d.filter != nil)
	clearCreated := inside
	switch {
	case f.Created == 0, inside:
	case d.filter != nil:
		clearCreated = d.filter.has()
	case d.req.bySet():
		if clearCreated, err = d.hasFirst(d.at.file); err != nil {
			return err
		}
	}
	if inside {
		h.LogPos = 0
	}
	if d.req.ownFormat() {
		h.ServerID = d.serverID
	}
	h.Put(ev)
	if clearCreated {
		clear(ev[createdAt : createdAt+4])
	}
	if (clearCreated || d.req.ownFormat()) && f.HasChecksum && f.Checksum == binlog.ChecksumCRC32 {
		binlog.UpdateChecksum(ev)
	}
	return d.write(uint64(len(ev)), ev, d.at.last.Pos, h.Type)
}

// hasFirst reports whether the replica has the first transaction of the file. Such a replica has read
// the file's format description before. If that has a creation time, the source had restarted, and
// the replica dropped its temporary tables. It must not drop those that it has created since.
func (d *Dump) hasFirst(file string) (bool, error) {
	r, err := catalogue.Await(d.ctx, func() (catalogue.Reader, error) {
		return d.binlog.SeekPosition(file, binlog.MagicSize)
	})
	if err != nil {
		return false, err
	}
	defer func() { _ = r.Close() }() // always nil
	var checksum binlog.Tracker
	for seen := 0; seen < 1<<20; {
		c, err := catalogue.Await(d.ctx, r.Next)
		if errors.Is(err, stream.ErrEnd) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		seen += len(c.Data)
		for data := c.Data; len(data) > 0; {
			h, err := binlog.ParseHeader(data)
			if err != nil {
				return false, err
			}
			if h.Type.IsGTID() {
				sum, _ := checksum.Checksum()
				g, err := binlog.ParseGTID(data[:min(int(h.Length), len(data))], sum)
				return err == nil && !g.GTID.IsZero() && d.req.Have.Contains(g.GTID), err
			}
			if int(h.Length) > len(data) {
				return false, nil
			}
			if _, err := checksum.Next(data[:h.Length]); err != nil {
				return false, err
			}
			data = data[h.Length:]
		}
	}
	return false, nil
}
