package series

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// readError is an error of the Origin. It says nothing about the content of the file.
type readError struct {
	file string
	err  error
}

func (e *readError) Error() string { return fmt.Sprintf("read %s: %v", e.file, e.err) }

// opened is a file whose errors are io.EOF or *readError.
type opened struct {
	io.ReadCloser
	ctx  context.Context
	name string
}

func (o opened) Read(p []byte) (n int, err error) {
	if err = context.Cause(o.ctx); err == nil {
		n, err = o.ReadCloser.Read(p)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = &readError{o.name, err}
	}
	return n, err
}

func (s *Series) open(f *file, pos uint32) (*opened, error) {
	s.unconfirmed = true
	in, err := s.cfg.Origin.Open(s.ctx, f.name, pos)
	if err != nil {
		return nil, &readError{f.name, err}
	}
	return &opened{in, s.ctx, f.name}, nil
}

// SeekPosition returns a reader that begins with the event at a position. The name "" is the oldest file.
func (s *Series) SeekPosition(name string, pos uint64) (catalogue.Reader, error) {
	if name == "" {
		name = s.files[0].name
	}
	i, err := s.index(name)
	if err != nil {
		return nil, err
	}
	return s.reader(i, pos), nil
}

func (s *Series) reader(i int, pos uint64) *reader {
	return &reader{s: s, i: i, pos: pos, start: binlog.Position{File: s.files[i].name, Pos: pos}}
}

// reader implements catalogue.Reader.
type reader struct {
	s     *Series
	start binlog.Position
	i     int    // the present file
	pos   uint64 // of the next chunk
	rest  uint64 // bytes of an event that the last chunk has begun

	from io.Closer
	in   *bufio.Reader
	end  uint64 // up to where in is read
}

func (r *reader) Start() binlog.Position { return r.start }
func (r *reader) Cached() bool           { return false }
func (r *reader) ReadOnce()              {}
func (r *reader) Leave() error           { return nil }

func (r *reader) Head() (format, previous []byte, err error) {
	err = r.s.readHead(r.i)
	return r.s.files[r.i].format, nil, err
}

func (r *reader) Close() error {
	r.release()
	return nil
}

func (r *reader) release() {
	if r.from != nil {
		_ = r.from.Close() // it has only read
	}
	r.from, r.end = nil, 0
}

// advance opens the file that has the next byte.
func (r *reader) advance() (err error) {
	r.release()
	for ; ; r.i, r.pos = r.i+1, binlog.MagicSize {
		if err := r.s.verify(r.i); err != nil {
			return err
		}
		if r.pos < r.s.files[r.i].end {
			break
		}
		if r.i == len(r.s.files)-1 {
			return stream.ErrEnd
		}
	}
	f := r.s.files[r.i]
	if r.in == nil {
		r.in = bufio.NewReaderSize(nil, bufferSize)
	}
	spooled, end := r.s.spooled(f, r.pos)
	if spooled != nil {
		r.in.Reset(spooled)
		r.end = end
		return nil
	}
	point := f.pointAt(r.pos)
	in, err := r.s.open(f, point)
	if err != nil {
		return r.s.explain(f, err)
	}
	r.in.Reset(in)
	r.from, r.end = in, end
	if _, err = r.in.Discard(int(r.pos - uint64(point))); err == nil {
		_, err = r.in.Peek(1) // a server opens the file only now
	}
	if err != nil {
		return r.s.explain(f, err)
	}
	return r.s.confirm()
}

func (r *reader) Next() (stream.Chunk, error) {
	data, err := r.read()
	if errors.Is(err, errOverwritten) { // another reader has verified a file meanwhile
		r.release()
		data, err = r.read()
	}
	name := r.s.files[r.i].name
	if errors.Is(err, io.EOF) || err == nil && len(data) == 0 {
		err = fmt.Errorf("%s has changed at position %d while this command ran", name, r.pos)
	}
	if err != nil {
		return stream.Chunk{}, err
	}
	c := stream.Chunk{File: name, Pos: r.pos, Data: data}
	r.pos += uint64(len(data))
	return c, nil
}

// read returns the data of the next chunk: see stream.Chunk.
func (r *reader) read() ([]byte, error) {
	if r.pos >= r.end {
		if err := r.advance(); err != nil {
			return nil, err
		}
	}
	data, err := r.in.Peek(int(min(r.end-r.pos, bufferSize)))
	if err != nil {
		return nil, err
	}
	n, size := r.rest, uint64(len(data))
	for n < size {
		h, bad := binlog.ParseHeader(data[n:])
		if bad != nil || size-n < min(uint64(h.Length), binlog.MaxWhole) {
			break
		}
		n += uint64(h.Length)
	}
	size = min(n, size)
	r.rest = n - size
	_, err = r.in.Discard(int(size))
	return data[:size], err
}
