package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"kingbus/internal/admin"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/s3test"
)

// laterChanges writes about 10 MB of binlog, and leaves the row 1 alone.
const laterChanges = "UPDATE shop.orders SET note = SHA2(note, 256) WHERE id > 1"

// oldRows measures what search and undo need for changes that only the archive has: the bytes from the store,
// and the temporary space.
func (b *bench) oldRows(ctx context.Context) (err error) {
	s3, bucket, err := b.newBucket(ctx)
	if err != nil {
		return err
	}
	defer s3.Process.Kill()
	inst, err := mysqltest.Launch(ctx, mysqltest.Options{
		Name: "source", Flavour: mysqltest.MariaDB118, Args: []string{"--max-binlog-size=128M"},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.Close()) }()
	old, err := b.writeOldRows(ctx, inst)
	if err != nil {
		return err
	}
	k, err := b.newKingbus()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.discard()) }()
	k.env = bucket.env
	k.args = []string{"--archive", bucket.url(k.dir), "--archive-identity-file", bucket.key, "--retain-size=1MB"}
	if err := k.start(inst.Addr()); err != nil {
		return err
	}
	if err := old.await(ctx, k); err != nil {
		return err
	}
	fetched := func(name, command string) func() error {
		return func() error {
			if err := errors.Join(k.stop(true), k.start(inst.Addr())); err != nil { // that empties the cache
				return err
			}
			if err := old.await(ctx, k); err != nil {
				return err
			}
			before, err := bytesRead(s3)
			if err != nil {
				return err
			}
			_, failed := timed(k.command(ctx, strings.Fields(command)...))
			after, err := bytesRead(s3)
			b.figures.add("fetched, "+name, megabytes, (after-before)/1e6)
			return errors.Join(failed, err)
		}
	}
	return alternate(b.cfg.Runs,
		fetched("search for a rare table", "binlog search --limit 0 --rows 1 --table shop.rare"),
		fetched("search for the busy table", "binlog search --limit 0 --table shop.orders"),
		fetched("undo in a rare table", "undo "+old.rare),
		func() error {
			b.figures.add("later binlog", megabytes, float64(old.later)/1e6)
			return b.undoSpace(ctx, k, old.busy)
		})
}

// oldMistakes has the GTIDs of two mistakes of one row each.
type oldMistakes struct {
	busy, rare string
	later      uint64 // bytes of binlog after the mistake in the busy table
	last       string // the newest file
}

func (b *bench) writeOldRows(ctx context.Context, inst *mysqltest.Instance) (old oldMistakes, err error) {
	n := 30
	if b.cfg.Quick {
		n = 16
	}
	if err := inst.CreateUser(ctx, mysqltest.User{Name: account, Password: b.password, Grants: "ALL"}); err != nil {
		return old, err
	}
	old.busy, err = inst.QueryValue(ctx, fmt.Sprintf(ordersTable, 60_000)+`; CREATE TABLE rare (id INT PRIMARY KEY);
		UPDATE orders SET total = 0 WHERE id = 1; FLUSH BINARY LOGS; SELECT @@last_gtid`)
	if err != nil {
		return old, err
	}
	earlier, err := inst.BinlogFiles(ctx)
	for i := 0; i < n && err == nil; i++ {
		if err = inst.Exec(ctx, laterChanges); err == nil && i == 4 {
			old.rare, err = inst.QueryValue(ctx, "INSERT INTO shop.rare VALUES (1); SELECT @@last_gtid")
		}
	}
	// Retention keeps the newest megabyte on the disk.
	if err = errors.Join(err, inst.Exec(ctx, "FLUSH BINARY LOGS; "+laterChanges+" LIMIT 10000")); err != nil {
		return old, err
	}
	files, err := inst.BinlogFiles(ctx)
	if err != nil {
		return old, err
	}
	for _, f := range files[len(earlier)-1:] {
		old.later, old.last = old.later+uint64(f.Size), f.Name
	}
	return old, nil
}

// await waits until only the archive has the files before the newest one.
func (old oldMistakes) await(ctx context.Context, k *kingbus) error {
	_, err := k.awaitStatus(ctx, "the retention", arrivalEvery, func(st admin.Status) bool {
		return st.Ready && st.Stream.End.File == old.last && len(st.Stream.Files) == 1 && st.Stream.Purged.IsEmpty() &&
			behindArchive(st) == 0
	})
	return err
}

// bytesRead returns how many bytes an S3 server has read, from its files and from requests.
func bytesRead(s *s3test.Server) (n float64, err error) {
	_, err = fmt.Sscan(firstLine(fmt.Sprintf("/proc/%d/io", s.Process.Cmd.Process.Pid), "rchar"), &n)
	return n, err
}

// undoSpace records the largest size of the node's temporary files during an undo.
func (b *bench) undoSpace(ctx context.Context, k *kingbus, gtid string) error {
	cmd, ended := k.command(ctx, "undo", gtid, "--out", b.newDir("undo")), make(chan error, 1)
	go func() {
		_, err := timed(cmd)
		ended <- err
	}()
	for most := int64(0); ; {
		select {
		case <-time.After(time.Millisecond):
			most = max(most, unnamedFiles(k.pid()))
		case err := <-ended:
			b.figures.add("temporary space, undo in the busy table", megabytes, float64(most)/1e6)
			return err
		}
	}
}

// unnamedFiles returns the bytes in the temporary files of undo that a process has open.
func unnamedFiles(pid int) (size int64) {
	paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
	for _, path := range paths {
		if name, err := os.Readlink(path); err != nil || !strings.Contains(name, "/.undo-") {
			continue
		}
		if info, err := os.Stat(path); err == nil {
			size += info.Size()
		}
	}
	return size
}
