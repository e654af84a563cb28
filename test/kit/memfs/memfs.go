// Package memfs is a filesystem in memory for tests. It can lose power, tear writes, fail syncs and run
// out of space.
package memfs

import (
	"errors"
	"io"
	iofs "io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"kingbus/internal/raftlog/vfs"
)

// FS is a filesystem in memory for tests, with injected failures: see Fail, SetLimit, Flip, Crash
// and Kill.
//
// For every file and folder, FS keeps the live state, which reads return, the durable state, and
// the unsynced changes that lead from the durable state to the live one. Folders are durable as
// soon as MkdirAll has created them.
type FS struct {
	mu     sync.Mutex
	rng    *rand.Rand
	dirs   map[string]*memDir
	locks  map[string]bool
	limit  int64 // limit for the total size of all files; negative means no limit
	faults []*fault
}

type memDir struct {
	live, durable map[string]*inode
	pending       []dirChange
}

// dirChange makes name point to node, or removes name if node is nil. For a rename it also removes
// from, in the same step.
type dirChange struct {
	name, from string
	node       *inode
}

func (c dirChange) apply(names map[string]*inode) {
	if c.from != "" {
		delete(names, c.from)
	}
	if c.node == nil {
		delete(names, c.name)
	} else {
		names[c.name] = c.node
	}
}

type inode struct {
	live, durable sparse
	pending       []change
	lost          bool // a failed sync has lost changes: durable and pending no longer lead to live
	bad           badBlocks
}

// change is a write at off, or sets the length of the file to off.
type change struct {
	off     int64
	data    sparse
	resizes bool
}

func (c change) apply(to sparse) sparse {
	if c.resizes {
		return to.resize(c.off)
	}
	return to.write(c.off, c.data)
}

// New returns an empty filesystem. The seed decides how much of a failing write is written.
func New(seed uint64) *FS {
	return &FS{
		rng:   rand.New(rand.NewPCG(seed, 0)),
		dirs:  map[string]*memDir{".": newMemDir(), "/": newMemDir()},
		locks: map[string]bool{},
		limit: -1,
	}
}

var _ vfs.FS = (*FS)(nil)

func newMemDir() *memDir {
	return &memDir{live: map[string]*inode{}, durable: map[string]*inode{}}
}

func pathError(op, name string, err error) error {
	return &iofs.PathError{Op: op, Path: name, Err: err}
}

// locate returns the folder and the base name of a path. The caller holds mu.
func (m *FS) locate(op, name string) (*memDir, string, error) {
	dir, base := filepath.Split(filepath.Clean(name))
	d := m.dirs[filepath.Clean(dir)]
	if d == nil {
		return nil, "", pathError(op, name, iofs.ErrNotExist)
	}
	return d, base, nil
}

// Create creates a file; see [vfs.FS].
func (m *FS) Create(name string) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.fault(OpCreate); err != nil {
		return nil, pathError("create", name, err)
	}
	d, base, err := m.locate("create", name)
	if err != nil {
		return nil, err
	}
	if d.live[base] != nil {
		return nil, pathError("create", name, iofs.ErrExist)
	}
	node := &inode{}
	d.change(dirChange{name: base, node: node})
	return &memFile{m: m, node: node, name: name, writable: true}, nil
}

func (d *memDir) change(c dirChange) {
	c.apply(d.live)
	d.pending = append(d.pending, c)
}

// Open opens a file for reading; see [vfs.FS].
func (m *FS) Open(name string) (vfs.File, error) { return m.open(name, false) }

// OpenWrite opens a file for reading and writing; see [vfs.FS].
func (m *FS) OpenWrite(name string) (vfs.File, error) { return m.open(name, true) }

func (m *FS) open(name string, writable bool) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.fault(OpOpen); err != nil {
		return nil, pathError("open", name, err)
	}
	d, base, err := m.locate("open", name)
	if err != nil {
		return nil, err
	}
	node := d.live[base]
	if node == nil {
		return nil, pathError("open", name, iofs.ErrNotExist)
	}
	return &memFile{m: m, node: node, name: name, writable: writable}, nil
}

