package operations

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

var syncsRounds = flag.Int("syncs-rounds", 0, "number of crashes in TestSingleFaults/syncs; 0 lets the tier decide")

// syncsFault is a way to lose a source that does not sync its binlog.
type syncsFault struct {
	name string
	// hit returns when the machines may start again.
	hit func(*syncsRound)
	// returns means that the source is back before a failover. If its binlog is short, kingbus replaces it by itself.
	// If it is complete, the operator has to follow the status.
	returns bool
}

// syncsFaults are repeated in this order. CI runs the first one.
var syncsFaults = []syncsFault{
	{name: "power loss with the leader", hit: func(r *syncsRound) { r.loseSource(r.leadHere, r.cutPower) }},
	{name: "power loss of everything", hit: (*syncsRound).loseEverything, returns: true},
	{name: "quick reboot", hit: (*syncsRound).quickReboot, returns: true},
	{name: "crash", hit: func(r *syncsRound) { r.loseSource(r.leadApart, r.crash) }},
	{name: "power loss with a follower", hit: func(r *syncsRound) { r.loseSource(r.leadApart, r.cutPower) }},
	{name: "crash and return", hit: (*syncsRound).crashAndReturn, returns: true},
	{name: "power loss of everything, and no replica", hit: (*syncsRound).loseReplicaToo, returns: true},
}

// runSourceSyncs runs rounds of the faults whose names match, and prints the results.
func runSourceSyncs(t *testing.T, wanted *regexp.Regexp, rounds int) {
	unwanted := func(f syncsFault) bool { return !wanted.MatchString(f.name) }
	faults := slices.DeleteFunc(slices.Clone(syncsFaults), unwanted)
	if len(faults) == 0 {
		return // -cases names faults of another table
	}
	x := newSite(t, mysqltest.MySQL84, threeMachines)
	r := x.useSourceSyncs()
	table := "| round | fault | commands | equal tables after |\n| --- | --- | --- | --- |"
	defer func() { t.Logf("with source-syncs=innodb, %d confirmed commits:\n%s", x.shop.Count(), table) }()
	r.copySource()
	for i := range rounds {
		table += fmt.Sprintf("\n| %d | %s |", i+1, r.run(faults[i%len(faults)]))
	}
	r.leave()
}

// syncsRound runs the faults at a site.
type syncsRound struct {
	blackout
	mysqld, work string
	stop         func() // the writers
	// wiped means that the replica has lost its data.
	wiped bool
	// delayed means that failover-delay is set until the source is replaced.
	delayed bool
}

// useSourceSyncs follows docs/source-syncs.md.
func (x *site) useSourceSyncs() *syncsRound {
	r := &syncsRound{
		blackout: blackout{&trial{site: x, outcome: &outcome{}}, &powerCase{}},
		mysqld:   mysqltest.Installed(x.t, mysqltest.MySQL84), work: mysqltest.OpenDir(x.t),
	}
	r.awaitHealth()
	r.leader.node.Insist("config", "set", "source-syncs=innodb", "rejoin=rebuild")
	r.awaitSyncs(verdict.SyncsAll, "neither a tested backup")
	r.backUp(r.replica)
	r.awaitSyncs(verdict.SyncsInnoDB, "")
	return r
}

