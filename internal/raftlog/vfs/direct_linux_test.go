package vfs

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"kingbus/test/kit/need"
	"kingbus/test/kit/seed"
)

// TestDirect: large writes, mixed with small ones, leave what was written. It is the same if the
// filesystem refuses direct writes.
func TestDirect(t *testing.T) {
	for name, prepare := range map[string]func(*direct){
		"direct":                         func(*direct) {},
		"refused when the file opens":    func(d *direct) { d.refused = true },
		"refused when the write happens": func(d *direct) { d.buf = d.buf[1 : 1+2*hugePage] }, // an odd address
	} {
		t.Run(name, func(t *testing.T) {
			f := createDirect(t)
			prepare(&f.direct)
			rng := seed.Rand(t)
			data := randomData(2*hugePage + 5*blockSize)
			var want []byte
			for i := range 15 {
				size := rng.IntN(len(data))
				if i%3 == 0 {
					size = rng.IntN(2 * blockSize)
				}
				var bufs [][]byte
				for rest := data[len(data)-size:]; len(rest) > 0; {
					n := rng.IntN(min(len(rest), 1<<20) + 1)
					bufs, rest = append(bufs, rest[:n]), rest[n:]
				}
				off := rng.IntN(min(len(want), hugePage) + 1)
				n, err := f.WritevAt(bufs, int64(off))
				must(t, err)
				if n != size {
					t.Fatalf("%d bytes of %d were written", n, size)
				}
				want = append(want[:off], append(data[len(data)-size:], want[min(len(want), off+size):]...)...)
				if i%5 == 0 {
					must(t, f.SyncData(), f.DropCache())
				}
				got, err := ReadFile(OS{}, f.Name(), 1<<30)
				must(t, err)
				if !bytes.Equal(got, want) {
					t.Fatalf("after writing %d bytes at %d, the file differs", size, off)
				}
			}
		})
	}
}

// TestDirectFails: the error of an early page is returned, and no later page is written.
func TestDirectFails(t *testing.T) {
	f := createDirect(t)
	fd := f.direct.fd
	f.direct.fd = -1
	n, err := f.WritevAt([][]byte{randomData(3 * hugePage)}, blockSize-10)
	f.direct.fd = fd
	size, _ := f.Size()
	if !errors.Is(err, syscall.EBADF) || n != 10 || size != blockSize {
		t.Errorf("%d bytes were written, and the file has %d: %v", n, size, err)
	}
}

// TestReadDuringDirect: a reader with its own handle sees everything that has been appended, while
// more is being appended. The kernel reads ahead, so it has pages that direct writes then replace.
func TestReadDuringDirect(t *testing.T) {
	f := createDirect(t)
	r, err := OS{}.Open(f.Name())
	must(t, err)
	defer func() { must(t, r.Close()) }()
	data := randomData(64 << 20)
	var end atomic.Int64
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		buf := make([]byte, 300<<10)
		for at := int64(0); at < int64(len(data)); {
			p := buf[:min(int64(len(buf)), end.Load()-at)]
			if _, err := r.ReadAt(p, at); err != nil || !bytes.Equal(p, data[at:at+int64(len(p))]) {
				t.Errorf("%d bytes at %d differ from what was written: %v", len(p), at, err)
				return
			}
			at += int64(len(p))
		}
	})
	rng := seed.Rand(t)
	zeros := make([]byte, 256<<10)
	for at := 0; at < len(data); {
		n := min(len(data)-at, 1+rng.IntN(2<<20))
		bufs := [][]byte{data[at : at+n]}
		if n < 128<<10 { // small batches of the log write zeros ahead
			bufs = append(bufs, zeros)
		}
		_, err := f.WritevAt(bufs, int64(at))
		must(t, err)
		at += n
		end.Store(int64(at))
	}
}

func createDirect(t *testing.T) *osFile {
	f, err := OS{}.Create(filepath.Join(t.TempDir(), "f"))
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	file := f.(*osFile)
	if !file.direct.open(file.fd) {
		need.Lacks(t, "a temporary directory whose filesystem supports direct writes")
	}
	return file
}

func randomData(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}
