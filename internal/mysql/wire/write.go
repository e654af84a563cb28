package wire

import (
	"crypto/tls"
	"fmt"
	"net"
	"time"
)

// bypassMin is the number of bytes from which a write is not copied into the buffer. The buffer and
// the written bytes then go to the socket together.
const bypassMin = 32 << 10

// buffersWriter is a net.Conn around a socket. WriteBuffers does what b.WriteTo does with the socket itself:
// it writes all buffers with one system call.
type buffersWriter interface {
	WriteBuffers(b *net.Buffers) error
}

// writer is the writing half of a Conn.
type writer struct {
	buf  []byte // buffered bytes; the capacity is fixed after the first allocation
	size int    // size of the buffer
	seq  byte   // number of the next packet

	open bool   // a payload has begun and is not complete
	left uint64 // bytes of the payload that are still to be written
	room int    // bytes that still fit into the current packet
	full bool   // the current packet has the full length, so another packet must follow

	vec     net.Buffers // buffers for writev
	pair    [2][]byte
	timeout time.Duration
	err     error // a write has failed, so the peer could not interpret any further byte
}

// SetWriteBuffer changes the size of the write buffer, in bytes. It sends the buffered bytes first, even
// inside a payload.
func (c *Conn) SetWriteBuffer(size int) error {
	c.w.size = max(size, minBuf)
	_, err := c.SwapWriteBuffer(nil)
	return err
}

// SwapWriteBuffer sends the buffered bytes, even inside a payload, and then buffers in buf. It returns the
// former buffer, which the caller may use for another connection. A buffer without capacity stands for a
// new one of the size that SetWriteBuffer has set.
func (c *Conn) SwapWriteBuffer(buf []byte) (former []byte, err error) {
	if len(c.w.buf) > 0 {
		if err := c.writeOut(nil); err != nil {
			return nil, err
		}
	}
	former = c.w.buf
	c.w.buf = buf[:0]
	if cap(buf) == 0 {
		c.w.buf = nil
		if c.w.open {
			c.w.buf = make([]byte, 0, c.w.size)
		}
	}
	if c.z != nil {
		c.z.buf = nil
	}
	return former, nil
}

// WritePacket writes a whole payload of any length. The payload stays in the buffer until Flush.
// The caller may reuse p when WritePacket returns.
func (c *Conn) WritePacket(payload []byte) error {
	w := &c.w
	if w.err == nil && !w.open && len(payload) < MaxPacketPayload && len(w.buf)+headerSize+len(payload) <= cap(w.buf) {
		n := len(payload)
		w.buf = append(w.buf, byte(n), byte(n>>8), byte(n>>16), w.seq)
		w.buf = append(w.buf, payload...)
		c.wrote()
		return nil
	}
	if err := c.BeginPayload(uint64(len(payload))); err != nil {
		return err
	}
	_, err := c.Write(payload)
	return err
}

// send writes a whole payload, and flushes.
func (c *Conn) send(payload []byte) error {
	if err := c.WritePacket(payload); err != nil {
		return err
	}
	return c.Flush()
}

// BeginPayload announces a payload of exactly length bytes, which the caller then passes to Write
// in pieces. If the payload is incomplete, the next BeginPayload, WritePacket or Flush returns
// ErrPayloadLength.
func (c *Conn) BeginPayload(length uint64) error {
	if c.w.err != nil {
		return c.w.err
	}
	if c.w.open {
		return c.misuse()
	}
	c.w.open, c.w.left = true, length
	return c.startPacket()
}

// startPacket writes the header of the next packet of the open payload.
func (c *Conn) startPacket() error {
	w := &c.w
	if w.buf == nil {
		w.buf = make([]byte, 0, w.size)
	}
	if len(w.buf)+headerSize > cap(w.buf) {
		if err := c.writeOut(nil); err != nil {
			return err
		}
	}
	n := int(min(w.left, MaxPacketPayload))
	w.buf = append(w.buf, byte(n), byte(n>>8), byte(n>>16), w.seq)
	c.wrote()
	w.room, w.full = n, n == MaxPacketPayload
	w.open = n > 0
	return nil
}

// wrote counts a packet.
func (c *Conn) wrote() {
	c.w.seq++
	if !c.split {
		c.r.seq = c.w.seq
	}
}

// Write writes the next piece of the payload, and splits it into packets where necessary. The
// caller may reuse p when Write returns.
func (c *Conn) Write(p []byte) (int, error) {
	w := &c.w
	if w.err != nil {
		return 0, w.err
	}
	if uint64(len(p)) > w.left {
		return 0, c.misuse()
	}
	total := len(p)
	for len(p) > 0 {
		n := min(len(p), w.room)
		if err := c.emit(p[:n]); err != nil {
			return total - len(p), err
		}
		p = p[n:]
		w.room -= n
		w.left -= uint64(n)
		if w.room > 0 {
			continue
		}
		if !w.full {
			w.open = false
		} else if err := c.startPacket(); err != nil {
			return total - len(p), err
		}
	}
	return total, nil
}

// emit copies p into the buffer. If p is large, emit sends the buffer and p together instead.
func (c *Conn) emit(p []byte) error {
	w := &c.w
	if len(p) >= bypassMin && len(w.buf)+len(p) > cap(w.buf) {
		return c.writeOut(p)
	}
	for {
		n := min(len(p), cap(w.buf)-len(w.buf))
		w.buf = append(w.buf, p[:n]...)
		p = p[n:]
		if len(p) == 0 {
			return nil
		}
		if err := c.writeOut(nil); err != nil {
			return err
		}
	}
}

// Flush sends the buffered bytes.
func (c *Conn) Flush() error {
	if c.w.err != nil {
		return c.w.err
	}
	if c.w.open {
		return c.misuse()
	}
	if len(c.w.buf) > 0 {
		if err := c.writeOut(nil); err != nil {
			return err
		}
	}
	if c.z != nil {
		c.w.seq = c.z.wseq // as MySQL does
	}
	return nil
}

// writeOut sends the buffer and then p. No other function writes to the socket.
func (c *Conn) writeOut(p []byte) error {
	w := &c.w
	if w.timeout > 0 {
		if err := c.raw.SetWriteDeadline(time.Now().Add(w.timeout)); err != nil {
			return c.failWrite(err)
		}
	}
	var err error
	_, isTLS := c.nc.(*tls.Conn)
	switch {
	case c.z != nil:
		if err = c.writePacks(w.buf); err == nil {
			err = c.writePacks(p)
		}
	case len(p) == 0:
		_, err = c.nc.Write(w.buf)
	case isTLS || len(w.buf) == 0:
		if len(w.buf) > 0 {
			_, err = c.nc.Write(w.buf)
		}
		if err == nil {
			_, err = c.nc.Write(p)
		}
	default: // one system call for both
		w.pair = [2][]byte{w.buf, p}
		w.vec = w.pair[:]
		if nc, ok := c.nc.(buffersWriter); ok {
			err = nc.WriteBuffers(&w.vec)
		} else {
			_, err = w.vec.WriteTo(c.nc)
		}
		w.pair = [2][]byte{}
	}
	w.buf = w.buf[:0]
	if err != nil {
		return c.failWrite(err)
	}
	return nil
}

func (c *Conn) failWrite(err error) error {
	if c.w.err == nil {
		c.w.err = fmt.Errorf("wire: write: %w", err)
	}
	return c.w.err
}

func (c *Conn) misuse() error {
	c.w.err = ErrPayloadLength
	return c.w.err
}
