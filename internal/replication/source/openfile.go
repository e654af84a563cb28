package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
)

// truncatedText is in error 1236 if a file ends inside an event.
const truncatedText = "truncated in the middle of event"

// OpenFile returns the bytes of one binlog file of a server, from the event at pos on. The request is that of
// mysqlbinlog, so it acknowledges nothing and replaces no replica. The result owns c.
func OpenFile(ctx context.Context, c *wire.Client, name string, pos uint32) (io.ReadCloser, error) {
	f := &serverFile{conn: c.Conn(), stop: c.Conn().CloseOn(ctx), resumed: pos > binlog.MagicSize}
	_, err := (&talk{ctx: ctx, c: c, cfg: &Config{}}).present(c.MariaDB())
	if err == nil {
		request := dumpPosition(0, name, pos)
		request[flagsOffset(request)] |= dumpNonBlock
		err = c.Command(request)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// serverFile removes from a dump what the file does not have.
type serverFile struct {
	conn    *wire.Conn
	stop    func() bool
	resumed bool   // the server first repeats the beginning of the file
	named   bool   // the ROTATE with the name of the file has arrived
	rest    uint32 // bytes of the present event
	ended   bool
	rotate  []byte // the ROTATE that has ended the file
	err     error  // has ended the dump
}

// Continue implements series.Continuer.
func (f *serverFile) Continue(name string) bool {
	if _, err := f.Read(make([]byte, 1)); !errors.Is(err, io.EOF) || !bytes.Contains(f.rotate, []byte(name)) {
		return false
	}
	f.resumed, f.ended, f.rotate = false, false, nil
	return true
}

func (f *serverFile) Close() error {
	f.stop()
	return f.conn.Close()
}

func (f *serverFile) Read(p []byte) (n int, err error) {
	for f.rest == 0 && err == nil {
		if f.ended {
			return 0, io.EOF
		}
		if f.err == nil {
			f.err = f.next()
		}
		err = f.err
	}
	if err == nil {
		n, err = io.ReadFull(f.conn, p[:min(len(p), int(f.rest))])
		f.rest -= uint32(n)
	}
	if errors.Is(err, io.EOF) {
		err = fmt.Errorf("the server has closed the connection: %w", io.ErrUnexpectedEOF)
	}
	return n, err
}

// next begins the next packet.
func (f *serverFile) next() error {
	if err := f.conn.NextPayload(); err != nil {
		return err
	}
	p, err := f.conn.Peek(1 + sampleBytes)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return err
	case len(p) == 0:
		return io.EOF
	case p[0] == 0xff && bytes.Contains(p, []byte(truncatedText)):
		return fmt.Errorf("%w: %w", binlog.ErrTruncated, wire.ParseError(p))
	case p[0] == 0xff:
		return wire.ParseError(p)
	case p[0] != 0:
		f.ended = true
		return nil
	}
	h, err := binlog.ParseHeader(p[1:])
	switch {
	case err != nil:
		return err
	case h.Type == binlog.TypeRotate && h.Artificial():
		if f.named {
			f.ended, f.rotate = true, bytes.Clone(p)
		}
		f.named = true
	case h.Artificial(), h.Type == binlog.TypeHeartbeat, h.Type == binlog.TypeHeartbeatV2:
	case f.resumed && (h.Type == binlog.TypeFormatDescription || h.Type == binlog.TypeMariaStartEncryption):
	default:
		f.rest = h.Length
		return f.conn.Discard(1)
	}
	return nil
}
