package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"kingbus/internal/admin"
	"kingbus/test/kit/s3test"
)

// The goals for the archive.
const (
	uploadShare  = 0.8 // of the rate of ingest; the archive may end a few seconds later
	archiveShare = 0.8 // of the rate at which a node sends what is on its disk
)

// Sizes of the log to archive, in GB. Its files have 0.1 GB each.
const archiveGB, quickArchiveGB = 2.0, 0.4

// pollArchive is the interval at which the archive's progress is looked at.
const pollArchive = 50 * time.Millisecond

// behindArchive returns how many bytes of binlog the archive lacks.
func behindArchive(st admin.Status) uint64 {
	if st.Archive == nil {
		return 0
	}
	return st.Archive.BehindBytes
}

// vault is a place for archives.
type vault struct {
	name string
	url  func(prefix string) string
	env  []string

	rate, behind, late, cpu series // of ingest
	upload                  series // rate until the archive has everything
	read, readCPU           series
}

// archive measures whether an archive keeps up while an empty kingbus stores a binlog, and how fast a
// node sends what only the archive has. The reference is a kingbus without an archive. The archives are
// compressed and encrypted, in an S3 server and in a folder on this machine.
func (b *bench) archive(ctx context.Context) (err error) {
	gb := archiveGB
	if b.cfg.Quick {
		gb = quickArchiveGB
	}
	b.say("\n%s of %g GB", phaseArchive, gb)
	small, _, _ := specs(true)
	set, err := b.archiveSet(ctx, small, gb)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(set.dir)) }()
	key := b.folder.File("archive.key")
	text, err := exec.CommandContext(ctx, b.cfg.Kingbus, "archive", "key").Output()
	if err == nil {
		err = os.WriteFile(key, text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("create a key for the archive: %w", err)
	}
	data := b.newDir("s3")
	if err := os.Mkdir(data, 0o700); err != nil {
		return err
	}
	server, err := s3test.Launch(ctx, data, func(m string) { b.say("  %s", m) })
	if err != nil {
		return err
	}
	defer server.Process.Kill()
	src, err := b.openSource(ctx, set)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.close()) }()

	bucket := &vault{name: "S3", url: server.URL}
	for name, value := range s3test.Login() {
		bucket.env = append(bucket.env, name+"="+value)
	}
	dir := &vault{name: "folder", url: func(prefix string) string { return "file://" + b.folder.File(prefix) }}
	var rate, cpu, disk, diskCPU series
	for run := range b.cfg.Runs {
		src.name = "without an archive" // for the memory
		k, in, err := b.ingestKingbus(ctx, src, fmt.Sprintf("archive-none-%d", run+1))
		if err != nil {
			return err
		}
		b.say("  without an archive: %v", in.flow)
		rate.add(in.rate())
		cpu.add(in.cpuPerGB())
		places := []*vault{bucket, dir}
		if run%2 == 1 {
			slices.Reverse(places)
		}
		for _, v := range places {
			if err = b.archiveIn(ctx, v, src, key, k, &disk, &diskCPU); err != nil {
				break
			}
		}
		if err = errors.Join(err, k.discard()); err != nil {
			return err
		}
	}
	for _, v := range []*vault{bucket, dir} {
		b.report.compare(phaseArchive, v.name, "ingest with / without the archive", "MB/s", v.rate, rate, noGoal)
		b.report.info(phaseArchive, v.name, "the archive lacks at the end of it", "MB", v.behind)
		b.report.info(phaseArchive, v.name, "then, until the archive has everything", "s", v.late)
		b.report.compare(phaseArchive, v.name, "upload / ingest with the archive", "MB/s", v.upload, v.rate,
			atLeast.times(uploadShare))
		b.report.compare(phaseArchive, v.name, "CPU with / without the archive", "s/GB", v.cpu, cpu, noGoal)
		b.report.compare(phaseArchive, v.name, "1 reader, from the archive / the disk", "MB/s", v.read, disk,
			atLeast.times(archiveShare))
		b.report.compare(phaseArchive, v.name, "CPU of that", "s/GB", v.readCPU, diskCPU, noGoal)
	}
	return nil
}

