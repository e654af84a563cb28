//go:build !linux

package vfs

import "errors"

// kingbus runs on Linux. These functions only let it build elsewhere, and its tools read files
// there.

func (f *osFile) WritevAt(bufs [][]byte, off int64) (total int, err error) {
	for _, b := range bufs {
		n, err := f.WriteAt(b, off+int64(total))
		total += n
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

func (f *osFile) SyncData() error { return f.wrap("sync", f.Sync()) }

func (f *osFile) DropCache() error { return nil }

func space(string) (Space, error) { return Space{}, errors.ErrUnsupported }

// direct stands for writes past the page cache, which only Linux has.
type direct struct{}

func (*direct) close() {}
