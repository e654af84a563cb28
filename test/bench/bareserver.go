package bench

import (
	"context"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// hugePage is the size of a buffer for direct I/O.
const hugePage = 2 << 20

// mapHugePages returns n such buffers in one piece. The caller must unmap it.
func mapHugePages(n int) ([]byte, error) {
	b, err := unix.Mmap(-1, 0, n*hugePage, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err == nil {
		_ = unix.Madvise(b, unix.MADV_HUGEPAGE) // as in a node; it only makes the requests larger
	}
	return b, err
}

// bareServe records how fast a minimal server sends a new file of a size from the disk. It reads one buffer
// while it computes the checksum of the other, and sends that. It copies and decodes nothing.
func (b *bench) bareServe(ctx context.Context, name string, size int64) (err error) {
	path := b.newDir("plain")
	defer func() { err = errors.Join(err, os.Remove(path)) }()
	if err := writeSynced(ctx, path, size, writing{}); err != nil {
		return err
	}
	server, client, err := connected(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	var g errgroup.Group
	g.Go(func() error { return errors.Join(sendDirect(ctx, server, path, size), server.Close()) })
	buf := make([]byte, readerBuffer)
	for n, got := 0, int64(0); got < size && err == nil; got += int64(n) {
		n, err = client.Read(buf)
	}
	b.figures.add(name, mbPerSec, float64(size)/1e6/time.Since(began).Seconds())
	return errors.Join(err, client.Close(), g.Wait())
}

// sendDirect sends a file past the page cache.
func sendDirect(ctx context.Context, to io.Writer, path string, size int64) (err error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	buffers, err := mapHugePages(2)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unix.Munmap(buffers)) }()
	filled := make(chan []byte)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer close(filled)
		for i := 0; size > 0; i = 1 - i {
			buf := buffers[i*hugePage:][:hugePage]
			n, err := f.Read(buf)
			if err != nil {
				return err
			}
			select {
			case filled <- buf[:n]:
			case <-ctx.Done():
				return ctx.Err()
			}
			size -= int64(n)
		}
		return nil
	})
	g.Go(func() error {
		checked := io.MultiWriter(crc32.New(crc32.MakeTable(crc32.Castagnoli)), to)
		for buf := range filled {
			if _, err := checked.Write(buf); err != nil {
				return err
			}
		}
		return nil
	})
	return g.Wait()
}
