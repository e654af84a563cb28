package past

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
)

// TestBackup gives the servers a backup, a restore, a second backup and a test. Each step gives the exact data,
// or `kingbus check` has named a trait beforehand as an obstacle to a point-in-time recovery.
func TestBackup(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	t.Run("MariaDB", func(t *testing.T) {
		runBackups(t, mysqltest.MariaDB118, "named-zone@both+archive-engine@both+late-rare-plugin@both")
	})
	if need.More(t, selected() || os.Getenv(seed.Variable) != "", true) {
		t.Run("MySQL", func(t *testing.T) {
			runBackups(t, mysqltest.MySQL84,
				"offset-zone@both+late-login-plugin@both+late-myisam@both,late-outside@both,late-upgrade@both")
		})
	}
}

// vault is a site with an archive, and a machine for backups.
type vault struct {
	*site
	flavour      mysqltest.Flavour
	mysqld, work string
	archive      []string // the flags that name the archive and its key
}

func runBackups(t *testing.T, flavour mysqltest.Flavour, fixed string) {
	t.Parallel()
	d, mysqld := dialect{flavour.MariaDB()}, mysqltest.Installed(t, flavour)
	all, since := d.traits(), map[string]func(*server){}
	for _, tr := range d.backupTraits(t) {
		tr.on = both
		all, since[tr.name] = append(all, tr.trait), tr.since
	}
	eachCase(t, flavour, all, fixed, func(x *site) {
		v := &vault{site: x, flavour: flavour, mysqld: mysqld, work: mysqltest.OpenDir(x.t)}
		if x.maria {
			x.through = mysqltest.OpenPlugins(mysqld)
		}
		x.setUp(flavour)
		v.addArchive()
		if x.prepare() {
			x.apply(func(tr trait) func(*server) { return tr.later })
			v.run(since)
		}
	})
}

func (v *vault) addArchive() {
	key, err := rig.Command(v.t.Context(), v.t, "archive", "key").Output()
	must(v.t, err)
	file := filepath.Join(rig.Dir(v.t), "archive.key")
	must(v.t, os.WriteFile(file, key, 0o600))
	v.archive = []string{"--archive", "file://" + v.t.TempDir(), "--archive-identity-file", file}
	v.node.Stop()
	v.node.Args = slices.Concat(v.node.Args, v.archive, []string{"--archive-lag", "1s"})
	v.node.Start()
	v.node.Await("it leads", func(s api.Status) bool { return s.Node.Leader })
}

func (v *vault) run(since map[string]func(*server)) {
	v.awaitBackups(0)
	if v.failed("backup", v.claim(), v.create()) {
		return
	}
	v.verify("the backup")
	v.awaitBackups(1)
	for _, tr := range v.past {
		if change := since[tr.name]; change != nil {
			change(v.source())
		}
	}
	v.source().query("SET GLOBAL event_scheduler = OFF")
	v.book.Stop()
	v.awaitArchive()
	claim := v.claim()
	if !v.failed("restore", claim, v.restore()) {
		v.note("exact")
	}
	rest := claim // an ended range asks for a backup, so it does not excuse its failure
	rest.Obstacles = slices.DeleteFunc(slices.Clone(claim.Obstacles), func(f health.Finding) bool {
		return f.ID == "backup_unusable"
	})
	ended := len(rest.Obstacles) < len(claim.Obstacles)
	if ended {
		v.note("range ended")
		v.restoreEnd()
	}
	if now := v.source().Server.Flavour; now != v.flavour {
		must(v.t, wait.That(ended, "the range includes the upgrade"))
		v.mysqld = mysqltest.Installed(v.t, now)
	}
	if v.failed("second backup", rest, v.create()) {
		return
	}
	if !v.failed("test", claim, v.machine("backup", "test", "--work-dir", v.work)) {
		v.note("tested")
	}
	if ended && !v.standby().stalled { // the backup of a stopped replica is from before the change
		v.awaitBackups(2)
		v.node.Await("the range", func(s api.Status) bool { return s.Archive.Backups.Last().Present() })
	}
}

// awaitBackups waits until the node knows of some backups, and the archive has begun.
func (v *vault) awaitBackups(n int) {
	v.node.Await("the list of backups", func(s api.Status) bool {
		a := s.Archive
		return a != nil && a.Backups != nil && a.Backups.Count == n && !a.Newest.IsZero()
	})
}

// awaitArchive waits until the archive has all that the source has committed.
func (v *vault) awaitArchive() {
	all, err := gtid.ParseAnySet(v.source().query(v.pick("SELECT @@gtid_executed", "SELECT @@gtid_binlog_pos"))[0][0])
	must(v.t, err)
	committed := time.Now()
	fresh := func(s api.Status) bool { return s.Archive.Newest.After(committed) }
	v.node.Await("the archive has everything", func(s api.Status) bool {
		// With a stopped channel at the source, Newest stands still. Another file then shows that the status is fresh.
		if u := s.Source.Upstream; u != nil && u.Stale != "" && !committed.IsZero() {
			v.source().query("FLUSH LOCAL BINARY LOGS")
			committed, fresh = time.Time{}, func(now api.Status) bool { return now.Archive.Files > s.Archive.Files }
		}
		return s.Stream.Executed.ContainsSet(all) && s.Archive.BehindBytes == 0 && fresh(s)
	})
}

