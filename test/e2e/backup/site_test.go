package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
)

// site is a source, a node with an archive, and a machine for backups.
type site struct {
	*testing.T
	flavour mysqltest.Flavour
	random  *rand.Rand
	source  *mysqltest.Instance
	node    *rig.Process
	archive []string // the flags that name the archive and its key
	login   []string // those of the administrator
	mysqld  string
	env     []string // of the commands
	work    string   // a directory that scratch servers can enter
	// encrypts means that the source encrypts its tables before the node follows it.
	encrypts bool
	// adjust changes the options of each server.
	adjust []func(*mysqltest.Options)

	ledger  *record
	numbers atomic.Int64
	writing sync.RWMutex // each statement of the clients has a read lock
}

func newSite(t *testing.T, flavour mysqltest.Flavour, archive string, adjust ...func(*mysqltest.Options)) *site {
	s := newSource(t, flavour, archive, adjust...)
	s.startNode()
	s.awaitArchive()
	return s
}

// newSource returns a site whose node has not started.
func newSource(t *testing.T, flavour mysqltest.Flavour, archive string, adjust ...func(*mysqltest.Options)) *site {
	dir := rig.Dir(t)
	s := &site{
		T: t, flavour: flavour, random: seed.Rand(t), mysqld: mysqltest.Installed(t, flavour, small(t, flavour)...),
		work: mysqltest.OpenDir(t), ledger: &record{}, adjust: adjust,
		archive: []string{"--archive", archive, "--archive-identity-file", filepath.Join(dir, "archive.key")},
		login:   []string{"--user", "dba", "--password-file", rig.PasswordFile(t, dir)},
	}
	key, err := rig.Command(t.Context(), t, "archive", "key").Output()
	s.must(err)
	s.must(os.WriteFile(s.archive[3], key, 0o600))
	s.source = s.start("db1", "")
	s.query(s.source, "CREATE USER dba IDENTIFIED BY '"+rig.Password+"'; GRANT ALL ON *.* TO dba WITH GRANT OPTION; "+
		schema)
	if flavour.MariaDB() {
		s.query(s.source, mariaSchema)
	}
	s.node = rig.NewProcess(t, dir, "n1", s.source, append([]string{"--archive-lag", "1s"}, s.archive...)...)
	i := slices.Index(s.node.Args, "--source")
	s.node.Args = slices.Delete(s.node.Args, i, i+4) // and its password
	return s
}

func (s *site) startNode() {
	s.node.Start()
	s.node.Await("it leads", func(st api.Status) bool { return st.Node.Leader })
	s.prepare(s.source)
}

// small returns options with which servers start faster. The soak has the real sizes.
func small(t *testing.T, flavour mysqltest.Flavour) []string {
	options := []string{"--innodb-redo-log-capacity=8M"}
	if flavour.MariaDB() {
		options = []string{"--innodb-log-file-size=32M", "--aria-pagecache-buffer-size=4M", "--key-buffer-size=1M"}
	}
	return need.More(t, options, nil)
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) query(db *mysqltest.Instance, sql string) [][]string {
	s.Helper()
	rows, err := db.Query(s.Context(), sql)
	s.must(err)
	return rows
}

// start starts a server on a restored directory, or a new one for "".
func (s *site) start(name, data string, args ...string) *mysqltest.Instance {
	o := mysqltest.Options{Name: name, Flavour: s.flavour, Persist: true, Own: true}
	o.Args = append(small(s.T, s.flavour), args...)
	if s.flavour.MariaDB() {
		o.Args = append(o.Args, "--log-slave-updates")
		o.Env = []string{"UMASK=0644", "UMASK_DIR=0755"} // for mariadb-backup
	} else {
		o.Args = append(o.Args, "--performance-schema-max-stage-classes=300")
	}
	if data != "" {
		o.Copy = &mysqltest.Instance{DataDir: data, ServerID: 1<<30 + uint32(s.numbers.Add(1))}
		defer func() { s.must(os.RemoveAll(data)) }()
	}
	for _, adjust := range s.adjust {
		adjust(&o)
	}
	db := mysqltest.Start(s, o)
	mysqltest.Readable(s, db)
	return db
}

// ask runs a command against the node.
func (s *site) ask(args ...string) {
	s.Helper()
	out, err := s.node.Run(args...)
	s.Logf("kingbus %s\n%s", strings.Join(args[:2], " "), out)
	s.must(err)
}

func (s *site) prepare(db *mysqltest.Instance) {
	s.Helper()
	args := append([]string{"server", "prepare", db.Name + "=" + db.Addr(), "--yes"}, s.login...)
	if s.encrypts && db == s.source {
		out, _ := s.node.Run(args...)
		rig.Wants(s.T, out, "nothing was changed", "encrypts tables", "add --plain-disks")
		args = append(args, "--plain-disks")
	}
	s.ask(args...)
}

