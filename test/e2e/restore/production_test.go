package restore

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/s3test"
	"kingbus/test/kit/seed"
)

var (
	productionFlavours = flag.String("production-flavours", "",
		"servers of TestRestoreProduction, such as mysql-8.4,mariadb-11.8; empty lets the tier decide")
	productionTimes = flag.Int("production-times", 2, "number of times to which TestRestoreProduction restores")
	productionMiB   = flag.Int("production-mib", 4, "max_binlog_size in TestRestoreProduction; servers have 1024")
)

// production is an installation as the docs describe it.
type production struct {
	*testing.T
	flavour mysqltest.Flavour
	dir     string
	store   *s3test.Proxy
	archive []string // the flags that name the archive and its key
	source  *mysqltest.Instance
	node    *rig.Process
}

// TestRestoreProduction restores to random times, and compares the rows with the ledger of the
// clients. The source was cloned. The bucket keeps versions, and needs 50 ms for each request. The
// backup is taken under writes, early in a file that only the archive has.
//
// The times ascend, so one server replays the binlog once. Every second restore reads the archive
// without the node.
func TestRestoreProduction(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	flavours := cmp.Or(*productionFlavours, need.More(t, "mysql-9.7", "mysql-9.7,mariadb-11.8"))
	for flavour := range strings.SplitSeq(flavours, ",") {
		t.Run(flavour, func(t *testing.T) { testRestoreProduction(t, mysqltest.Flavour(flavour)) })
	}
}

func testRestoreProduction(t *testing.T, flavour mysqltest.Flavour) {
	p := &production{T: t, flavour: flavour, dir: rig.Dir(t), store: s3test.VersityGW(t).Proxy(t)}
	p.cloneSource()
	p.startNode()
	ledger := startClients(t, p.source)
	p.fill(*productionMiB<<20/16, 0)
	backup := p.backUp()
	from := time.Now().Truncate(time.Second).Add(time.Second)
	p.fill(*productionMiB<<20, time.Until(from)+time.Duration(*productionTimes)*time.Second)
	times := p.randomTimes(from, time.Now())
	p.leaveToArchive(ledger)

	server := p.load(backup)
	for _, direct := range []bool{false, true} {
		p.restore(server, times[len(times)-1], direct, "--backup-gtids", backup, "--dry-run")
	}
	for i, at := range times {
		out := p.restore(server, at, i%2 == 1, "--backup-gtids", backup)
		result, err := ledger.compare(t, server, at)
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		t.Log(result)
		backup = "server"
	}
}

func (p *production) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *production) options(name string) mysqltest.Options {
	args := []string{fmt.Sprintf("--max-binlog-size=%dM", *productionMiB)}
	if p.flavour.MariaDB() {
		// Annotations would repeat the statements of fill.
		args = append(args, "--plugin-load-add=ha_blackhole", "--binlog-annotate-row-events=OFF")
	}
	return mysqltest.Options{Name: name, Flavour: p.flavour, Args: args, Own: true}
}

// cloneSource starts a source from a physical copy. Its first transactions are in none of its files.
func (p *production) cloneSource() {
	donor := mysqltest.Start(p, p.options("donor"))
	rig.Execute(p.T, donor, "CREATE DATABASE d; CREATE TABLE d.ledger (id INT); "+
		"CREATE TABLE d.filler (b LONGBLOB) ENGINE = BLACKHOLE")
	position, err := donor.GTIDExecuted(p.Context())
	p.must(err)
	options := p.options("source")
	options.Copy = &mysqltest.Instance{DataDir: filepath.Join(p.TempDir(), "clone"), ServerID: donor.ServerID + 1<<30}
	if p.flavour.MariaDB() {
		options.Copy.DataDir = mysqltest.MariaBackup(p, donor)
	} else {
		rig.Execute(p.T, donor, "INSTALL PLUGIN clone SONAME 'mysql_clone.so'; "+
			"CLONE LOCAL DATA DIRECTORY = '"+options.Copy.DataDir+"'")
	}
	p.must(donor.Close())
	p.source = rig.StartSource(p.T, p.dir, options)
	if p.flavour.MariaDB() {
		rig.Execute(p.T, p.source, "SET GLOBAL gtid_slave_pos = '"+position+"'")
	}
}

func (p *production) startNode() {
	key, err := rig.Command(p.Context(), p.T, "archive", "key").Output()
	p.must(err)
	keyFile := filepath.Join(p.dir, "archive.key")
	p.must(os.WriteFile(keyFile, key, 0o600))
	p.archive = []string{"--archive", p.store.Locked(p), "--archive-identity-file", keyFile}
	p.store.Delay(50 * time.Millisecond)
	p.node = rig.NewProcess(p.T, p.dir, "n1", p.source, p.archive...)
	p.node.Start()
}

// fill adds bytes to the binlog, evenly over at least some time. Its rows are large and are not
// stored, so they cost the servers little. An eighth of each row cannot be compressed.
func (p *production) fill(size int, over time.Duration) {
	rows, start := max(16, size>>20), time.Now()
	noise := make([]byte, size/rows/8)
	for i := range rows {
		_, _ = rand.Read(noise) // it never fails
		rig.Execute(p.T, p.source, fmt.Sprintf("INSERT INTO d.filler VALUES (CONCAT(x'%x', REPEAT('filler ', %d)))",
			noise, len(noise)))
		time.Sleep(time.Until(start.Add(over * time.Duration(i+1) / time.Duration(rows))))
	}
}

