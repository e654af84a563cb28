package failover

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/roster"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
)

var unattendedKills = flag.Int("kills", 0,
	"how often TestUnattended loses the source of each of four versions; 0: fixed cases, with two versions")

// TestUnattended loses the source again and again, while 8 applications write through primary-listen. A supervisor
// restarts the servers. No confirmed commit may be lost, and the tables must be equal.
func TestUnattended(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	run := func(name string, flavours []mysqltest.Flavour, play func(*unattended)) {
		for _, flavour := range flavours {
			t.Run(name+"-"+string(flavour), func(t *testing.T) {
				u := startUnattended(t, flavour)
				play(u)
				u.compare()
			})
		}
	}
	flavours := []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118}
	if *unattendedKills > 0 {
		run("random", append(flavours, mysqltest.MySQL80, mysqltest.MySQL97), (*unattended).playRandom)
		return
	}
	run("heals", flavours, (*unattended).playHealing)
	run("doubts", need.More(t, nil, flavours), (*unattended).playDoubts)
}

// playHealing has cases that need no command.
func (u *unattended) playHealing() {
	old := u.source()
	u.inRush(old, 300*time.Millisecond, func() { u.crash(old) })
	u.awaitProtection()
	u.heals(plainChange, (*mysqltest.Instance).Kill, roster.RewindDone)
	if !u.maria {
		u.heals(cascadingChange, (*mysqltest.Instance).Kill, roster.RewindRebuilt)
	}
	if need.More(u.t, false, true) {
		u.heals(plainChange, func(*mysqltest.Instance) {}, roster.RewindDone)
		if !u.maria {
			u.heals(largeChange, func(*mysqltest.Instance) {}, roster.RewindRebuilt)
			u.interruptCopy()
		}
	}
}

// heals expects that kingbus removes a change which waited behind a cut, and that it keeps the transaction.
func (u *unattended) heals(change string, behindCut func(*mysqltest.Instance), want roster.RewindStep) {
	u.t.Helper()
	old, mark := u.loseWith(change, behindCut)
	u.awaitProtection()
	w := u.lastRewind()
	if w.Server != old.Name || w.Step != want || !w.Automatic || w.Archived == "" {
		u.t.Fatalf("the last rewind is %+v, want an automatic one of %s, archived and %s", w, old.Name, want)
	}
	n := u.c.AwaitLeader()
	rig.Wants(u.t, n.Insist("events"), "no node has seen it crash", w.Archived)
	for _, n := range u.c.Nodes {
		if file := n.Insist("server", "rewinds", fmt.Sprint(w.ID), "--out=-"); !strings.Contains(file, mark) {
			u.t.Errorf("the transactions of rewind %d at %s lack the change", w.ID, n.Name)
		}
	}
}

// interruptCopy kills a server during a copy that takes longer than three requests of the leader. A limit of the
// bandwidth would not hold the copy back on a fast machine, because CLONE sleeps for at most a second at a time.
func (u *unattended) interruptCopy() {
	old, _ := u.loseWith(cascadingChange, func(old *mysqltest.Instance) {
		rig.Execute(u.t, old, "SET GLOBAL clone_delay_after_data_drop = 3600")
	})
	rig.AwaitValue(u.t, old, "SELECT COUNT(*) FROM performance_schema.clone_status "+
		"WHERE state = 'In Progress' AND begin_time < NOW() - INTERVAL 20 SECOND", "1")
	old.Kill()
	u.awaitProtection()
}

// playRandom counts how often each kind of fault heals.
func (u *unattended) playRandom() {
	faults := []struct {
		name       string
		begin, end func(*mysqltest.Instance)
	}{
		{"killed", (*mysqltest.Instance).Kill, func(old *mysqltest.Instance) { rig.Restart(u.t, old) }},
		{"cut off", u.cut, u.reconnect},
		{"frozen", (*mysqltest.Instance).Pause, func(old *mysqltest.Instance) {
			u.awaitFailover(old)
			old.Resume()
		}},
		{"killed behind a cut", u.cut, func(old *mysqltest.Instance) {
			rig.Pause(u.t.Context(), 100*time.Millisecond)
			old.Kill()
			u.reconnect(old)
		}},
	}
	r, results := seed.Rand(u.t), map[string]int{}
	for round := range *unattendedKills {
		fault, old, before, began := faults[round%len(faults)], u.source(), u.lastRewind(), time.Now()
		u.inRush(old, rig.Between(r, 200*time.Millisecond, 600*time.Millisecond), func() { fault.begin(old) })
		fault.end(old)
		result, why := "rejoined", u.awaitDecision(old)
		switch w := u.lastRewind(); {
		case why != "":
			result = "left to an operator"
			u.repair(old)
		case w.ID != before.ID && w.Step == roster.RewindRebuilt:
			result = "rebuilt"
		case w.ID != before.ID:
			result = "rewound"
		case u.source() == old:
			result = "stayed the source"
		}
		results[fault.name+": "+result]++
		u.t.Logf("round %d, %s: %s was %s: %s %s", round+1, time.Since(began).Round(time.Second), old.Name, fault.name,
			result, why)
		u.book.Check(u.source(), false)
		u.compareSettled(old)
	}
	for _, result := range slices.Sorted(maps.Keys(results)) {
		u.t.Logf("%3d %s", results[result], result)
	}
}

