package backup

import (
	"errors"
	"flag"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/s3test"
	"kingbus/test/kit/wait"
)

var (
	newFiles  = flag.Int("new-files", 100, "files in the new archive of TestAgedArchive")
	agedFiles = flag.Int("aged-files", 700, "files in the aged archive of TestAgedArchive")
)

// cost is what a command has asked of the store, and has read from it.
type cost struct{ Requests, Bytes int64 }

// TestAgedArchive: old files and old backups add nothing to the cost of commands that need only the last minutes.
func TestAgedArchive(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	// A slow command lists once more, and the leader merges parts. The old objects would cost twice as much as this.
	const oldBackups, moreRequests, moreBytes = 200, 100, 200_000
	bucket := s3test.VersityGW(t)
	proxy, direct := bucket.Proxy(t), store.Folder(bucket.Dir("cluster"))
	s := newSource(t, mysqltest.MySQL84, bucket.URL("cluster"))
	rig.GivePast(t, s.source)
	s.startNode()
	s.archive[1] = proxy.URL("cluster") // only for the commands
	s.query(s.source, "CREATE TABLE d.lost (id INT PRIMARY KEY); FLUSH BINARY LOGS; INSERT INTO d.lost VALUES (1)")
	s.awaitWhole(direct)
	rig.AgeArchive(t, direct, *newFiles)

	fresh := map[string]cost{}
	measure := func(name string, work func()) {
		got := cost{proxy.Requests(), proxy.Sent()}
		work()
		got = cost{proxy.Requests() - got.Requests, proxy.Sent() - got.Bytes}
		was, known := fresh[name]
		if !known {
			fresh[name] = got
			return
		}
		t.Logf("%s: new %+v, aged %+v", name, was, got)
		if got.Requests > was.Requests+moreRequests || got.Bytes > was.Bytes+moreBytes {
			t.Errorf("%s reads old objects", name)
		}
	}
	read := func(args ...string) func() {
		return func() { s.must(rig.Command(t.Context(), t, append(args, s.archive...)...).Run()) }
	}
	var made []string
	create := func() { made = append(made, s.create(s.source)) }
	plans := func() {
		measure("restore into", func() { s.run(0, nil, "restore", "into", s.target(), "--to", "latest", "--dry-run") })
		table := []string{"restore", "table", "d.lost", "--as", "d.found", "--dry-run", "--server", s.source.Addr()}
		table = append(table, "--work-dir", s.work)
		measure("restore table", func() { s.run(0, nil, slices.Concat(table, s.login)...) })
		measure("binlog search", read("binlog", "search", "--since", "30m", "--table", "d.lost"))
	}
	measure("backup create", create)
	s.query(s.source, "TRUNCATE d.lost") // after a DROP, the command needs the last seven days
	s.awaitWhole(direct)
	measure("backup list", read("backup", "list"))
	plans()

	rig.AgeArchive(t, direct, *agedFiles-*newFiles)
	measure("backup list", read("backup", "list")) // its job includes all backups, and the binlog after them
	rig.AgeBackups(t, direct, oldBackups)
	plans()

	// The test's replay begins before the files that the command reads at first.
	const later = 40
	s.query(s.source, "CREATE TABLE d.later (id SERIAL)"+
		strings.Repeat("; FLUSH BINARY LOGS; INSERT INTO d.later VALUES ()", later))
	s.awaitWhole(direct)
	measure("backup create", create)
	var tested restorer.Tested
	before := proxy.Requests()
	s.run(0, &tested, "backup", "test", "--from-backup", made[0])
	got := proxy.Requests() - before - oldBackups // it reports the unproven times between all backups
	t.Logf("backup test: %d requests", got)
	if tested.Replayed <= later || got >= int64(*agedFiles) {
		t.Errorf("got %+v", tested)
	}
}

// awaitWhole waits until the archive has everything, and only the current file consists of parts.
func (s *site) awaitWhole(in store.Store) {
	all := s.executed(s.source)
	var end binlog.Position
	s.node.Await("the node has everything", func(st api.Status) bool {
		end = st.Stream.End
		return st.Stream.Executed.ContainsSet(all)
	})
	a := archive.New(archive.Config{Store: in})
	wait.For(s, "whole files", func() error {
		err := a.Refresh(s.Context())
		_, open := a.Split()
		reached := len(open) == 1 && open[0].Name == end.File && open[0].Size >= end.Pos
		return errors.Join(err, wait.That(reached, "%d files are open", len(open)))
	})
}
