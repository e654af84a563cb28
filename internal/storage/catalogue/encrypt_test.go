package catalogue

import (
	"slices"
	"testing"
	"testing/synctest"

	"kingbus/internal/mysql/binlog"
	"kingbus/test/kit/keytest"
)

// TestEncryptedCache: readers get the same bytes from the cache, and its files have them only without encryption.
func TestEncryptedCache(t *testing.T) {
	for _, encrypt := range []bool{false, true} {
		inBubble(t, func(t *testing.T) {
			r, dir := newRig(t), t.TempDir()
			r.file(slices.Repeat([]int{10_000}, 50)...)
			r.file(10)
			name := r.names[0]
			r.upload(name)
			r.purge(r.last())
			a, err := OpenArchive(Config{
				Stream: r.stream, Archive: r.archive, Dir: dir, Encrypt: encrypt, piece: 64 << 10,
			})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = a.Close() })
			r.Catalogue = Catalogue{Stream: r.stream, Archived: a}
			places := r.boundaries(name)
			from := binlog.Position{File: name, Pos: places[len(places)/2]} // such a reader uses the disk
			r.check(r.seek(from.File, from.Pos), from, nil)
			synctest.Wait()
			if found := keytest.Grep(t, dir, string(r.data[name][from.Pos:][:19])); (found == nil) != encrypt {
				t.Errorf("with encryption %v, the event is in %q", encrypt, found)
			}
		})
	}
}
