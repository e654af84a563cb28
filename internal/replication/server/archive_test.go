package server

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/catalogue"
	"kingbus/test/kit/archivetest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// archived puts all finished files of the stream into an archive, removes all but the last two from the
// disk, and starts a server that reads from both.
func archived(t *testing.T, r *rig, change ...func(*Config)) {
	t.Helper()
	folder := store.Folder(t.TempDir())
	st := r.stream.Status()
	a := archive.New(archive.Config{Store: folder, Compression: archive.Zstd})
	owner, err := a.Claim(t.Context(), archive.Owner{
		ClusterID: 1, ServerID: st.Identity.ServerID, ServerUUID: st.Identity.ServerUUID, Began: time.Now(),
	})
	if err != nil {
		t.Fatal(err)
	}
	w := archive.Writer{Generation: owner.Generation, Term: 1, Node: "k1"}
	for _, f := range st.Files[:len(st.Files)-1] {
		var b bytes.Buffer
		if err := r.stream.Export(t.Context(), f.Name, &b); err != nil {
			t.Fatal(err)
		}
		if _, err := archivetest.PutFile(t.Context(), a, w, f.Name, time.Now(), archive.Source{}, &b); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.stream.Purge(t.Context(), st.Files[len(st.Files)-2].Name); err != nil {
		t.Fatal(err)
	}
	old, err := catalogue.OpenArchive(catalogue.Config{Stream: r.stream, Archive: a, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = old.Close() })
	both := catalogue.Catalogue{Stream: r.stream, Archived: old}
	r.serve(Config{Stream: both, Log: slog.New(slog.DiscardHandler), CatchUp: wait.Limit(), Hostname: "bus"}, change...)
}

// TestArchive: replicas that lack everything, and mysqlbinlog, get from an archive what was removed from
// the disk.
func TestArchive(t *testing.T) {
	rec := newRestartedRecording(t)
	for range 3 {
		exec(t, rec.inst, "FLUSH BINARY LOGS; INSERT INTO d.t (b) VALUES ('another file')")
	}
	rec.reload(t)
	r := newRig(t)
	rec.feed(r, 1<<16)
	archived(t, r)

	dir := t.TempDir()
	if out, err := mysqlbinlog(
		r, rec.inst, dir, "--read-from-remote-server", "--raw", "--to-last-log", rec.names[0],
	); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, name := range rec.names {
		got, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		want := bytes.Clone(rec.files[name])
		want[binlog.MagicSize+17] &^= binlog.FlagInUse
		if !bytes.Equal(got, want) {
			t.Errorf("%s: %d bytes differ from the source's %d", name, len(got), len(want))
		}
	}

	for name, how := range map[string]string{
		"by GTID":     ", SOURCE_AUTO_POSITION=1",
		"by position": ", SOURCE_AUTO_POSITION=0, SOURCE_LOG_FILE='" + rec.names[0] + "', SOURCE_LOG_POS=4",
	} {
		t.Run(name, func(t *testing.T) {
			replica := mysqltest.Start(t, mysqltest.Options{Name: "replica"})
			exec(t, replica, changeSource(r, how+", SOURCE_SSL=1")+"; START REPLICA")
			awaitGTIDs(t, replica, rec.executed(t))
			rec.more(r, "INSERT INTO d.t (b) VALUES ('live')")
			awaitGTIDs(t, replica, rec.executed(t))
			equalTables(t, rec.inst, replica)
			if n := r.server.Counters().Dumps; name == "by GTID" && n > 3 {
				t.Errorf("%d dumps: the replica has connected again", n)
			}
			checkLog(t, replica)
		})
	}
	c := r.dial()
	for statement, want := range map[string]int{
		"SHOW BINARY LOGS": len(rec.names),
		"SHOW BINLOG EVENTS IN '" + rec.names[0] + "' LIMIT 2": 2,
		"SHOW BINARY LOG STATUS FOR GTID '" + rec.uuid + ":2'": 1,
		"SELECT 1 FROM dual WHERE @@GLOBAL.gtid_purged = ''":   1,
	} {
		if got, err := c.Query(t.Context(), statement); err != nil || len(got.Rows) != want {
			t.Errorf("%s: %+v, %v, want %d rows", statement, got, err, want)
		}
	}
}
