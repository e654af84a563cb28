package standalone

import (
	"context"
	"errors"
	"io"
	"time"

	"kingbus/internal/archive"
	"kingbus/internal/archive/store"
)

var errReadOnly = errors.New("this is a bug in kingbus: a restore must not change the archive")

// readOnly is a store that refuses all changes. It keeps a copy of each part that is read, because
// the parts of a file are read twice: for their description, and for the stream.
type readOnly struct {
	store.Store
	copies store.Store
	// fetched is called with the size of each piece of a part that has arrived.
	fetched func(bytes int)
}

// Put implements store.Store.
func (readOnly) Put(context.Context, string, io.Reader) error { return errReadOnly }

// Delete implements store.Store.
func (readOnly) Delete(context.Context, string) error { return errReadOnly }

// Clean implements store.Store.
func (readOnly) Clean(context.Context, time.Duration) error { return errReadOnly }

// Get implements store.Store.
func (s readOnly) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if !archive.IsPart(name) {
		return s.Store.Get(ctx, name, offset, length)
	}
	if r, err := s.copies.Get(ctx, name, offset, length); !errors.Is(err, store.ErrNotFound) {
		return r, err
	}
	body, err := s.Store.Get(ctx, name, 0, -1)
	if err != nil {
		return nil, err
	}
	err = s.copies.Put(ctx, name, counting{body, s.fetched})
	if errors.Is(err, store.ErrExists) { // another reader was faster
		err = nil
	}
	if err = errors.Join(err, body.Close()); err != nil {
		return nil, err
	}
	return s.copies.Get(ctx, name, offset, length)
}

type counting struct {
	io.Reader
	add func(bytes int)
}

func (c counting) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.add(n)
	return n, err
}
