package memfs

import "kingbus/internal/raftlog/vfs"

// Paused is a disk that is slow or hangs when a log writes entries.
type Paused struct {
	vfs.FS
	// Pause is called before each call of WritevAt, which a log uses only for entries. It may block. nil
	// means no pause.
	Pause func()
}

// Create implements vfs.FS.
func (p Paused) Create(name string) (vfs.File, error) { return p.wrap(p.FS.Create(name)) }

// OpenWrite implements vfs.FS.
func (p Paused) OpenWrite(name string) (vfs.File, error) { return p.wrap(p.FS.OpenWrite(name)) }

func (p Paused) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil || p.Pause == nil {
		return f, err
	}
	return pausedFile{f, p.Pause}, nil
}

type pausedFile struct {
	vfs.File
	pause func()
}

func (f pausedFile) WritevAt(bufs [][]byte, off int64) (int, error) {
	f.pause()
	return f.File.WritevAt(bufs, off)
}
