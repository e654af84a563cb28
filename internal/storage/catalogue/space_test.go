package catalogue

import (
	"slices"
	"testing"

	"kingbus/internal/mysql/binlog"
)

// TestSmallFiles: each piece needs a block of memory or a file descriptor, however small it is.
func TestSmallFiles(t *testing.T) {
	for _, alone := range []bool{true, false} {
		inBubble(t, func(t *testing.T) {
			r, most := newRig(t), maxInMemory
			if !alone {
				most = maxOnDisk
			}
			for range most + 10 {
				r.file(10)
			}
			r.upload(r.names[:len(r.names)-1]...)
			r.purge(r.last())
			r.open(1000)
			c, first := r.Archived.cache, binlog.Position{File: r.names[0], Pos: binlog.MagicSize}
			kind := inMemory
			if !alone {
				kind = onDisk
				other := r.seek(first.File, first.Pos)
				defer other.Close()
			}
			r.check(r.seek(first.File, first.Pos), first, nil)
			c.mu.Lock()
			defer c.mu.Unlock()
			kept := slices.DeleteFunc(slices.Clone(c.stored), func(p *piece) bool { return !kind(p) })
			if len(kept) != most {
				t.Errorf("alone %v: the cache has %d pieces, want %d", alone, len(kept), most)
			}
		})
	}
}
