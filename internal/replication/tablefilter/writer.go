package tablefilter

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
)

// writer writes events in pieces, and gives them their checksums.
type writer struct {
	to       Output
	checksum binlog.Checksum // of the file
	from     binlog.Checksum // of the events that the filter reads: those in a payload have none
	unpacks  bool
	end      uint32 // of the payload, and so of each event in it

	rest    int // bytes that the present event lacks before its checksum
	sum     uint32
	scratch [rowsHead]byte
}

// events writes whole events with their content.
func (w *writer) events(list []byte) (err error) {
	for len(list) > 0 && err == nil {
		var h binlog.Header
		_ = h.Parse(list) // Event has checked it
		if w.unpacks {
			err = w.rewrite(list[:h.Length], false)
		} else {
			err = w.to.Begin(list[:h.Length])
		}
		list = list[h.Length:]
	}
	return err
}

// rewrite begins an event that the filter has read, and may have changed. last gives a rows event statementEnd.
func (w *writer) rewrite(head []byte, last bool) error {
	h, _ := binlog.ParseHeader(head) // Event has checked it
	size := int(h.Length) - w.from.Size()
	n := copy(w.scratch[:], head[:min(len(head), size)])
	if last {
		w.scratch[rows.FlagsAt] |= statementEnd
	}
	if err := w.begin(h, w.scratch[:n], size); err != nil {
		return err
	}
	return w.more(head[n:])
}

// begin puts the header into head, and writes that. size is the length of the event without a checksum.
func (w *writer) begin(h binlog.Header, head []byte, size int) error {
	h.Length = uint32(size + w.checksum.Size())
	if w.unpacks {
		h.LogPos = w.end
	}
	h.Put(head)
	w.rest, w.sum = size, 0
	if err := w.to.Begin(head); err != nil {
		return err
	}
	return w.wrote(head)
}

// more writes as much of a piece as the present event lacks. So it drops old checksums, and hidden events.
func (w *writer) more(piece []byte) error {
	piece = piece[:min(len(piece), w.rest)]
	if len(piece) == 0 {
		return nil
	}
	if err := w.to.More(piece); err != nil {
		return err
	}
	return w.wrote(piece)
}

func (w *writer) wrote(piece []byte) error {
	w.rest -= len(piece)
	if w.checksum != binlog.ChecksumCRC32 {
		return nil
	}
	if w.sum = crc32.Update(w.sum, crc32.IEEETable, piece); w.rest > 0 {
		return nil
	}
	return w.to.More(binary.LittleEndian.AppendUint32(w.scratch[:0], w.sum))
}

// query writes a QUERY event with only the fields that q has. Spaces after the text fill it up to h.Length.
func (w *writer) query(h binlog.Header, q *binlog.Query) error {
	le := binary.LittleEndian
	ev := le.AppendUint32(le.AppendUint32(make([]byte, binlog.HeaderSize), q.Thread), q.ExecTime)
	ev = le.AppendUint16(le.AppendUint16(append(ev, byte(len(q.Schema))), q.ErrorCode), uint16(len(q.StatusVars)))
	ev = append(append(append(append(ev, q.StatusVars...), q.Schema...), 0), q.Text...)
	h.Type = binlog.TypeQuery
	err := w.begin(h, ev, max(len(ev), int(h.Length)-w.from.Size()))
	spaces := bytes.Repeat([]byte{' '}, min(w.rest, 4<<10))
	for err == nil && w.rest > 0 {
		err = w.more(spaces)
	}
	return err
}