// onBackupMachine runs a command that needs only the archive.
func (r *syncsRound) onBackupMachine(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 3*wait.Limit())
	defer cancel()
	cmd := rig.Command(ctx, r.t, append(args, "--mysqld", r.mysqld, "--archive",
		"file://"+filepath.Join(r.archive.Dir, "archive"),
		"--archive-identity-file", r.cluster.Nodes[nodeNames[0]].KeyFile("archive.key"))...)
	cmd.Env = append(cmd.Env, "TMPDIR="+r.work)
	out, err := child.Through(r.hosts.All[goodHost].Through(), cmd).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("kingbus %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// backUp copies a server, and tests the backup. With an earlier backup, the test compares the tables of both.
func (r *syncsRound) backUp(m *machine) string {
	_, err := r.onBackupMachine("backup", "create", "--from", fmt.Sprint(m.host, ":", m.server.Port), "--user=dba",
		"--password-file", rig.PasswordFile(r.t, r.dir), "--work-dir", r.work)
	must(r.t, err)
	out, err := r.onBackupMachine("backup", "test", "--work-dir", r.work)
	must(r.t, err)
	return out
}

// awaitSyncs waits for a healthy cluster whose status has a state and a reason, and whose servers agree with it.
func (r *syncsRound) awaitSyncs(code verdict.SyncsCode, why string) {
	wait.For(r.t, "source_syncs to be "+string(code), rig.Paced(lookPause, func() error {
		if err := r.health(); err != nil {
			return err
		}
		s, err := r.leader.node.Status()
		if err != nil || s.Verdict.Syncs == nil {
			return cmp.Or(err, errors.New("the status says nothing"))
		}
		const syncs = "SELECT CONCAT(@@sync_binlog, @@innodb_flush_log_at_trx_commit)"
		want := "11 11"
		if code == verdict.SyncsInnoDB {
			want = "01 11"
		}
		got := r.source.server.query(syncs)[0][0] + " " + r.replica.server.query(syncs)[0][0]
		return wait.That(s.Verdict.Syncs.Code == code && strings.Contains(s.Verdict.Syncs.Text, why) && got == want,
			"the servers have %s, and the status says %+v", got, s.Verdict.Syncs)
	}))
}

func (r *syncsRound) prepare(m *machine, how string) string {
	return r.leader.node.Insist("server", "prepare", "--user=dba", how, "--password-file",
		rig.PasswordFile(r.t, r.dir), fmt.Sprintf("%s=%s:%d", m.name, m.host, m.server.Port))
}

// copySource checks what must work beside the setting: the check, `server prepare`, and a copy of the busy source.
func (r *syncsRound) copySource() {
	r.leader.node.Insist("check", "--goal", "no-loss")
	plan := r.prepare(r.source, "--dry-run")
	must(r.t, wait.That(!strings.Contains(plan, "sync_binlog = 0") && !strings.Contains(plan, "PERSIST sync_binlog"),
		"prepare takes the value for that of an operator:\n%s", plan))
	defer r.write()()
	r.awaitCommits()
	out := r.backUp(r.source)
	must(r.t, wait.That(strings.Contains(out, " equal"), "the test has compared no tables:\n%s", out))
}

// run returns the cells of the round's row.
func (r *syncsRound) run(f syncsFault) string {
	r.notes, r.commands, r.took = nil, nil, 0
	defer func() {
		if r.took == 0 {
			r.t.Logf("%s has failed:\n%s", f.name, strings.Join(r.notes, "\n"))
		}
	}()
	defer r.repair()
	f.hit(r)
	r.stop() // a connection to a machine without power would hang for a minute
	r.stop = r.write()
	defer r.stop()
	r.repair()
	if f.returns {
		r.followStatus()
	}
	r.awaitSyncs(verdict.SyncsInnoDB, "") // that needs a replica without a crash
	r.awaitCommits()
	r.stop()
	r.compare()
	r.took = time.Since(r.began)
	row := fmt.Sprintf("%s | %s | %s", f.name, cmp.Or(strings.Join(r.commands, "; "), "none"), seconds(r.took))
	r.t.Log(row)
	return row
}

// begin returns while applications commit at a source that does not sync its binlog.
func (r *syncsRound) begin() {
	r.awaitSyncs(verdict.SyncsInnoDB, "")
	r.stop = r.write()
	r.awaitCommits()
	r.began = time.Now()
	r.note("%s leads, and %s is the source", r.leader, r.source)
}

// loseSource keeps the source down until kingbus has replaced it. Meanwhile, an application drops a table and renames
// another one, which must not prevent the rebuild.
func (r *syncsRound) loseSource(setUp, hit func(*machine)) {
	setUp(r.source)
	r.source.server.query("CREATE DATABASE IF NOT EXISTS staging")
	r.source.server.query("CREATE TABLE staging.import (id INT PRIMARY KEY)")
	r.source.server.query("CREATE TABLE staging.next (id INT PRIMARY KEY)")
	r.begin()
	hit(r.source)
	wait.For(r.t, "a failover", rig.Paced(lookPause, func() error {
		s, err := r.look()
		return cmp.Or(err, wait.That(s.Source.Connected && s.Source.ServerID == r.replica.server.ServerID, "none"))
	}))
	r.replica.server.query("DROP TABLE staging.import")
	r.replica.server.query("RENAME TABLE staging.next TO staging.done")
	r.replica.server.query("DROP TABLE staging.done")
}

// quickReboot starts the source's machine again within the delay of a failover.
func (r *syncsRound) quickReboot() {
	r.leader.node.Insist("config", "set", "failover-delay=1h")
	r.leadApart(r.source)
	r.begin()
	r.cutPower(r.source)
	r.repair()
	r.source.start()
	r.delayed = true
}

// crashAndReturn starts the source before a failover. Its machine keeps the end of the binlog in memory.
func (r *syncsRound) crashAndReturn() {
	r.leader.node.Insist("config", "set", "failover-delay=1h")
	r.begin()
	r.source.kill()
	r.source.start()
	r.leader.node.Insist("config", "set", "failover-delay=0")
}

// loseEverything starts the servers before the nodes, so that no failover comes first.
func (r *syncsRound) loseEverything() {
	r.begin()
	r.cutPowerOf(slices.Collect(maps.Values(r.machines)))
	r.repair()
	r.source.start()
	if !r.wiped {
		r.replica.start()
	}
}

// loseReplicaToo also takes the data of the replica away. Its TLS keys stay, as if they were in /etc.
func (r *syncsRound) loseReplicaToo() {
	r.wiped = true
	r.loseEverything()
	r.replica.down = true
}

// restoreReplica runs the advised restore, and starts the server on its result.
func (r *syncsRound) restoreReplica(advice string) {
	dir, data := filepath.Join(r.work, "restored"), r.replica.server.DataDir
	rig.ReadAdvice(r.t, advice).Choose("restore into").Fill("DIR", dir).Follow(r.onBackupMachine, nil)
	keys, err := filepath.Glob(filepath.Join(data, "*.pem"))
	must(r.t, err)
	for _, file := range keys {
		key, err := os.ReadFile(file)
		must(r.t, cmp.Or(err, os.WriteFile(filepath.Join(dir, filepath.Base(file)), key, 0o600)))
	}
	must(r.t, errors.Join(os.RemoveAll(data), os.CopyFS(data, os.DirFS(dir)), os.RemoveAll(dir)))
	r.commands, r.wiped, r.replica.down = append(r.commands, "restore into"), false, false
	r.replica.start()
	_, err = r.obey(advice, "server rejoin "+r.replica.name)
	must(r.t, err)
}

// followStatus runs the commands that the status prints, until the other server is the source. It forces no failover.
func (r *syncsRound) followStatus() {
	restored := r.wiped
	wait.For(r.t, "another source", rig.Paced(lookPause, func() error {
		s, err := r.look()
		switch {
		case err != nil || !s.Node.Leader:
			return cmp.Or(err, errors.New("no leader"))
		case s.Source.Connected && s.Source.ServerID == r.replica.server.ServerID:
			return nil
		}
		return cmp.Or(r.takeStep(s), fmt.Errorf("the status says: %s; %+v", s.Source.NextStep, s.Verdict.Syncs))
	}))
	if r.delayed {
		r.leader.node.Insist("config", "set", "failover-delay=0")
		r.delayed = false
	}
	if restored { // a restore brings no persisted variables
		r.prepare(r.replica, "--yes")
	}
}

// takeStep runs the next command of a status, if it has one.
func (r *syncsRound) takeStep(s api.Status) (err error) {
	next := s.Verdict.Writes.Next
	switch {
	case r.wiped && strings.Contains(next, "restore into"):
		r.restoreReplica(next)
	case r.wiped:
	case strings.Contains(s.Source.Error, "as after a power loss"):
		// The alert KingbusWritesBlocked goes by this code.
		must(r.t, wait.That(s.Verdict.Writes.Code == verdict.WritesBlocked, "%+v", s.Verdict.Writes))
	case s.Verdict.Syncs != nil && strings.Contains(s.Verdict.Syncs.Text, "kingbus switchover"):
		_, err = r.obey(s.Verdict.Syncs.Text, "kingbus switchover")
	}
	return err
}

// leave checks that the source is durable without kingbus.
func (r *syncsRound) leave() {
	password := rig.PasswordFile(r.t, r.dir)
	r.leader.node.Insist("server", "leave", "--user=dba", "--yes", "--password-file", password,
		"--replication-password-file", password)
	rig.AwaitValue(r.t, r.source.server.Instance, "SELECT @@sync_binlog", "1")
}