// backUp runs the command of docs/own-backups.md, and returns its file.
func (p *production) backUp() string {
	options := "--all-databases --single-transaction --source-data=2 --set-gtid-purged=ON --triggers --routines " +
		"--events --flush-privileges"
	if p.flavour.MariaDB() {
		options = "--all-databases --single-transaction --master-data=2 --gtid --routines --events"
	}
	name := filepath.Join(p.dir, "backup.sql")
	p.must(os.WriteFile(name, dumpOf(p.T, p.source, strings.Fields(options)...), 0o600))
	return name
}

// randomTimes returns ascending times in different seconds. MariaDB's binlog has only whole seconds.
func (p *production) randomTimes(from, to time.Time) []time.Time {
	r := seed.Rand(p)
	var times []time.Time
	for _, second := range r.Perm(int(to.Sub(from) / time.Second))[:*productionTimes] {
		at := from.Add(time.Duration(second) * time.Second)
		if !p.flavour.MariaDB() {
			at = at.Add(time.Duration(r.IntN(1e6)) * time.Microsecond)
		}
		times = append(times, at)
	}
	slices.SortFunc(times, time.Time.Compare)
	return times
}

// leaveToArchive stops the clients, and removes all finished files from the node.
func (p *production) leaveToArchive(ledger *clients) {
	ledger.stop()
	rig.Execute(p.T, p.source, "FLUSH BINARY LOGS; INSERT INTO d.filler VALUES ('after all times')")
	st := p.node.Await("the archive has everything", func(s api.Status) bool {
		return s.Stream.End.String() == rig.EndOf(p.T, p.source) && s.Archive != nil && s.Archive.BehindBytes == 0 &&
			s.Archive.Files >= len(s.Stream.Files)-1
	})
	list, err := p.node.Run("archive", "list")
	p.must(err)
	p.Log("\n" + list)
	p.node.Await("only the archive has the finished files", func(s api.Status) bool {
		if out, err := p.node.Run("binlog", "purge", "--to", st.Stream.End.File); err != nil {
			p.Fatalf("%v: %s", err, out)
		}
		return len(s.Stream.Files) == 1
	})
}

// load loads a backup into a new server, and creates the account for the restore.
func (p *production) load(backup string) *mysqltest.Instance {
	dump, err := os.ReadFile(backup)
	p.must(err)
	server := mysqltest.Start(p, p.options("restored"))
	cmd := server.Tool(p.Context(), "mysql", "--socket="+server.Socket, "--user=root")
	if p.flavour.MariaDB() {
		cmd.Args = append(cmd.Args, "--init-command=SET sql_log_bin = OFF")
	}
	cmd.Stdin = bytes.NewReader(dump)
	if out, err := cmd.CombinedOutput(); err != nil {
		p.Fatalf("load the backup: %v: %s", err, out)
	}
	user := mysqltest.User{Name: "restorer", Password: rig.Password, Grants: restorerGrants}
	if p.flavour.MariaDB() {
		_, position, _ := strings.Cut(string(dump), "\n-- SET GLOBAL gtid_slave_pos=")
		position, _, _ = strings.Cut(position, ";")
		rig.Execute(p.T, server, "RESET MASTER; SET GLOBAL gtid_slave_pos = "+position)
		user.Grants = mysqlctl.MariaReplayGrants
	}
	p.must(server.CreateUser(p.Context(), user))
	return server
}

// restore runs `kingbus restore` through the node, or directly with the archive. It logs what that
// has cost, and returns the output.
func (p *production) restore(server *mysqltest.Instance, at time.Time, direct bool, more ...string) string {
	p.Helper()
	to := at.UTC().Format("2006-01-02 15:04:05.999999")
	args := append([]string{
		"restore", "--to", to, "--server", server.Addr(), "--user", "restorer",
		"--password-file", rig.PasswordFile(p.T, p.dir),
	}, more...)
	way, run := "the node", p.node.Run
	if direct {
		way, run = "--archive", func(args ...string) (string, error) {
			out, err := rig.Command(p.Context(), p.T, append(args, p.archive...)...).CombinedOutput()
			return string(out), err
		}
	}
	start, sent := time.Now(), p.store.Sent()
	out, err := run(args...)
	if err != nil {
		p.Fatalf("restore to %s with %s: %v\n%s", to, way, err, out)
	}
	_, plan, _ := strings.Cut(out, "to replay")
	plan, _, _ = strings.Cut(plan, "\n")
	p.Logf(
		"to %s with %s, dry run %t: %s, %.1f s, %.1f MiB from the store",
		to,
		way,
		slices.Contains(more, "--dry-run"),
		strings.TrimSpace(plan),
		time.Since(start).Seconds(),
		float64(p.store.Sent()-sent)/(1<<20),
	)
	if _, warning, found := strings.Cut(out, "WARNING"); found {
		p.Log("WARNING" + warning)
	}
	return out
}
