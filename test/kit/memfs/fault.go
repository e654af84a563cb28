package memfs

import (
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
)

// Op is a kind of call for [FS.Fail].
type Op int

// The calls that can fail. OpSync is Sync and SyncData of a file.
const (
	OpCreate Op = iota
	OpOpen
	OpRemove
	OpRename
	OpSyncDir
	OpRead
	OpWrite
	OpSync
	OpTruncate
)

type fault struct {
	op    Op
	after int
	err   error
}

// Fail makes the nth call of op from now on fail once, with err wrapped in an fs.PathError. 1 is
// the next call. A failing write still writes a part. After a failed sync, the unsynced changes of
// the file can still be read but never become durable, and the next sync succeeds. Linux does the
// same.
func (m *FS) Fail(op Op, nth int, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults = append(m.faults, &fault{op: op, after: nth, err: err})
}

// ClearFaults cancels every Fail that has not happened yet.
func (m *FS) ClearFaults() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults = nil
}

// fault counts a call, and returns its injected error, if any. The caller holds mu.
func (m *FS) fault(op Op) (err error) {
	m.faults = slices.DeleteFunc(m.faults, func(f *fault) bool {
		if f.op != op {
			return false
		}
		f.after--
		if f.after == 0 {
			err = f.err
		}
		return f.after <= 0
	})
	return err
}

// SetLimit sets the size of the disk, for all files together. A write beyond it writes what fits
// and fails with ENOSPC. A negative size means no limit.
func (m *FS) SetLimit(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.limit = bytes
}

// SyncAll makes everything durable, as the operating system does after some time.
func (m *FS) SyncAll() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, d := range m.dirs {
		for _, c := range d.pending {
			c.apply(d.durable)
		}
		d.pending = nil
		for _, node := range d.live {
			node.sync()
		}
	}
}

// Flip inverts one bit of a file on disk, after making the file durable. Bit 0 is the lowest bit of
// the first byte. Flip reports whether the file has that bit.
func (m *FS) Flip(name string, bit int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, base, err := m.locate("flip", name)
	if err != nil || d.live[base] == nil {
		return false
	}
	node := d.live[base]
	node.sync()
	at, mask := bit/8, byte(1)<<(bit%8)
	if at < 0 || at >= node.live.size {
		return false
	}
	flip := func(s sparse) sparse {
		var b [1]byte
		if at >= s.size {
			return s
		}
		s.read(b[:], at)
		b[0] ^= mask
		return s.write(at, newSparse(b[:])).shared()
	}
	node.live, node.durable = flip(node.live), flip(node.durable)
	return true
}

// badBlock is the size of the blocks that Spoil makes unreadable.
const badBlock = 4 << 10

// badBlocks has the blocks of a file that cannot be read, by offset. The value is true if they
// cannot be written either.
type badBlocks map[int64]bool

// Spoil makes the block of a file that holds the offset off unreadable, as a bad sector does. Reads
// of it fail with EIO, and so do writes of a part of it, because they have to read the rest. A write
// of the whole block repairs it, unless dead is set. Then it fails, too.
func (m *FS) Spoil(name string, off int64, dead bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if d, base, err := m.locate("spoil", name); err == nil && d.live[base] != nil {
		node := d.live[base]
		if node.bad == nil {
			node.bad = badBlocks{}
		}
		node.bad[off-off%badBlock] = dead
	}
}

func (b badBlocks) touches(off, size int64) bool {
	for at := range b {
		if at < off+size && off < at+badBlock {
			return true
		}
	}
	return false
}

// write returns false if a write fails because of a bad block.
func (b badBlocks) write(off, size int64) bool {
	for at, dead := range b {
		if at >= off+size || off >= at+badBlock {
			continue
		}
		if dead || off > at || off+size < at+badBlock {
			return false
		}
		delete(b, at)
	}
	return true
}

// truncate returns false if a file cannot end at size, because a part of a bad block would stay.
func (b badBlocks) truncate(size int64) bool {
	maps.DeleteFunc(b, func(at int64, _ bool) bool { return at >= size })
	return !b.touches(size, 1)
}

// sector is the largest piece that a disk writes completely or not at all. Crash also tears
// sectors.
const sector = 512