// Remove removes a file; see [vfs.FS].
func (m *FS) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.fault(OpRemove); err != nil {
		return pathError("remove", name, err)
	}
	d, base, err := m.locate("remove", name)
	if err != nil {
		return err
	}
	if d.live[base] == nil {
		return pathError("remove", name, iofs.ErrNotExist)
	}
	d.change(dirChange{name: base})
	return nil
}

// Rename renames a file within its folder; see [vfs.FS].
func (m *FS) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.fault(OpRename); err != nil {
		return pathError("rename", from, err)
	}
	d, a, err := m.locate("rename", from)
	if err != nil {
		return err
	}
	d2, b, err := m.locate("rename", to)
	if err != nil {
		return err
	}
	if d != d2 {
		return pathError("rename", to, errors.New("memfs does not support renaming into another folder"))
	}
	node := d.live[a]
	if node == nil {
		return pathError("rename", from, iofs.ErrNotExist)
	}
	d.change(dirChange{name: b, from: a, node: node})
	return nil
}

// ReadDir lists a folder; see [vfs.FS].
func (m *FS) ReadDir(dir string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir = filepath.Clean(dir)
	d := m.dirs[dir]
	if d == nil {
		return nil, pathError("readdir", dir, iofs.ErrNotExist)
	}
	names := slices.Collect(maps.Keys(d.live))
	for other := range m.dirs {
		if filepath.Dir(other) == dir && other != dir {
			names = append(names, filepath.Base(other))
		}
	}
	slices.Sort(names)
	return names, nil
}

// MkdirAll creates a folder; see [vfs.FS].
func (m *FS) MkdirAll(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for dir = filepath.Clean(dir); m.dirs[dir] == nil; dir = filepath.Dir(dir) {
		m.dirs[dir] = newMemDir()
	}
	return nil
}

// SyncDir syncs a folder; see [vfs.FS].
func (m *FS) SyncDir(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	d := m.dirs[filepath.Clean(dir)]
	if d == nil {
		return pathError("sync", dir, iofs.ErrNotExist)
	}
	if err := m.fault(OpSyncDir); err != nil {
		return pathError("sync", dir, err)
	}
	for _, c := range d.pending {
		c.apply(d.durable)
	}
	d.pending = nil
	return nil
}

// Lock takes a lock among the users of this FS; see [vfs.FS]. It creates no file.
func (m *FS) Lock(name string) (io.Closer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name = filepath.Clean(name)
	if m.locks[name] {
		return nil, pathError("lock", name, vfs.ErrLocked)
	}
	m.locks[name] = true
	return &memLock{m: m, name: name}, nil
}

type memLock struct {
	m    *FS
	name string
	once sync.Once
}

func (l *memLock) Close() error {
	l.once.Do(func() {
		l.m.mu.Lock()
		defer l.m.mu.Unlock()
		delete(l.m.locks, l.name)
	})
	return nil
}

// Space returns what SetLimit has left. Without a limit, 1 TiB is free. See [vfs.FS].
func (m *FS) Space(string) (vfs.Space, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.limit < 0 {
		return vfs.Space{Free: 1 << 40, Total: 1 << 40}, nil
	}
	return vfs.Space{Free: uint64(max(0, m.limit-m.used())), Total: uint64(m.limit)}, nil
}

// used returns the size of all files in bytes. The caller holds mu.
func (m *FS) used() (n int64) {
	for _, d := range m.dirs {
		for _, node := range d.live {
			n += node.live.size
		}
	}
	return n
}

type memFile struct {
	m        *FS
	node     *inode
	name     string
	writable bool
	closed   bool
}