// compareSettled compares a former source with the source while applications write, because a later rebuild would
// hide a difference. It takes only the rows that no application can still insert.
func (u *unattended) compareSettled(old *mysqltest.Instance) {
	u.t.Helper()
	source := u.source()
	query := "SELECT CONCAT_WS(' ', COUNT(*), SUM(id)) FROM d.t WHERE id <= " +
		u.value(source, "SELECT MAX(id) FROM d.t")
	wait.For(u.t, "equal rows", rig.Paced(rig.CommandPause, func() error {
		got, want := u.value(old, query), u.value(source, query)
		return wait.That(got == want, "%s has %s, and the source %s", old.Name, got, want)
	}))
	rig.AwaitValue(u.t, old, "SELECT (SELECT SUM(id) FROM d.t) - (SELECT SUM(total) FROM d.sums)", "0")
}

// awaitDecision returns why kingbus leaves a server to an operator, or "" once the cluster is protected.
func (u *unattended) awaitDecision(old *mysqltest.Instance) (why string) {
	u.t.Helper()
	const patience = 15 * time.Second // kingbus tries again within 10 s
	since := time.Now()
	wait.For(u.t, "a decision about "+old.Name, rig.Paced(time.Second, func() error {
		if why = u.whyLeft(old); why == "" {
			since = time.Now()
			return u.protected()
		}
		return wait.That(time.Since(since) > patience, "%s", why)
	}))
	return why
}

func (u *unattended) whyLeft(old *mysqltest.Instance) string {
	list, _ := api.OpListServers.Call(u.t.Context(), u.c.AwaitLeader().API()) // the callers ask again
	for _, l := range list {
		for _, f := range l.Findings {
			if l.Name == old.Name && f.ID == "not_rejoined" {
				return f.Text
			}
		}
	}
	if w := u.lastRewind(); w.Step == roster.RewindFailed {
		return "its rewind has failed: " + w.Error
	}
	return ""
}

// repair does what the messages tell an operator, and waits until the cluster is protected again.
func (u *unattended) repair(old *mysqltest.Instance) {
	u.t.Helper()
	u.rejoin(old)
	u.awaitProtection()
}

// rejoin rewinds a former source, or else rebuilds it.
func (u *unattended) rejoin(old *mysqltest.Instance) {
	u.t.Helper()
	n := u.c.AwaitLeader()
	if out, err := n.Run("server", "rejoin", old.Name, "--rewind"); err != nil {
		u.t.Log(out)
		if u.maria {
			rig.RebuildMaria(u.t, u.source(), old)
			n.Insist("server", "rejoin", old.Name)
		} else {
			rig.ReadAdvice(u.t, out).Choose("--rebuild").Follow(n.Insisting(), nil)
			u.must(os.RemoveAll(filepath.Join(u.c.Dir, old.Name+"-surplus.binlog")))
		}
	}
}

// playDoubts has cases that must not heal.
func (u *unattended) playDoubts() {
	semiSync := "rpl_semi_sync_source_enabled"
	if u.maria {
		semiSync = "rpl_semi_sync_master_enabled"
	}
	before := u.lastRewind()
	left := func(old *mysqltest.Instance, want string) {
		u.t.Helper()
		wait.For(u.t, "a refusal", rig.Paced(time.Second, func() error {
			if w := u.lastRewind(); w.ID != before.ID && w.Automatic {
				u.t.Fatalf("kingbus has begun %+v, want the refusal %q", w, want)
			}
			why := u.whyLeft(old)
			return wait.That(strings.Contains(why, want), "the reason is %q, want %q", why, want)
		}))
		n := u.c.AwaitLeader()
		check, _ := n.Run("check", "--all") // it fails if the cluster has no other replica
		rig.Wants(u.t, check, "not_rejoined")
		rig.Wants(u.t, n.Insist("events"), want)
	}

	old, _ := u.loseWith(plainChange, func(old *mysqltest.Instance) {
		rig.Execute(u.t, old, fmt.Sprintf("SET GLOBAL %s = OFF", semiSync))
		rig.AwaitValue(u.t, old, "SELECT COUNT(*) FROM d.marks", "1")
		rig.Execute(u.t, old, fmt.Sprintf("SET GLOBAL %s = ON", semiSync))
	})
	left(old, "did not all wait for semi-sync")
	u.repair(old)

	old, _ = u.loseWith(plainChange, func(old *mysqltest.Instance) { u.must(old.Restart(u.t.Context())) })
	left(old, "its binlog shows a normal stop")
	u.repair(old)

	if !u.maria {
		rig.Execute(u.t, u.source(), "SET sql_log_bin = 0; CREATE TABLE d.own (id INT PRIMARY KEY)")
		n := u.c.AwaitLeader() // otherwise, the failover would wait
		checked{t: u.t, node: n}.adviceFor("missing_tables").Choose("accept").Follow(n.Insisting(), nil)
		old, _ = u.loseWith(cascadingChange, (*mysqltest.Instance).Kill)
		left(old, "lacks its table d.own")
		u.repair(old)
	}

	old = u.source()
	rig.Execute(u.t, old, "CREATE TABLE d.legacy (id INT PRIMARY KEY, price INT) ENGINE = MyISAM; "+
		"INSERT INTO d.legacy VALUES (1, 10), (2, 10), (3, 10); FLUSH LOCAL TABLES d.legacy")
	u.background(old, "UPDATE d.legacy SET price = SLEEP(IF(id = 3, 1000, 0))")
	rig.AwaitValue(u.t, old, "SELECT COUNT(*) FROM information_schema.processlist "+
		"WHERE state = 'User sleep' AND info LIKE 'UPDATE d.legacy%'", "1")
	u.crash(old)
	left(old, "d.legacy")
	u.rejoin(old) // until the finding ends, it blocks a switchover to that server
	rig.Execute(u.t, u.source(), "DROP TABLE d.legacy")
	n := u.c.AwaitLeader()
	checked{t: u.t, node: n}.adviceFor("crashed_tables").Choose("accept").Follow(n.Insisting(), nil)
	u.awaitProtection()
}