func (s *site) executed(db *mysqltest.Instance) gtid.Set {
	text, err := db.GTIDExecuted(s.Context())
	if s.flavour.MariaDB() { // the binlog of a restored server lacks the idle domains
		text, err = db.QueryValue(s.Context(), "SELECT @@gtid_current_pos")
	}
	s.must(err)
	set, err := gtid.ParseAnySet(text)
	s.must(err)
	return set
}

// awaitReplica waits until a replica has all that the source has committed by now.
func (s *site) awaitReplica(db *mysqltest.Instance) {
	all := s.executed(s.source)
	wait.For(s, "the replica", func() error {
		return wait.That(s.executed(db).ContainsSet(all), "%v", s.query(db, "SHOW REPLICA STATUS"))
	})
}

// awaitArchive waits until the archive has all that the source has committed. The clients must have stopped.
func (s *site) awaitArchive() {
	all := s.executed(s.source)
	var end binlog.Position
	s.node.Await("the archive has everything", func(st api.Status) bool {
		end = st.Stream.End
		return st.Stream.Executed.ContainsSet(all) && st.Archive != nil && st.Archive.BehindBytes == 0
	})
	wait.For(s, "the end of the archive", func() error { // the archive's status may be older than the stream's
		var l inspect.Listing
		args := append([]string{"archive", "list", "--json"}, s.archive...)
		out, err := rig.Command(s.Context(), s.T, args...).Output()
		if err = cmp.Or(err, json.Unmarshal(out, &l)); err != nil {
			return err
		}
		reaches := func(f inspect.File) bool { return !end.After(binlog.Position{File: f.Name, Pos: f.Size}) }
		return wait.That(end.Pos <= binlog.MagicSize || slices.ContainsFunc(l.Files, reaches), "it lacks %s", end)
	})
}

// command returns a command of the machine for backups, which has no node.
func (s *site) command(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(s.Context(), 3*wait.Limit())
	s.Cleanup(cancel)
	cmd := rig.Command(ctx, s.T, slices.Concat(args, s.archive, []string{"--json", "--mysqld", s.mysqld})...)
	if args[0] == "backup" {
		cmd.Args = append(cmd.Args, "--work-dir", s.work)
	}
	cmd.Env = slices.Concat(cmd.Env, []string{"TMPDIR=" + s.work}, s.node.ForLatest(args), s.env)
	return cmd
}

// run runs a command that must end with an exit code, and decodes its JSON unless result is nil. It returns
// the text for people.
func (s *site) run(code int, result any, args ...string) string {
	s.Helper()
	var text bytes.Buffer
	cmd, began := s.command(args...), time.Now()
	cmd.Stderr = &text
	out, err := cmd.Output()
	s.Logf("kingbus %s (%.1f s)\n%s", strings.Join(args, " "), time.Since(began).Seconds(), &text)
	if cmd.ProcessState.ExitCode() != code {
		s.Fatalf("got %v, want the exit code %d", err, code)
	}
	if result != nil {
		s.must(json.Unmarshal(out, result))
	}
	return text.String()
}

// create backs up a server, and returns the ID.
func (s *site) create(db *mysqltest.Instance, args ...string) string {
	s.Helper()
	var made struct{ ID string }
	s.run(0, &made, slices.Concat([]string{"backup", "create", "--from", db.Addr()}, s.login, args)...)
	return made.ID
}

// test tests the newest backup. The test must pass after it has restored the given backup.
func (s *site) test(restored string) {
	s.Helper()
	var got restorer.Tested
	s.run(0, &got, "backup", "test")
	if got.Restored != restored || got.Tables < 4 || got.Equal != got.Tables {
		s.Fatalf("got %+v, want a restore of %s", got, restored)
	}
	if c := got.Cost; c == nil || c.BackupBytes == 0 || c.DiskBytes == 0 {
		s.Errorf("the cost is %+v", c)
	}
}

// target is the directory of all restores. start removes it.
func (s *site) target() string { return filepath.Join(s.work, "data") }

// refusedFor runs a restore into the target that must be refused for some doubts, and must leave nothing there.
func (s *site) refusedFor(codes string, args ...string) (o restorer.Outcome) {
	s.Helper()
	rig.Wants(s.T, s.run(1, &o, append([]string{"restore", "into", s.target()}, args...)...), "--despite "+codes+"\n")
	if left, _ := filepath.Glob(s.target() + "/ibdata1"); len(left) > 0 && !slices.Contains(args, "--dry-run") {
		s.Fatalf("the refused restore has left %v", left)
	}
	return o
}

// restore restores into the target. It must choose the given backup.
func (s *site) restore(chosen string, args ...string) (o restorer.Outcome) {
	s.Helper()
	s.run(0, &o, append([]string{"restore", "into", s.target()}, args...)...)
	if o.Plan.Backup != chosen {
		s.Fatalf("the backup is %s, want %s", o.Plan.Backup, chosen)
	}
	return o
}