// begin checks a call, and returns its injected failure if there is one. The caller holds m.mu.
func (f *memFile) begin(op Op, name string) error {
	if f.closed {
		return pathError(name, f.name, iofs.ErrClosed)
	}
	if !f.writable && (op == OpWrite || op == OpTruncate) {
		return pathError(name, f.name, syscall.EBADF)
	}
	if err := f.m.fault(op); err != nil {
		return pathError(name, f.name, err)
	}
	return nil
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.begin(OpRead, "read"); err != nil {
		return 0, err
	}
	if off < 0 {
		return 0, pathError("read", f.name, syscall.EINVAL)
	}
	if off >= f.node.live.size {
		return 0, io.EOF
	}
	if f.node.bad.touches(off, int64(len(p))) {
		return 0, pathError("read", f.name, syscall.EIO)
	}
	n := f.node.live.read(p, off)
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) WriteAt(p []byte, off int64) (int, error) { return f.WritevAt([][]byte{p}, off) }

func (f *memFile) WritevAt(bufs [][]byte, off int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	size := int64(0)
	for _, b := range bufs {
		size += int64(len(b))
	}
	err := f.begin(OpWrite, "write")
	if err != nil && (f.closed || !f.writable) {
		return 0, err
	}
	if !f.node.bad.write(off, size) {
		return 0, pathError("write", f.name, syscall.EIO)
	}
	if err != nil { // an injected failure still writes a part
		size = f.m.rng.Int64N(size + 1)
	} else if m := f.m; m.limit >= 0 {
		grow := off + size - f.node.live.size
		if room := max(0, m.limit-m.used()); grow > room {
			size = max(0, size-(grow-room))
			err = pathError("write", f.name, syscall.ENOSPC)
		}
	}
	if size > 0 {
		f.node.write(off, size, bufs)
	}
	return int(size), err
}

// write writes the first size bytes of the buffers.
func (n *inode) write(off, size int64, bufs [][]byte) {
	at, end := off, off+size
	for _, b := range bufs {
		b = b[:min(int64(len(b)), end-at)]
		n.live = n.live.write(at, newSparse(b))
		at += int64(len(b))
	}
	n.pending = append(n.pending, change{off: off, data: n.live.slice(off, end)})
}

func (f *memFile) SyncData() error { return f.Sync() }

func (f *memFile) Sync() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.begin(OpSync, "sync"); err != nil {
		if !f.closed {
			// The pages are marked clean, although their data is lost.
			f.node.lost = f.node.lost || len(f.node.pending) > 0
			f.node.pending = nil
		}
		return err
	}
	f.node.sync()
	return nil
}

func (n *inode) sync() {
	state := n.live
	if n.lost {
		state = n.onDisk()
	}
	n.durable, n.pending = state.shared(), nil
}

// onDisk returns the durable state with the unsynced changes.
func (n *inode) onDisk() sparse {
	c := n.durable
	for _, ch := range n.pending {
		c = ch.apply(c)
	}
	return c
}

func (f *memFile) Truncate(size int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.begin(OpTruncate, "truncate"); err != nil {
		return err
	}
	if !f.node.bad.truncate(size) {
		return pathError("truncate", f.name, syscall.EIO)
	}
	c := change{off: size, resizes: true}
	f.node.live = c.apply(f.node.live)
	f.node.pending = append(f.node.pending, c)
	return nil
}

func (f *memFile) Size() (int64, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.closed {
		return 0, pathError("stat", f.name, iofs.ErrClosed)
	}
	return f.node.live.size, nil
}

// DropCache makes reads return the durable state and the unsynced changes. Changes that a
// failed sync lost are gone.
func (f *memFile) DropCache() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.closed {
		return pathError("fadvise", f.name, iofs.ErrClosed)
	}
	if n := f.node; n.lost {
		n.live, n.lost = n.onDisk().shared(), false
	}
	return nil
}

func (f *memFile) Close() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.closed {
		return pathError("close", f.name, iofs.ErrClosed)
	}
	f.closed = true
	return nil
}
