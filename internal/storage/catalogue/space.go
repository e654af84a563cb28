package catalogue

import (
	"io"

	"kingbus/internal/base/ephemeral"
)

// space has the bytes of a piece: ephemeral.File or *memory.
type space interface {
	io.ReaderAt
	io.Closer
}

func inMemory(p *piece) bool {
	_, is := p.data.(*memory)
	return is
}

func onDisk(p *piece) bool {
	_, is := p.data.(ephemeral.File)
	return is
}

const (
	// memoryPieces limits the memory, in pieces of the usual size.
	memoryPieces = 3
	// blockSize is the size in bytes of a block of memory.
	blockSize = 256 << 10
	// maxInMemory and maxOnDisk limit the number of pieces. Even that of a tiny file needs a whole block, or a file
	// descriptor.
	maxInMemory, maxOnDisk = 16, 512
)

// count returns the number of pieces in one kind of space.
func (c *cache) count(kind func(*piece) bool) (n int) {
	for _, p := range c.stored {
		if kind(p) {
			n++
		}
	}
	return n
}

// roomInMemory removes pieces from the memory until a new one fits. They must be needed later than a piece at the
// given distance. It returns false if there are too few.
func (c *cache) roomInMemory(size uint64, after int) bool {
	for c.held+size > memoryPieces*c.piece || c.count(inMemory) >= maxInMemory {
		if !c.evict(after, inMemory) {
			return false
		}
	}
	return true
}

// roomOnDisk is roomInMemory for the disk.
func (c *cache) roomOnDisk(size uint64, after int) bool {
	for limit := c.limit(); c.size+size > limit || c.count(onDisk) >= maxOnDisk; {
		if !c.evict(after, onDisk) {
			return false
		}
	}
	return true
}

// memory is a space of equal blocks. Only bytes that were written can be read.
type memory struct{ blocks [][]byte }

// newMemory returns a space of at least that size. It takes spare blocks first.
func (c *cache) newMemory(size uint64) *memory {
	m := &memory{make([][]byte, (size+blockSize-1)/blockSize)}
	n := copy(m.blocks, c.spare)
	clear(c.spare[:n])
	c.spare = c.spare[n:]
	return m
}

// at returns the rest of the block at an offset, to be filled.
func (m *memory) at(offset uint64) []byte {
	block := &m.blocks[offset/blockSize]
	if *block == nil {
		*block = make([]byte, blockSize)
	}
	return (*block)[offset%blockSize:]
}

// ReadAt implements io.ReaderAt.
func (m *memory) ReadAt(b []byte, at int64) (n int, err error) {
	for n < len(b) {
		block, from := (at+int64(n))/blockSize, (at+int64(n))%blockSize
		n += copy(b[n:], m.blocks[block][from:])
	}
	return n, nil
}

// Close implements io.Closer.
func (m *memory) Close() error { return nil }
