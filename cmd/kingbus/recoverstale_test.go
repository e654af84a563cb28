package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/cmd/kingbus/internal/repair"
	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/test/kit/archivetest"
	"kingbus/test/kit/binlogtest"
)

// TestRecoverStale: the lost nodes have archived more than the last node has. Its recovery would
// replace that.
func TestRecoverStale(t *testing.T) {
	t.Parallel()
	dir, files := makeFolder(t)
	folder := filepath.Join(t.TempDir(), "archive")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.Mkdir(folder, 0o700))
	d := serveNode(t, dir, "--archive", "file://"+folder, "--archive-lag", "200ms")
	d.awaitStatus("a complete archive", func(st api.Status) bool {
		return st.Archive != nil && st.Archive.Files == 1 && st.Archive.BehindBytes == 0
	})
	d.stop()
	want := func(code int, text string, flags ...string) {
		t.Helper()
		r := call(t, nil, append([]string{"recover", "--data-dir", dir}, flags...)...)
		if r.code != code || !strings.Contains(r.stdout+r.stderr, text) {
			t.Fatalf("%v: code %d, want %d with %q:\n%s%s", flags, r.code, code, text, r.stdout, r.stderr)
		}
	}

	in := store.Folder(folder)
	a, lost := archive.New(archive.Config{Store: in}), archive.Writer{Generation: 1, Term: 9, Node: "lost"}
	must(a.Refresh(t.Context()))
	w := binlogtest.Writer{UUID: gtid.UUID{1}, ServerID: 7, Time: 1700000000, Checksum: binlog.ChecksumCRC32}
	third := binlog.Magic + string(w.Transaction(w.Begin(nil), 10))
	second := string(w.Transaction(files["binlog.000002"], 10))
	want(1, "has nothing that this node lacks")

	_, err := archivetest.PutFile(
		t.Context(), a, lost, "binlog.000002", time.Now(), archive.Source{}, strings.NewReader(second),
	)
	must(err)
	want(1, "THE ARCHIVE HAS MORE")
	want(1, "--yes --despite newer_archive\n", "--yes") // within one file
	want(1, "--despite newer_archive\n", "--dry-run")
	want(0, "THE ARCHIVE HAS MORE", "--dry-run", "--despite", "newer_archive")

	must(a.PutPart(t.Context(), lost, "binlog.000003", archive.Span{To: uint64(len(third))}, strings.NewReader(third)))
	was := read(t, filepath.Join(dir, "node"))
	want(1, "--from-archive", "--yes-i-know-that-data-can-be-lost")
	var plan repair.Recovered
	r := call(t, nil, "recover", "--data-dir", dir, "--json", "--yes-i-know-that-data-can-be-lost")
	if err := json.Unmarshal([]byte(r.stdout), &plan); err != nil || r.code != 1 || plan.Done ||
		plan.Archive.End.File != "binlog.000003" || plan.Archive.LaterFiles != 1 {
		t.Errorf("%+v: %v", r, err)
	}
	if string(read(t, filepath.Join(dir, "node"))) != string(was) {
		t.Error("a refused recovery has changed the node")
	}

	must(os.Rename(folder, folder+".moved"))
	want(1, "NOT COMPARED")
	want(1, "the archive cannot be read", "--yes-i-know-that-data-can-be-lost")
	want(1, "THE ARCHIVE HAS MORE", "--config", writeFile(t, "kingbus.yaml", "archive: file://"+folder+".moved\n"))
	must(os.Rename(folder+".moved", folder))
	want(0, "Done", "--yes-i-know-that-data-can-be-lost", "--discard-newer-archived-files")
}