// archiveSet makes a set with several files.
func (b *bench) archiveSet(ctx context.Context, sp spec, gb float64) (set *dataset, err error) {
	err = b.withSource(ctx, sp, func(ctx context.Context, src *origin) error {
		k, _, err := b.ingestKingbus(ctx, src, "prepare")
		if err != nil {
			return err
		}
		if err = k.stop(true); err == nil {
			grown, failed := b.grow(ctx, k.dir, src, gb)
			if err = failed; err == nil {
				set, err = b.exported(ctx, k, src.dataset, grown.Files)
			}
		}
		return errors.Join(err, k.discard())
	})
	return set, err
}

// archiveIn stores the binlog with an archive. Then retention removes it from the disk, and a reader gets
// it from the archive. Another one reads it from the disk of whole, which has no archive.
func (b *bench) archiveIn(ctx context.Context, v *vault, src *origin, key string, whole *kingbus,
	disk, diskCPU *series) (err error) {
	k, err := b.newKingbus()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.discard()) }()
	place := b.newDir("archive")
	if err := os.Mkdir(place, 0o700); err != nil {
		return err
	}
	k.env = v.env
	k.args = []string{"--archive", v.url(filepath.Base(place)), "--archive-identity-file", key}
	src.name = "archive in " + v.name
	in, err := b.ingestInto(ctx, k, src, "archive-"+v.name)
	if err != nil {
		return err
	}
	st, err := k.status(ctx)
	if err != nil {
		return err
	}
	behind, end := behindArchive(st), k.spawned.Add(in.took)
	stop, err := b.profile(ctx, "archive-rest-"+v.name, k.pid())
	if err != nil {
		return err
	}
	st, err = k.awaitStatus(ctx, "everything in the archive", pollArchive, func(st admin.Status) bool {
		return st.Archive != nil && st.Archive.Node != "" && behindArchive(st) == 0
	})
	if err = errors.Join(err, stop()); err != nil {
		return err
	}
	late := st.Now.Sub(end)
	if in.cpu, err = cpuTime(k.pid()); err != nil {
		return err
	}
	b.say("  archive in %s: %v; at the end it lacks %d MB, and has everything after %.1f s", v.name, in.flow,
		behind/1e6, late.Seconds())
	v.rate.add(in.rate())
	v.behind.add(float64(behind) / 1e6)
	v.late.add(late.Seconds())
	v.upload.add(flow{bytes: in.bytes, took: in.took + late}.rate())
	v.cpu.add(in.cpuPerGB())

	if err := k.stop(true); err != nil {
		return err
	}
	k.args = append(k.args, "--retain-size=1MB", "--retain-force")
	b.memory.enter(phaseArchive + ", reader of " + v.name)
	if err := k.start(nil); err != nil {
		return err
	}
	_, err = k.awaitStatus(ctx, "the retention", pollArchive, func(st admin.Status) bool {
		return len(st.Stream.Files) < 3 && st.Stream.Purged.IsEmpty()
	})
	if err != nil {
		return err
	}
	want, out, err := b.readers(ctx, whole.mysql, whole.pid(), 1)
	if err != nil {
		return err
	}
	if stop, err = b.profile(ctx, "archive-read-"+v.name, k.pid()); err != nil {
		return err
	}
	got, from, err := b.readers(ctx, k.mysql, k.pid(), 1)
	err = errors.Join(err, stop())
	if err == nil && got != want {
		err = fmt.Errorf("the archive has %v, the disk %v", got, want)
	}
	if err != nil {
		return err
	}
	b.say("  a reader from %s: %v; from the disk: %v", v.name, from, out)
	disk.add(out.rate())
	diskCPU.add(out.cpuPerGB())
	v.read.add(from.rate())
	v.readCPU.add(from.cpuPerGB())
	return nil
}
