package tablefilter

import (
	"errors"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/binlog"
)

// Unpacker replaces a TRANSACTION_PAYLOAD event by the events in it. Each of them gets a checksum, and the payload's
// end_log_pos. After an error, only Close may be called.
type Unpacker struct {
	memory  budget.Hold
	out     writer
	payload payload
}

// NewUnpacker returns an Unpacker. The caller must call Close.
func NewUnpacker(memory budget.Hold, to Output) *Unpacker {
	return &Unpacker{memory: memory, out: writer{to: to, from: binlog.ChecksumNone, unpacks: true}}
}

// Close gives back the memory. It is idempotent.
func (u *Unpacker) Close() {
	u.payload.close()
	u.memory.Release()
}

var errFound = errors.New("found")

// Contains reports whether match is true for the first bytes of an event in a whole payload. It writes nothing.
func (u *Unpacker) Contains(ev []byte, c binlog.Checksum, match func(head []byte) bool) (bool, error) {
	u.payload.piece, u.payload.missing = ev, 0
	err := u.payload.each(c, u.reserve, func(head []byte) error {
		if match(head) {
			return errFound
		}
		return nil
	})
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}

// Begin begins a payload. head is the whole event, or at least its first binlog.MaxWhole bytes.
func (u *Unpacker) Begin(h binlog.Header, head []byte, c binlog.Checksum) error {
	u.out.checksum, u.out.end = c, h.LogPos
	return u.payload.begin(&h, head, func() error { return u.payload.each(c, u.reserve, u.write) })
}

// More handles the next piece of the payload.
func (u *Unpacker) More(piece []byte) error {
	if u.payload.resume == nil { // the decoder needs no more bytes
		return nil
	}
	return u.payload.feed(piece)
}

// Last reports whether the event that the Output is getting ends the transaction.
func (u *Unpacker) Last() bool { return u.payload.reader.Last() }

func (u *Unpacker) reserve() error { return u.memory.Set(u.payload.reader.Memory()) }

// write writes the event of the payload that begins with head.
func (u *Unpacker) write(head []byte) error {
	err := u.out.rewrite(head, false)
	for err == nil && u.out.rest > 0 {
		var n int
		if n, err = u.payload.reader.Read(u.payload.buffer); err == nil {
			err = u.out.more(u.payload.buffer[:n])
		}
	}
	return err
}
