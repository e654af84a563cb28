package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/s3test"
)

// behindArchive returns how many bytes of binlog the archive lacks.
func behindArchive(st api.Status) uint64 {
	if st.Archive == nil {
		return 0
	}
	return st.Archive.BehindBytes
}

// store is a place for archives.
type store struct {
	name string
	url  func(dir string) string // of a new archive; dir is an empty directory
	env  []string
	key  string // file with the key
}

// archive measures how fast an empty node stores a binlog with an archive, and how fast it serves what
// only the archive has. The reference is a node without an archive. The archives are compressed and
// encrypted, in an S3 server and in a directory on this machine.
func (b *bench) archive(ctx context.Context) error {
	server, bucket, err := b.newBucket(ctx)
	if err != nil {
		return err
	}
	defer server.Process.Kill()
	directory := store{name: "directory", key: bucket.key, url: func(dir string) string { return "file://" + dir }}
	return b.withSource(ctx, smallSet, func(src *origin) error {
		return alternate(b.cfg.Runs,
			func() error { return b.withoutArchive(ctx, src) },
			func() error { return b.withArchive(ctx, src, bucket) },
			func() error { return b.withArchive(ctx, src, directory) })
	})
}

// newBucket starts an S3 server, and creates a key. The caller must kill the server.
func (b *bench) newBucket(ctx context.Context) (*s3test.Server, store, error) {
	key, err := b.newArchiveKey(ctx)
	if err != nil {
		return nil, store{}, err
	}
	data := b.newDir("s3")
	if err := os.Mkdir(data, 0o700); err != nil {
		return nil, store{}, err
	}
	server, err := s3test.Launch(ctx, data, func(m string) { b.say("  %s", m) })
	if err != nil {
		return nil, store{}, err
	}
	bucket := store{name: "S3", key: key, url: func(dir string) string { return server.URL(filepath.Base(dir)) }}
	for name, value := range s3test.Login() {
		bucket.env = append(bucket.env, name+"="+value)
	}
	return server, bucket, nil
}

// newDirectoryStore creates the directory and the key of one archive.
func (b *bench) newDirectoryStore(ctx context.Context) (store, error) {
	key, err := b.newArchiveKey(ctx)
	if err != nil {
		return store{}, err
	}
	dir := b.newDir("archive")
	return store{name: "directory", key: key, url: func(string) string { return "file://" + dir }}, os.Mkdir(dir, 0o700)
}

// newArchiveKey returns the file with a new key for an archive.
func (b *bench) newArchiveKey(ctx context.Context) (string, error) {
	key := b.folder.File("archive.key")
	text, err := exec.CommandContext(ctx, b.cfg.Kingbus, "archive", "key").Output()
	if err == nil {
		err = os.WriteFile(key, text, 0o600)
	}
	if err != nil {
		return "", fmt.Errorf("create a key for the archive: %w", err)
	}
	return key, nil
}

func (b *bench) withoutArchive(ctx context.Context, src *origin) (err error) {
	k, err := b.newKingbus()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.discard()) }()
	f, err := b.ingestInto(ctx, k, src)
	if err != nil {
		return err
	}
	b.recordFlow("ingest, none", f)
	return b.serve(ctx, "served, none", k.mysql, k.pid(), src)
}

// withArchive stores the binlog with an archive. Then retention removes it from the disk, and a reader
// gets it from the archive.
func (b *bench) withArchive(ctx context.Context, src *origin, s store) (err error) {
	k, err := b.newKingbus()
	if err != nil {
		return err
	}
	dir := b.newDir("archive")
	defer func() { err = errors.Join(err, k.discard(), os.RemoveAll(dir)) }()
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	k.env, k.args = s.env, []string{"--archive", s.url(dir), "--archive-identity-file", s.key}
	b.memory.take()
	f, err := b.ingestInto(ctx, k, src)
	if err != nil {
		return err
	}
	_, err = k.awaitStatus(ctx, "everything in the archive", arrivalEvery, func(st api.Status) bool {
		// The archive reports at intervals, so a report without a backlog can be from the start.
		return st.Archive != nil && st.Archive.Files >= len(src.files) && behindArchive(st) == 0
	})
	if err != nil {
		return err
	}
	b.figures.add("delay, "+s.name, millis, milliseconds(time.Since(k.spawned)-f.took))
	if f.cpu, err = cpuTime(k.pid()); err != nil {
		return err
	}
	b.recordFlow("ingest, "+s.name, f)
	b.figures.add("memory, "+s.name, megabytes, b.memory.take())

	if err := k.stop(true); err != nil {
		return err
	}
	k.args = append(k.args, "--retain-size=1MB", "--retain-force")
	if err := k.start(""); err != nil {
		return err
	}
	// The last two files can be nearly empty, so that a third one stays.
	_, err = k.awaitStatus(ctx, "the retention", arrivalEvery, func(st api.Status) bool {
		return st.Ready && len(st.Stream.Files) <= 3 && st.Stream.Purged.IsEmpty()
	})
	if err != nil {
		return err
	}
	return b.serve(ctx, "served, "+s.name, k.mysql, k.pid(), src)
}
