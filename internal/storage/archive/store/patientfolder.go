package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path"
	"slices"
	"sync"
	"syscall"
	"time"

	"kingbus/internal/base/notify"
)

// ErrRepeat is returned by Put after Outlast, if an outage has ended the write of a body that cannot seek. The
// object may exist. Otherwise, call Put again with a new body.
var ErrRepeat = errors.New("an outage has interrupted the write")

var errUnmounted = errors.New("it has vanished, or has become empty: mount it again")

// outages are the errors of a network filesystem whose server is down.
var outages = []error{
	errUnmounted, syscall.EIO, syscall.ESTALE, syscall.ETIMEDOUT, syscall.EAGAIN, syscall.ENOTCONN,
	syscall.ECONNABORTED, syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EHOSTDOWN, syscall.EHOSTUNREACH,
	syscall.ENETDOWN, syscall.ENETUNREACH,
}

func isOutage(err error) bool {
	return slices.ContainsFunc(outages, func(outage error) bool { return errors.Is(err, outage) })
}

const outagePause = 2 * time.Second

// patientFolder repeats Put, Get and List during an outage of a directory.
type patientFolder struct {
	Store
	dir      string
	patience *Patience
	// interrupted has the time of the first ErrRepeat, by the name of the object.
	interrupted sync.Map
}

// mounted returns an error if the directory had files, and has none now. An empty mount point must get no objects,
// and does not prove that one is missing.
func (f *patientFolder) mounted() error {
	d, err := os.Open(f.dir)
	if err == nil {
		_, err = d.Readdirnames(1)
		_ = d.Close() // only read
	}
	switch {
	case err == nil:
		f.patience.hadFiles.Store(true)
	case f.patience.hadFiles.Load() && (errors.Is(err, io.EOF) || errors.Is(err, os.ErrNotExist)):
		return fmt.Errorf("the archive's directory %s: %w", f.dir, errUnmounted)
	}
	return nil // the operation explains other errors
}

// do calls try until no outage disturbs it, or until the patience ends.
func (f *patientFolder) do(ctx context.Context, try func() error) error {
	for began, failed := time.Now(), false; ; failed = true {
		err := f.mounted()
		if err == nil {
			err = try()
			if gone := f.mounted(); err != nil && gone != nil {
				err = gone
			}
		}
		if err == nil && failed {
			f.patience.Recovered()
		}
		if !isOutage(err) || ctx.Err() != nil || !f.patience.Waits(began, err) {
			return err
		}
		notify.Pause(ctx, outagePause)
	}
}

func (f *patientFolder) Put(ctx context.Context, name string, body io.Reader) error {
	var failure error
	var failed time.Time
	err := f.do(ctx, func() error {
		if failure != nil {
			return f.putAgain(ctx, name, body)
		}
		failure = f.Store.Put(ctx, name, body)
		failed = time.Now()
		return failure
	})
	if errors.Is(err, ErrRepeat) {
		since, _ := f.interrupted.LoadOrStore(name, failed)
		if !f.patience.Waits(since.(time.Time), failure) {
			return failure
		}
	} else if _, was := f.interrupted.LoadAndDelete(name); was && err == nil {
		f.patience.Recovered()
	}
	return err
}

func (f *patientFolder) putAgain(ctx context.Context, name string, body io.Reader) error {
	again, can := body.(io.Seeker)
	if !can {
		return ErrRepeat
	}
	if _, err := again.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if err := f.Store.Put(ctx, name, body); !errors.Is(err, ErrExists) {
		return err
	}
	// The failed write has published the file.
	root, err := os.OpenRoot(f.dir)
	if err != nil {
		return err
	}
	return errors.Join(syncFolder(root, path.Dir(name)), root.Close())
}

func (f *patientFolder) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		last := after
		err := f.do(ctx, func() error {
			for o, err := range f.Store.List(ctx, prefix, last) {
				if err != nil || !yield(o, nil) {
					return err
				}
				last = o.Name
			}
			return f.mounted()
		})
		if err != nil {
			yield(Object{}, err)
		}
	}
}

func (f *patientFolder) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	r := &patientReader{ctx: ctx, from: f, name: name, at: offset, left: length}
	if err := f.do(ctx, r.open); err != nil {
		return nil, err
	}
	return r, nil
}

// patientReader opens its file again after an outage.
type patientReader struct {
	io.ReadCloser
	ctx      context.Context
	from     *patientFolder
	name     string
	at, left int64 // a negative left means up to the end
}

func (r *patientReader) open() error {
	body, err := r.from.Store.Get(r.ctx, r.name, r.at, r.left)
	if err != nil {
		return err
	}
	if r.ReadCloser != nil {
		_ = r.Close() // it has failed already
	}
	r.ReadCloser = body
	return nil
}

func (r *patientReader) Read(p []byte) (n int, err error) {
	read := func() (err error) {
		n, err = r.ReadCloser.Read(p)
		r.at += int64(n)
		r.left -= int64(n)
		if n > 0 {
			return nil // an error comes again
		}
		return err
	}
	if err = read(); isOutage(err) {
		err = r.from.do(r.ctx, func() error {
			if err := r.open(); err != nil {
				return err
			}
			return read()
		})
	}
	return n, err
}
