package undo

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"kingbus/internal/base/ephemeral"
)

const (
	spoolBlock = 256 << 10
	// roomEvery is how many bytes a spool grows between two checks of the free space.
	roomEvery = 4 << 20
)

// spool is a temporary file of records, which are read in reverse order. Each record is followed by its
// length in 4 bytes. The file has no name, so it disappears with the process. It is encrypted, because
// its blocks stay on the disk.
type spool struct {
	raw           *os.File
	file          ephemeral.File // raw with the present key
	w             *bufio.Writer
	room          func() error
	size, checked int64
}

func (j *job) newSpool() (*spool, error) {
	f, err := os.CreateTemp(j.Dir, ".undo-*")
	if err != nil {
		return nil, fmt.Errorf("create a temporary file: %w", err)
	}
	s := &spool{raw: f, w: bufio.NewWriterSize(nil, spoolBlock), room: j.Room}
	s.reset()
	if err := os.Remove(f.Name()); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *spool) close() { _ = s.file.Close() } // its content is not needed any more

// reset removes all records.
func (s *spool) reset() {
	s.file = ephemeral.Encrypt(s.raw)
	s.w.Reset(io.NewOffsetWriter(s.file, 0))
	s.size, s.checked = 0, 0
}

// add appends a record that consists of some parts.
func (s *spool) add(parts ...[]byte) error {
	length := 0
	for _, p := range parts {
		length += len(p)
	}
	s.size += int64(length) + 4
	if s.size-s.checked >= roomEvery {
		s.checked = s.size
		if err := s.room(); err != nil {
			return err
		}
	}
	for _, p := range parts {
		_, _ = s.w.Write(p) // the last call returns the error again
	}
	if _, err := s.w.Write(binary.LittleEndian.AppendUint32(nil, uint32(length))); err != nil {
		return fmt.Errorf("write a temporary file: %w", err)
	}
	return nil
}

// backwards calls each with the records, the last one first. A record is valid during the call.
func (s *spool) backwards(ctx context.Context, each func(record []byte) error) error {
	for c := s.cursor(); ; {
		record, err := c.previous()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = each(record)
		}
		if err = cmp.Or(context.Cause(ctx), err); err != nil {
			return err
		}
	}
}

// cursor reads a spool from its end.
type cursor struct {
	*spool
	end   int64
	block []byte // the bytes before end
}

func (s *spool) cursor() *cursor { return &cursor{spool: s, end: s.size} }

// previous returns the next older record, or io.EOF. The record is valid until the next call.
func (c *cursor) previous() ([]byte, error) {
	if c.end == 0 {
		return nil, io.EOF
	}
	length, err := c.take(4)
	if err != nil {
		return nil, err
	}
	return c.take(int64(binary.LittleEndian.Uint32(length)))
}

func (c *cursor) take(n int64) ([]byte, error) {
	if int64(len(c.block)) < n {
		if err := c.w.Flush(); err != nil {
			return nil, fmt.Errorf("write a temporary file: %w", err)
		}
		size := int(max(n, min(spoolBlock, c.end)))
		c.block = slices.Grow(c.block[:0], size)[:size]
		if _, err := c.file.ReadAt(c.block, c.end-int64(size)); err != nil {
			return nil, fmt.Errorf("read a temporary file: %v", err) //nolint:errorlint // io.EOF must not match
		}
	}
	rest := int64(len(c.block)) - n
	taken := c.block[rest:]
	c.block, c.end = c.block[:rest], c.end-n
	return taken, nil
}
