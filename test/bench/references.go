package bench

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"kingbus/internal/mysql/binlog"
	"kingbus/test/kit/child"
)

// writing is a way to write a file. The zero value writes through the page cache, and syncs at the end.
type writing struct {
	syncEvery int64 // bytes; 0 means only at the end
	flags     int   // of open(2)
}

// likeNode writes as a node does under heavy ingest: it syncs one half of the 16 MiB that may be in
// flight while the other half arrives.
var likeNode = writing{syncEvery: 8 << 20, flags: unix.O_DIRECT}

// plainFile records how fast a new file of a size is written.
func (b *bench) plainFile(ctx context.Context, name string, size int64, how writing) (err error) {
	if err := b.folder.settle(); err != nil {
		return err
	}
	path := b.newDir("plain")
	defer func() { err = errors.Join(err, os.Remove(path)) }()
	began := time.Now()
	if err := writeSynced(ctx, path, size, how); err != nil {
		return err
	}
	b.figures.add(name, mbPerSec, float64(size)/1e6/time.Since(began).Seconds())
	return nil
}

// barePack records the CPU time that only the algorithms of an archive need: the check of each event,
// compression, encryption and two checksums.
func (b *bench) barePack(src *origin) error {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return err
	}
	z, err := zstd.NewWriter(nil, zstd.WithWindowSize(2<<20), zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	var sum time.Duration
	for _, name := range src.files {
		plain, err := os.ReadFile(filepath.Join(src.dir, name))
		if err != nil {
			return err
		}
		cpu, err := cpuDuring([]int{os.Getpid()}, func() error {
			if err := checkEvents(plain[binlog.MagicSize:]); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			secret, err := age.Encrypt(sha256.New(), key.Recipient())
			if err != nil {
				return err
			}
			z.Reset(secret)
			_, err = io.MultiWriter(sha256.New(), z).Write(plain)
			return errors.Join(err, z.Close(), secret.Close())
		})
		if err != nil {
			return err
		}
		sum += cpu
	}
	b.figures.add("bare, CPU", msPerMB, milliseconds(sum)/(float64(src.bytes)/1e6))
	return nil
}

// checkEvents verifies the checksum of each event.
func checkEvents(events []byte) error {
	for len(events) > 0 {
		h, err := binlog.ParseHeader(events)
		if err != nil {
			return err
		}
		if int(h.Length) > len(events) || !binlog.VerifyChecksum(events[:h.Length]) {
			return binlog.ErrMalformed
		}
		events = events[h.Length:]
	}
	return nil
}

// writeSynced writes a new file in pieces of 2 MiB, and syncs it also at the end. With O_DIRECT, it
// leaves out a last piece that is smaller.
func writeSynced(ctx context.Context, path string, size int64, how writing) (err error) {
	if how.flags&unix.O_DIRECT != 0 {
		size -= size % hugePage
	}
	piece, err := mapHugePages(1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unix.Munmap(piece)) }()
	// A disk below may compress, or not store zeros at all.
	_, _ = mathrand.NewChaCha8([32]byte{1}).Read(piece) // it never fails
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|how.flags, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	for written, synced := int64(0), int64(0); written < size; {
		if err := ctx.Err(); err != nil {
			return err
		}
		n, err := f.Write(piece[:min(size-written, int64(len(piece)))])
		if err != nil {
			return err
		}
		written += int64(n)
		if how.syncEvery > 0 && written-synced >= how.syncEvery || written == size {
			if err := unix.Fdatasync(int(f.Fd())); err != nil {
				return err
			}
			synced = written
		}
	}
	return nil
}

// mysqlbinlog records how fast MySQL's own binary fetches a set. It does not sync. So there is a second
// figure, which includes a sync after its end.
func (b *bench) mysqlbinlog(ctx context.Context, src *origin) (err error) {
	dir := b.newDir("raw")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := b.folder.settle(); err != nil {
		return err
	}
	cmd := src.inst.Tool(ctx, "mysqlbinlog", "--raw", "--read-from-remote-server", "--to-last-log",
		"--host=127.0.0.1", fmt.Sprintf("--port=%d", src.inst.Port), "--user="+account, "--result-file="+dir+"/",
		"--ssl-mode=DISABLED", "--get-server-public-key", src.files[0])
	cmd.Env = append(cmd.Env, "MYSQL_PWD="+b.password) // the account lives as long as this run
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	began := time.Now()
	p, err := child.Start(cmd)
	if err != nil {
		return fmt.Errorf("mysqlbinlog: %w", err)
	}
	var memory peak
	memory.watch(p)
	took := time.Since(began)
	if p.Err != nil {
		return fmt.Errorf("mysqlbinlog: %w: %s", errors.Join(ctx.Err(), p.Err), stderr.String())
	}
	if err := b.folder.settle(); err != nil {
		return err
	}
	synced := time.Since(began)
	fetched, err := openSet(src.spec, dir)
	if err != nil {
		return err
	}
	if fetched.bytes < src.bytes {
		return fmt.Errorf("mysqlbinlog fetched %d bytes, the set has %d", fetched.bytes, src.bytes)
	}
	cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	b.recordFlow(src.name+", mysqlbinlog", flow{fetched.bytes, took, cpu})
	b.figures.add(src.name+", mysqlbinlog and sync", mbPerSec, float64(fetched.bytes)/1e6/synced.Seconds())
	b.figures.add(src.name+", memory of mysqlbinlog", megabytes, memory.take())
	return nil
}
