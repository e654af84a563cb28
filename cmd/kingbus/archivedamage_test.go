package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/archive/store/s3"
	"kingbus/test/kit/archivetest"
	"kingbus/test/kit/binlogtest"
)

// TestDamagedDescription: each command names a damaged description, and uses the other files.
func TestDamagedDescription(t *testing.T) {
	t.Parallel()
	dir, _ := makeFolder(t)
	folder := t.TempDir()
	url := "file://" + folder
	d := serveNode(t, dir, "--archive", url, "--archive-lag", "200ms")
	d.awaitStatus("a complete archive", func(st api.Status) bool {
		return st.Archive != nil && st.Archive.Files == 1 && st.Archive.BehindBytes == 0
	})
	d.stop()
	damage := func(object string) {
		t.Helper()
		if err := os.Truncate(filepath.Join(folder, object), 20); err != nil {
			t.Fatal(err)
		}
	}
	want := func(code int, text string, args ...string) {
		t.Helper()
		if r := call(t, nil, args...); r.code != code || !strings.Contains(r.stdout+r.stderr, text) {
			t.Errorf("%v: code %d, want %d with %q:\n%s%s", args, r.code, code, text, r.stdout, r.stderr)
		}
	}
	fromArchive := func(flags ...string) []string {
		return append([]string{"recover", "--data-dir", filepath.Join(t.TempDir(), "new"), "--from-archive", url},
			flags...)
	}

	damage("binlog/0000000001-binlog.000001.g1.json")
	want(cli.ExitFailed, "DAMAGED: binlog.000001", "archive", "list", "--archive", url)
	want(cli.ExitFailed, `"damaged"`, "archive", "list", "--json", "--archive", url)
	want(cli.ExitDamage, "DAMAGED: binlog.000001", "archive", "verify", "--archive", url)
	want(cli.ExitFailed, "has nothing that this node lacks", "recover", "--data-dir", dir)
	want(cli.ExitFailed, "DAMAGED        binlog.000001", fromArchive()...)
	want(cli.ExitFailed, `"damaged"`, fromArchive("--json")...)

	// The description of the newest file is damaged. No recovery replaces the file without a word.
	in, err := store.Open(t.Context(), url, s3.Open)
	if err != nil {
		t.Fatal(err)
	}
	w := binlogtest.Writer{UUID: gtid.UUID{1}, ServerID: 7, Time: 1700000000, Checksum: binlog.ChecksumCRC32}
	content := binlog.Magic + string(w.Transaction(w.Begin(nil), 10))
	f, err := archivetest.PutFile(t.Context(), archive.New(archive.Config{Store: in}),
		archive.Writer{Generation: 1, Term: 9, Node: "lost"}, "binlog.000003", time.Now(), archive.Source{},
		strings.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	const newest = "binlog/0000000003-binlog.000003.g1.json"
	damage(newest)
	want(cli.ExitFailed, "--despite newer_archive", "recover", "--data-dir", dir,
		"--yes-i-know-that-data-can-be-lost")
	outside := t.TempDir()
	move := func(object, from, to string) {
		t.Helper()
		name := filepath.Base(object)
		if err := os.Rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			t.Fatal(err)
		}
	}
	inside := filepath.Join(folder, "binlog")
	move(f.Object, inside, outside)
	want(cli.ExitFailed, "recover without binlog.000003", fromArchive("--yes-i-know-that-data-can-be-lost")...)
	move(newest, inside, outside)
	want(cli.ExitFailed, "binlog.000002 to binlog.000002", fromArchive()...)
	move(f.Object, outside, inside)
	move(newest, outside, inside)

	// The contents are intact. The new cluster gets them, and archives them again.
	recovery := fromArchive("--yes-i-know-that-data-can-be-lost", "--take-over-archive")
	want(cli.ExitFailed, "--despite incomplete_archive", recovery...)
	recovery = append(recovery, "--despite", "incomplete_archive")
	want(0, "gets the file nevertheless", recovery...)
	d = serveNode(t, recovery[2], "--archive", url, "--archive-lag", "200ms")
	d.awaitStatus("the file in the archive", func(api.Status) bool {
		return call(t, nil, "archive", "get", f.Name, "--out", "-", "--archive", url).stdout == content
	})
	d.stop()
	move(newest, inside, outside)
	want(0, content, "archive", "get", f.Name, "--out", "-", "--archive", url)

	damage("cluster/0000000001.json") // a recovery needs it
	want(cli.ExitDamage, "DAMAGED: cluster", "archive", "verify", "--archive", url)
}

// TestVerifyUnread: the store cannot send an object. That is neither damage nor success.
func TestVerifyUnread(t *testing.T) {
	t.Parallel()
	dir, _ := makeFolder(t)
	folder := t.TempDir()
	d := serveNode(t, dir, "--archive", "file://"+folder, "--archive-lag", "200ms")
	d.awaitStatus("a complete archive", func(st api.Status) bool {
		return st.Archive != nil && st.Archive.Files == 1 && st.Archive.BehindBytes == 0
	})
	objects, err := filepath.Glob(filepath.Join(folder, "binlog", "*.zst"))
	if err != nil || len(objects) != 1 {
		t.Fatal(objects, err)
	}
	// A link to itself cannot be opened, not even by root.
	if err := errors.Join(os.Remove(objects[0]), os.Symlink(filepath.Base(objects[0]), objects[0])); err != nil {
		t.Fatal(err)
	}
	for _, flags := range [][]string{nil, {"--archive", "file://" + folder}} {
		verify := append([]string{"archive", "verify"}, flags...)
		text := d.want(cli.ExitUnknown, []string{"read 1 file,", "NOT READ: binlog.000001"}, verify...).stdout
		text += d.want(cli.ExitUnknown, []string{`"unread"`}, append(verify, "--json")...).stdout
		if lower := strings.ToLower(text); strings.Contains(lower, "corrupted") || strings.Contains(lower, "damaged") {
			t.Error(text)
		}
	}
}