// claim returns the report about a point-in-time recovery. Each of its obstacles must name a trait.
func (v *vault) claim() (r check.Report) {
	v.t.Helper()
	must(v.t, v.decode(&r, "check"))
	r = r.Only([]health.Goal{health.Recovery})
	v.t.Logf("check: %s; obstacles: %s; warnings: %s", r.Answer, health.Findings(r.Obstacles).Line(),
		health.Findings(r.Warnings).Line())
	for _, f := range r.Obstacles {
		if !v.past.namedIn(f.Line()) {
			v.t.Fatalf("check names no trait: %s", f.Line())
		}
	}
	return r
}

// failed reports whether a step has failed. The claim must then have named a trait. A warning is enough only for
// the first backup.
func (v *vault) failed(step string, claim check.Report, err error) bool {
	v.t.Helper()
	if err == nil {
		return false
	}
	found := health.Findings(claim.Obstacles)
	if step == "backup" {
		found = append(found, claim.Warnings...)
	}
	if !v.past.namedIn(found.Line()) {
		v.t.Fatalf("the %s has failed, and check has not said so: %v", step, err)
	}
	v.t.Log(err)
	v.note(step + " failed as announced")
	return true
}

// machine runs a command of the machine for backups.
func (v *vault) machine(args ...string) error {
	ctx, cancel := context.WithTimeout(v.t.Context(), 3*wait.Limit())
	defer cancel()
	cmd := rig.Command(ctx, v.t, slices.Concat(args, v.archive, []string{"--mysqld", v.mysqld})...)
	cmd.Env = append(cmd.Env, "TMPDIR="+v.work)
	out, err := cmd.CombinedOutput()
	must(v.t, ctx.Err())
	if err != nil {
		return fmt.Errorf("%w: %s", err, out[max(0, bytes.LastIndex(out, []byte("\nkingbus: "))):])
	}
	return nil
}

func (v *vault) create() error {
	var from []string
	for _, s := range v.servers {
		mysqltest.Readable(v.t, s.Instance)
		from = append(from, s.Addr())
	}
	return v.machine("backup", "create", "--from", strings.Join(from, ","), "--user=dba", "--password-file", v.secret,
		"--work-dir", v.work)
}

// despite finds the codes in the command that a refusal prints.
var despite = regexp.MustCompile(`--despite (\S+)\n$`)

// restoreInto goes on after a doubt, and notes it, so that the rows are still compared.
func (v *vault) restoreInto(dir, to string) error {
	err := v.machine("restore", "--into", dir, "--to", to)
	if codes := despite.FindStringSubmatch(fmt.Sprint(err)); codes != nil {
		v.note("doubt " + codes[1])
		err = v.machine("restore", "--into", dir, "--to", to, "--despite", codes[1])
	}
	if exit, is := errors.AsType[*exec.ExitError](err); is && exit.ExitCode() == 9 {
		v.t.Log(err)
		v.note("late doubt")
		return nil
	}
	return err
}

// restoreEnd restores the last moment that the status still promises.
func (v *vault) restoreEnd() {
	var to time.Time
	v.node.Await("the end of the range", func(s api.Status) bool {
		to = s.Archive.Backups.Last().To
		return !to.IsZero()
	})
	dir := filepath.Join(v.work, "end")
	must(v.t, v.restoreInto(dir, to.Format(time.RFC3339)))
	must(v.t, os.RemoveAll(dir))
}

// restore returns an error unless a restore gives the data of the source.
func (v *vault) restore() error {
	dir := filepath.Join(v.work, "data")
	if err := v.restoreInto(dir, "latest"); err != nil {
		return err
	}
	from := v.source()
	restored := &server{dialect: v.dialect, t: v.t, site: v.site, past: from.past}
	args := append(restored.options(""), "--event-scheduler=OFF",
		"--loose-innodb-directories=") // those have the files of the source
	restored.Instance = mysqltest.Start(v.t, mysqltest.Options{
		Name: "restored", Flavour: v.flavour, Args: args, Own: true,
		Copy: &mysqltest.Instance{DataDir: dir, ServerID: 1 << 30},
	})
	defer func() { must(v.t, errors.Join(restored.Close(), os.RemoveAll(dir))) }()
	zone := from.query("SELECT @@GLOBAL.time_zone")[0][0]
	got, want := restored.contents(zone), from.contents(zone)
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if got[name] != want[name] {
			return fmt.Errorf("%s is %.600s, and at the source %.600s", name, got[name], want[name])
		}
	}
	return wait.That(len(got) == len(want), "it has %d objects, and the source %d", len(got), len(want))
}

// contents returns the definition, the rows and the result of CHECK TABLE of each table, and the late accounts.
// A restore does not promise the rows of a MEMORY table.
func (s *server) contents(zone string) map[string]string {
	text := func(sql string) string {
		result, err := s.try("SET time_zone = '" + zone + "'; " + sql)
		slices.SortFunc(result, slices.Compare)
		return fmt.Sprint(result, err)
	}
	all := map[string]string{"accounts": text("SELECT user, plugin FROM mysql.user WHERE user = 'late'")}
	for _, row := range s.query("SELECT table_schema, table_name, engine FROM information_schema.tables " +
		"WHERE table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')") {
		table := "`" + row[0] + "`.`" + row[1] + "`"
		all["the definition of "+table] = text("SHOW CREATE TABLE " + table)
		if row[2] != "MEMORY" {
			all["the content of "+table] = text("SELECT * FROM " + table)
			all["the check of "+table] = text("CHECK TABLE " + table)
		}
	}
	return all
}
