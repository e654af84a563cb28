// Package series reads consecutive binlog files that no node has stored: in a directory, or at a running
// server. A Series is the binlog of a search or an undo without a cluster.
//
// It reads only the files that a caller needs. Before it returns a byte of a file, it reads the file once to verify
// it, and to find its last boundary. So a reader never sees half a transaction. That pass also notes where the times
// and GTIDs are, and fills the Spool, so that readers need not ask a server again.
package series

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// Origin has the files.
type Origin interface {
	// List returns their names and present sizes, the oldest first.
	List(ctx context.Context) (stream.Files, error)
	// Open returns the bytes of a file, from the event at pos on.
	Open(ctx context.Context, name string, pos uint32) (io.ReadCloser, error)
}

// Config describes a Series.
type Config struct {
	Origin Origin
	// Spool is for an Origin that is slow to read again. With it, Status has the purged GTIDs only after the oldest
	// file was read. Optional.
	Spool *Spool
	// First saves the Spool what precedes the earliest of these places. Readers can still read all. Optional.
	First []stream.Target
	// Now returns the time by the clock of the server that writes the files.
	Now func() time.Time
	// Warn is called for a file that may be cut off.
	Warn func(text string)
	// Progress is called while a file is verified, with bytes.
	Progress func(file string, done, all uint64)
}

// Series implements search.Binlog. Only one goroutine may use it and its readers.
type Series struct {
	cfg   Config
	ctx   context.Context // for SeekPosition and readers, which get none
	files []*file

	runSize uint64 // the limit for the next run: see fetchRun
	// mark identifies the binlog. unconfirmed says that the Origin was read since the last check of mark.
	mark        mark
	unconfirmed bool
}

// Open lists the files, and verifies the newest one. The end of ctx ends all later reading.
func Open(ctx context.Context, cfg Config) (*Series, error) {
	s := &Series{cfg: cfg, ctx: ctx, runSize: firstRun}
	if err := s.Refresh(); err != nil {
		return nil, err
	}
	if cfg.Spool != nil { // most callers never need the oldest file
		return s, nil
	}
	return s, s.readHead(0)
}

// Refresh adds what was written since the last call.
func (s *Series) Refresh() error {
	list, err := s.cfg.Origin.List(s.ctx)
	if err != nil {
		return err
	}
	if len(list) == 0 {
		return errors.New("there are no binlog files")
	}
	if len(s.files) > 0 {
		last := s.last()
		i := list.Index(last.name)
		if i < 0 {
			return errRemoved(last)
		}
		if list[i].Size < last.end {
			return errReset
		}
		last.size, list = list[i].Size, list[i+1:]
	}
	for _, f := range list {
		if err := s.follows(f.Name); err != nil {
			return err
		}
		s.files = append(s.files, &file{name: f.Name, size: f.Size})
	}
	return s.verify(len(s.files) - 1)
}

// follows returns an error unless a file has the number after that of the last one.
func (s *Series) follows(name string) error {
	if len(s.files) == 0 {
		return nil
	}
	last := s.last().name
	next, err := binlog.NextName(last)
	switch {
	case err != nil:
		return err
	case start(name).After(start(next)):
		return fmt.Errorf("%s is missing between %s and %s: add it, or give only the files before or after the gap",
			next, last, name)
	case start(next).After(start(name)):
		return fmt.Errorf("%s and %s belong to different series: give the files of one server, each once", last, name)
	}
	return nil
}

func start(name string) binlog.Position { return binlog.Position{File: name, Pos: binlog.MagicSize} }

func (s *Series) last() *file { return s.files[len(s.files)-1] }

// Torn reports whether the newest file ends inside a transaction. Its readers end before that.
func (s *Series) Torn() bool { return s.last().end < s.last().size }

// Brief is Status without the files.
func (s *Series) Brief() stream.Status {
	last := s.last()
	end := binlog.Position{File: last.name, Pos: last.end}
	executed := last.previous.Clone()
	executed.AddSet(last.added)
	return stream.Status{
		Source:   stream.Source{ServerID: last.header.ServerID, Version: last.description.Server()},
		Executed: executed, Purged: s.files[0].previous.Clone(), End: end, SourceEnd: end, Now: s.cfg.Now(),
	}
}

// Status returns the files, their end and their GTIDs. The source is the server that wrote the newest file.
func (s *Series) Status() stream.Status {
	st := s.Brief()
	for _, f := range s.files {
		st.Files = append(st.Files, stream.File{Name: f.name, Size: f.size, Created: f.header.Timestamp})
	}
	st.Files[len(st.Files)-1].Size = st.End.Pos
	return st
}

// Timestamp returns the timestamp that events got at a time, and the present time.
func (s *Series) Timestamp(w stream.When) (at, now time.Time) {
	now = s.cfg.Now()
	return w.Timestamp(now), now
}

// Changed returns a channel that is never closed, because only Refresh adds events.
func (s *Series) Changed() <-chan struct{} { return nil }

// Frames returns nil, because only an archive has frames.
func (s *Series) Frames(context.Context, string) []catalogue.Frame { return nil }

// index returns the number of a file in s.files.
func (s *Series) index(name string) (int, error) {
	i := slices.IndexFunc(s.files, func(f *file) bool { return f.name == name })
	if i < 0 {
		return 0, s.outside(stream.ErrNoFile)
	}
	return i, nil
}

// outside returns the error for a place that the files do not have. kind is that error of a node.
func (s *Series) outside(kind error) error {
	if err := s.readHead(0); err != nil {
		return err
	}
	first := s.files[0]
	return &outsideError{kind, fmt.Sprintf("not found in the binlog from %s (%s) to %s", first.name,
		first.created().UTC().Format(time.RFC3339), s.Brief().End)}
}

type outsideError struct {
	kind error
	text string
}

func (e *outsideError) Error() string { return e.text }
func (e *outsideError) Unwrap() error { return e.kind }

// ReadBack completes what Status says about the oldest file. Status always has all files.
func (s *Series) ReadBack(context.Context, func() bool) error { return s.readHead(0) }
