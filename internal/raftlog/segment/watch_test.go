package segment

import (
	"testing"

	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/seed"
)

// watched calls before ahead of every change of the disk.
type watched struct {
	*memfs.FS
	before func()
}

func (w watched) Create(name string) (vfs.File, error) {
	w.before()
	f, err := w.FS.Create(name)
	return watchedFile{f, w.before}, err
}

func (w watched) OpenWrite(name string) (vfs.File, error) {
	f, err := w.FS.OpenWrite(name)
	return watchedFile{f, w.before}, err
}

func (w watched) Remove(name string) error     { w.before(); return w.FS.Remove(name) }
func (w watched) Rename(from, to string) error { w.before(); return w.FS.Rename(from, to) }
func (w watched) SyncDir(dir string) error     { w.before(); return w.FS.SyncDir(dir) }

type watchedFile struct {
	vfs.File
	before func()
}

func (f watchedFile) WriteAt(p []byte, off int64) (int, error) { return f.WritevAt([][]byte{p}, off) }
func (f watchedFile) WritevAt(bufs [][]byte, off int64) (int, error) {
	f.before()
	return f.File.WritevAt(bufs, off)
}
func (f watchedFile) SyncData() error           { f.before(); return f.File.SyncData() }
func (f watchedFile) Sync() error               { f.before(); return f.File.Sync() }
func (f watchedFile) Truncate(size int64) error { f.before(); return f.File.Truncate(size) }

// crashes runs do, and returns what a power failure may leave at any moment of it, several times
// each.
func crashes(t testing.TB, fs *memfs.FS, do func(fs vfs.FS)) (after []*memfs.FS) {
	t.Helper()
	moments, first := 0, seed.Of(t)
	cut := func() {
		after = append(after, fs.Crash(0))
		for i := range uint64(24) {
			after = append(after, fs.Crash((first+i)*uint64(1+moments)))
		}
		moments++
	}
	do(watched{fs, cut})
	cut()
	if moments < 3 {
		t.Fatalf("the disk was changed %d times, want more", moments-1)
	}
	return after
}
