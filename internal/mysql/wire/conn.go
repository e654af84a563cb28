package wire

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// MaxPacketPayload is the most that one packet carries. A payload of this length or more continues
// in further packets. The last packet is shorter, and may be empty (manual page "MySQL Packets").
const MaxPacketPayload = 1<<24 - 1

const (
	headerSize      = 4        // u24 length, u8 sequence number
	defaultReadBuf  = 16 << 10 // bytes
	defaultWriteBuf = 64 << 10 // bytes
	minBuf          = 512      // bytes
)

// Conn frames payloads over a net.Conn.
//
// One goroutine may read while another one writes. Two goroutines must not read, or write, at once.
// Close may be called by any goroutine at any time.
//
// During a command and its answer, both directions share one counter of sequence numbers: after
// packet n was read, the next packet written has number n+1. Semi-synchronous acknowledgements are
// written independently of reads. For them, SplitSequence gives each direction its own counter.
type Conn struct {
	raw net.Conn // the socket
	nc  net.Conn // reads and writes go here: the socket, or TLS over it
	z   *packer  // the layer of compression under the packets; nil without compression

	r     reader
	w     writer
	split bool // set before a second goroutine uses the connection

	clientTLS atomic.Pointer[tls.Conn] // nc of a client with TLS, for Close
	closeOnce sync.Once
	closeErr  error
}

// NewConn returns a Conn over nc, and takes ownership of nc. Buffer sizes are in bytes; zero means
// 16 KiB for reading and 64 KiB for writing. Buffers are allocated at first use.
func NewConn(nc net.Conn, readBuffer, writeBuffer int) *Conn {
	c := &Conn{raw: nc, nc: nc}
	c.r.size = max(orDefault(readBuffer, defaultReadBuf), minBuf)
	c.w.size = max(orDefault(writeBuffer, defaultWriteBuf), minBuf)
	return c
}

func orDefault(n, def int) int {
	if n <= 0 {
		return def
	}
	return n
}

// NetConn returns the socket below the framing and below TLS.
func (c *Conn) NetConn() net.Conn { return c.raw }

// TLSState returns the state of TLS, or nil without TLS.
func (c *Conn) TLSState() *tls.ConnectionState {
	if t, ok := c.nc.(*tls.Conn); ok {
		s := t.ConnectionState()
		return &s
	}
	return nil
}

// secure reports whether a password may be sent in clear text: the connection uses TLS, or does not
// leave the machine.
func (c *Conn) secure() bool {
	if _, ok := c.nc.(*tls.Conn); ok {
		return true
	}
	a := c.raw.LocalAddr()
	return a != nil && a.Network() == "unix"
}

// alertTimeout limits the wait of Close for room in the socket's buffer.
const alertTimeout = 50 * time.Millisecond

// Close closes the socket, and drops buffered writes. Blocked reads and writes return. Close is idempotent.
//
// A client first sends the TLS alert close_notify. Without it, MariaDB leaves an error in OpenSSL's queue
// of the thread. With the thread pool, that error then ends the TLS session of another client.
func (c *Conn) Close() error {
	c.closeOnce.Do(func() {
		closeSocket := sync.OnceValue(c.raw.Close)
		if t := c.clientTLS.Load(); t != nil {
			defer time.AfterFunc(alertTimeout, func() { _ = closeSocket() }).Stop()
			_ = t.CloseWrite() // the server may have gone
		}
		c.closeErr = closeSocket()
	})
	return c.closeErr
}

// CloseOn closes the connection as soon as ctx is done, which interrupts reads and writes. The
// caller must call stop at the end. stop returns false if ctx has closed the connection.
func (c *Conn) CloseOn(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(ctx, func() { _ = c.Close() })
}

// SetDeadline bounds all reads and writes until it is called again. The zero time removes the
// deadline. If SetTimeouts has set a timeout, the next read or write replaces the deadline.
func (c *Conn) SetDeadline(t time.Time) error { return c.raw.SetDeadline(t) }

// SetTimeouts bounds each wait for the socket; zero means no limit. A read that timed out may be
// repeated if it was at a packet boundary, within a packet that fits into the read buffer, or
// within a streamed payload. A write that timed out must not be repeated.
//
// No read or write may be under way during the call.
func (c *Conn) SetTimeouts(read, write time.Duration) {
	c.r.timeout, c.w.timeout = read, write
	if read == 0 {
		_ = c.raw.SetReadDeadline(time.Time{})
	}
	if write == 0 {
		_ = c.raw.SetWriteDeadline(time.Time{})
	}
}

// ResetSequence begins a new exchange: the next packet in either direction has
// the number 0.
func (c *Conn) ResetSequence() {
	c.SetReadSequence(0)
	c.SetWriteSequence(0)
}

// SplitSequence gives reads and writes separate counters, which continue from their present values.
// Call it before a second goroutine uses the connection.
func (c *Conn) SplitSequence() { c.split = true }

// SetReadSequence sets the number that the next packet read must carry.
func (c *Conn) SetReadSequence(n byte) {
	c.r.seq = n
	if c.z != nil {
		c.z.rseq = n
	}
}

// SetWriteSequence sets the number that the next packet written will carry.
// Nothing may be buffered if the connection is compressed.
func (c *Conn) SetWriteSequence(n byte) {
	c.w.seq = n
	if c.z != nil {
		c.z.wseq = n
	}
}

// startTLS completes a TLS handshake as client or server. It refuses the connection if it has
// already read unencrypted bytes beyond the request for TLS. They would be taken for data that TLS
// has protected.
func (c *Conn) startTLS(ctx context.Context, cfg *tls.Config, server bool) error {
	if c.Buffered() > 0 || c.r.open {
		return ErrPipelined
	}
	if len(c.w.buf) > 0 || c.w.open {
		return fmt.Errorf("wire: start TLS: %w", ErrPayloadLength)
	}
	var t *tls.Conn
	below := newReadAhead(c.raw, c.r.size)
	if server {
		t = tls.Server(&below, cfg)
	} else {
		t = tls.Client(&below, cfg)
	}
	if err := t.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("wire: TLS handshake: %w", err)
	}
	c.nc = t
	if !server {
		c.clientTLS.Store(t)
	}
	return nil
}
