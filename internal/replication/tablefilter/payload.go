package tablefilter

import (
	"errors"
	"io"
	"iter"

	"kingbus/internal/mysql/binlog"
)

// payload is a compressed transaction. Its decoder pulls bytes, but the filter is given them. So if the event
// arrives in pieces, the decoder runs as a coroutine.
type payload struct {
	reader  binlog.PayloadReader
	piece   []byte // what the decoder has not read of the present piece
	missing int    // bytes in the further pieces
	buffer  []byte // for the pieces of unpacked events

	pause  func(error) bool
	resume func() (error, bool) // nil without a coroutine
	stop   func()
}

func (f *Filter) beginPayload(h *binlog.Header, head []byte) error {
	switch {
	case f.cfg.ByPosition:
		return ErrPacked
	case f.out.unpacks, len(f.rows.tables) > 0:
		return ErrUnknown
	}
	f.out.end = h.LogPos
	return f.payload.begin(h, head, f.unpack)
}

// begin calls unpack, which reads the event that begins with head.
func (p *payload) begin(h *binlog.Header, head []byte, unpack func() error) error {
	p.piece, p.missing = head, int(h.Length)-len(head)
	if p.missing == 0 {
		return unpack()
	}
	p.resume, p.stop = iter.Pull(func(yield func(error) bool) {
		p.pause = yield
		if err := unpack(); err != nil {
			yield(err)
		}
	})
	return p.run()
}

func (p *payload) feed(piece []byte) error {
	p.piece, p.missing = piece, p.missing-len(piece)
	return p.run()
}

// run lets the coroutine use up the present piece.
func (p *payload) run() error {
	err, paused := p.resume()
	if !paused {
		p.resume = nil
	}
	return err
}

// Read gives the decoder the bytes of the event.
func (p *payload) Read(b []byte) (int, error) {
	for len(p.piece) == 0 {
		if p.missing == 0 || !p.pause(nil) {
			return 0, io.ErrUnexpectedEOF
		}
	}
	n := copy(b, p.piece)
	p.piece = p.piece[n:]
	return n, nil
}

func (p *payload) close() {
	if p.resume != nil {
		p.stop()
	}
	p.reader.Close()
}

// each calls event with the first bytes of each event in the payload. It calls reserve before the decoder allocates
// its window.
func (p *payload) each(c binlog.Checksum, reserve func() error, event func(head []byte) error) error {
	defer func() { p.piece = nil }()
	if err := p.reader.Reset(p, c); err != nil {
		return err
	}
	if err := reserve(); err != nil {
		return err
	}
	if p.buffer == nil {
		p.buffer = make([]byte, 32<<10)
	}
	for {
		head, err := p.reader.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = event(head)
		}
		if err != nil {
			return err
		}
	}
}

// unpack filters all events in the payload.
func (f *Filter) unpack() error {
	f.out.unpacks, f.out.from = true, binlog.ChecksumNone
	defer func() { f.out.unpacks, f.out.from = false, f.out.checksum }()
	err := f.payload.each(f.out.checksum, func() error { return f.reserve(0) }, f.unpacked)
	if err != nil {
		return err
	}
	return f.endStatement()
}

// unpacked filters the event of the payload that begins with head.
func (f *Filter) unpacked(head []byte) error {
	pass, err := f.Event(head)
	if err == nil && pass {
		err = f.out.rewrite(head, false)
	}
	for err == nil && (f.out.rest > 0 || f.wanted > 0) {
		var n int
		if n, err = f.payload.reader.Read(f.payload.buffer); err == nil {
			err = f.more(f.payload.buffer[:n])
		}
	}
	return err
}