// Crash returns the filesystem as a power loss may leave it now. m itself does not change. The seed
// decides for each change, or each sector of it, whether it survives if it was not synced. With
// seed 0 no such change survives. The new filesystem has no locks, faults or limit.
func (m *FS) Crash(seed uint64) *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := crash{rng: rand.New(rand.NewPCG(seed, 1)), nodes: map[*inode]*inode{}}
	if seed != 0 {
		c.style = keepEverything + c.rng.IntN(4)
	}
	out := New(seed)
	dirs := make([]string, 0, len(m.dirs))
	for name := range m.dirs {
		dirs = append(dirs, name)
	}
	slices.Sort(dirs) // walk the names in order, because the order of a map is random
	for _, name := range dirs {
		out.dirs[filepath.Clean(name)] = c.dir(m.dirs[name])
	}
	return out
}

// crash is the state during one call of Crash.
type crash struct {
	rng   *rand.Rand
	style int
	nodes map[*inode]*inode // copies of files, by the original file
}

// Which unsynced changes survive a crash.
const (
	keepNothing = iota
	keepEverything
	keepBeginning
	keepSomeChanges
	keepSomeSectors
)

func (c *crash) dir(d *memDir) *memDir {
	names := map[string]*inode{}
	for name, node := range d.durable {
		names[name] = node
	}
	cut := c.cut(len(d.pending))
	for i, ch := range d.pending {
		if c.keeps(i, cut) {
			ch.apply(names)
		}
	}
	sorted := make([]string, 0, len(names))
	for name := range names {
		sorted = append(sorted, name)
	}
	slices.Sort(sorted)
	out := newMemDir()
	for _, name := range sorted {
		node := c.node(names[name])
		out.live[name], out.durable[name] = node, node
	}
	return out
}

func (c *crash) node(n *inode) *inode {
	if done := c.nodes[n]; done != nil {
		return done
	}
	b := n.durable
	cut := c.cut(len(n.pending))
	for i, ch := range n.pending {
		switch {
		case c.style == keepSomeSectors && !ch.resizes:
			b = c.tear(b, ch)
		case c.style == keepBeginning && i == cut && !ch.resizes: // a part of the last write
			if ch.data = ch.data.slice(0, c.rng.Int64N(ch.data.size)); ch.data.size > 0 {
				b = ch.apply(b)
			}
		case c.keeps(i, cut):
			b = ch.apply(b)
		}
	}
	out := &inode{live: b.shared(), durable: b.shared(), bad: maps.Clone(n.bad)}
	c.nodes[n] = out
	return out
}

// cut chooses how many of n changes survive with keepBeginning.
func (c *crash) cut(n int) int {
	if n == 0 {
		return 0
	}
	return c.rng.IntN(n + 1)
}

func (c *crash) keeps(i, cut int) bool {
	switch c.style {
	case keepNothing:
		return false
	case keepEverything:
		return true
	case keepBeginning:
		return i < cut
	}
	return c.rng.IntN(2) == 0
}

// tear keeps some sectors of a write, loses some, and tears some at any byte. Where the file was to
// grow, a lost sector may hold anything: a filesystem that does not write data before metadata
// shows what the disk held before.
func (c *crash) tear(b sparse, ch change) sparse {
	for from := int64(0); from < ch.data.size; {
		off := ch.off + from
		n := min(ch.data.size-from, sector-off%sector)
		part := ch.data.slice(from, from+n)
		switch c.rng.IntN(8) {
		case 0, 1, 2, 3:
			b = b.write(off, part)
		case 4:
			if torn := part.slice(0, c.rng.Int64N(n)); torn.size > 0 {
				b = b.write(off, torn)
			}
		case 5:
			if off >= b.size {
				noise := make([]byte, n)
				for i := range noise {
					noise[i] = byte(c.rng.Uint32())
				}
				b = b.write(off, newSparse(noise))
			}
		case 6:
			if off+n > b.size {
				b = b.resize(off + n)
			}
		}
		from += n
	}
	return b
}

// Kill returns the filesystem as the next process finds it if this one is killed now. Everything
// written is there, and what was not synced is still unsynced. m itself does not change, and later
// changes of m do not show in the new filesystem, which has no locks, faults or limit.
func (m *FS) Kill(seed uint64) *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	nodes := map[*inode]*inode{nil: nil} // nil if the name was removed
	clone := func(n *inode) *inode {
		if c, done := nodes[n]; done {
			return c
		}
		c := &inode{
			live:    n.live.shared(),
			durable: n.durable,
			pending: slices.Clone(n.pending),
			lost:    n.lost,
		}
		nodes[n] = c
		return c
	}
	out := New(seed)
	for name, d := range m.dirs {
		o := newMemDir()
		for file, n := range d.live {
			o.live[file] = clone(n)
		}
		for file, n := range d.durable {
			o.durable[file] = clone(n)
		}
		for _, c := range d.pending {
			c.node = clone(c.node)
			o.pending = append(o.pending, c)
		}
		out.dirs[name] = o
	}
	return out
}
