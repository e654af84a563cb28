package failover

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/replication/semisync"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
)

var (
	failovers    = flag.Int("failovers", 4, "number of failovers in TestFailovers; each four have all kinds of faults")
	switches     = flag.Int("switches", 4, "how often TestFailovers moves the role of the source after that")
	failoverSeed = flag.Uint64("failover-seed", 0, "seed of TestFailovers; 0: that of KINGBUS_TEST_SEED")
)

// TestFailovers makes one source after the other fail: by kill -9, by freezing the process, or by
// cutting the network between the source and kingbus. Often, a node, the leader, or another server
// is killed during the failover. Sometimes, one node is cut off from the source before that.
// Applications write through --primary-listen, and one writes directly to the old source. After the
// failovers, the role of the source moves between the same servers, with faults as well. Every
// confirmed commit must be on all servers exactly once.
//
// The seed determines the faults and their times, but not which node is the leader.
func TestFailovers(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	seed := cmp.Or(*failoverSeed, seed.Of(t))
	x := newLosses(t, true)
	book := startBook(t, x)
	var took []time.Duration
	for round := range *failovers {
		took = append(took, x.round(rand.New(rand.NewPCG(seed, uint64(round))), round, faultsOf(seed, round)))
		x.repair()
		if round%10 == 9 {
			book.Check(x.source, false)
		}
	}
	r := rand.New(rand.NewPCG(seed, 1<<32))
	for round := range *switches {
		x.move(r, round)
		x.repair()
		if round%10 == 9 {
			book.Check(x.source, false)
		}
	}
	x.finish(book)
	if len(took) == 0 {
		return
	}
	slices.Sort(took)
	t.Logf("%d failovers; the new source was followed after %s (median), %s (worst)", len(took), took[len(took)/2],
		took[len(took)-1])
}

// faults selects what happens in one round: how the source fails, and what else does.
type faults struct{ source, also int }

// faultsOf returns the faults of a round. Four rounds have all of them, in random order.
func faultsOf(seed uint64, round int) faults {
	r := rand.New(rand.NewPCG(seed, 2<<32+uint64(round/4)))
	return faults{r.Perm(4)[round%4], r.Perm(4)[round%4]}
}

// finish ends all writes, and checks every server.
func (x *losses) finish(b *rig.Book) {
	x.t.Helper()
	b.Stop()
	rig.AwaitCommits(x.t, x.source)
	for _, inst := range slices.Concat(x.servers, x.readers) {
		rig.AwaitCaughtUp(x.t, inst, x.source)
		b.Check(inst, true)
	}
}

// losses is a cluster whose source fails again and again.
type losses struct {
	t       *testing.T
	c       *rig.Cluster
	servers []*mysqltest.Instance
	gates   map[*mysqltest.Instance]*rig.Gate
	readers []*mysqltest.Instance // semi-sync replicas that read by file and position
	undo    []func()

	mu     sync.Mutex
	source *mysqltest.Instance
}

// now returns the present source, as far as the test knows.
func (x *losses) now() *mysqltest.Instance {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.source
}

// newLosses starts a cluster and its servers. If gated is set, kingbus connects to them through gates.
func newLosses(t *testing.T, gated bool) *losses {
	ctx := t.Context()
	dir := rig.Dir(t)
	x := &losses{t: t, gates: map[*mysqltest.Instance]*rig.Gate{}}
	for i := range 3 {
		o := mysqltest.Options{Name: fmt.Sprintf("db%d", i+1), Persist: true, Args: mysqltest.Durable(
			"--plugin-load-add=semisync_source.so", "--plugin-load-add=mysql_clone.so",
		)}
		var inst *mysqltest.Instance
		if i == 0 {
			inst = rig.StartSource(t, dir, o)
		} else {
			inst = mysqltest.Start(t, o)
		}
		x.servers, x.gates[inst] = append(x.servers, inst), rig.NewGate(t, inst.Addr())
	}
	address := func(inst *mysqltest.Instance) string {
		if gated {
			return x.gates[inst].Addr()
		}
		return inst.Addr()
	}
	x.source = x.servers[0]
	rig.Execute(t, x.source, "SET PERSIST rpl_semi_sync_source_timeout = 4294967295, "+
		"PERSIST rpl_semi_sync_source_wait_no_replica = ON, PERSIST rpl_semi_sync_source_enabled = ON")
	x.c = rig.NewCluster(t, dir, x.source, 3, "--source=mysql://repl@"+address(x.source),
		"--failover=auto", "--source-heartbeat=500ms", "--primary-listen=127.0.0.1:0")
	rig.Execute(t, x.source, "CREATE DATABASE d; CREATE TABLE d.t (id BIGINT NOT NULL, KEY (id)); "+
		"CREATE USER app IDENTIFIED BY 'app'; GRANT INSERT ON d.* TO app")
	secret := rig.PasswordFile(t, dir)
	for i, inst := range x.servers {
		rig.CreateManager(t, inst)
		showEngines(t, inst)
		if i > 0 {
			x.c.Follow(ctx, inst, x.c.Names[i])
			rig.AwaitCaughtUp(t, inst, x.source)
			rig.Execute(t, inst, "SET PERSIST super_read_only = ON")
		}
		x.c.AwaitLeader().Insist("server", "add", inst.Name, address(inst), "--user=manager",
			"--password-file", secret)
	}
	reader := mysqltest.Start(t, mysqltest.Options{Name: "reader", Args: []string{
		"--plugin-load-add=semisync_replica.so", "--rpl-semi-sync-replica-enabled=ON",
	}})
	x.readers = append(x.readers, reader)
	x.c.Nodes["n3"].Follow(ctx, reader, "SOURCE_LOG_FILE='binlog.000001', SOURCE_LOG_POS=4, SOURCE_CONNECT_RETRY=1")
	x.c.AwaitOnLeader("the source to be safe", func(s api.Status) bool {
		return s.Source.SemiSync.State == semisync.StateWaiting
	})
	return x
}

// round makes the source fail. It returns how long it took until kingbus followed another one.
func (x *losses) round(r *rand.Rand, round int, f faults) time.Duration {
	x.t.Helper()
	if round%3 == 1 {
		x.cutOne(r)
	}
	old := x.source
	others := slices.DeleteFunc(slices.Clone(x.servers), func(s *mysqltest.Instance) bool { return s == old })
	var what string
	switch f.source {
	case 0, 1:
		what = "kill -9"
		old.Kill()
	case 2:
		what = "kill -STOP"
		old.Pause()
		x.undo = append(x.undo, old.Resume)
	default:
		what = "cut off from kingbus"
		x.undo = append(x.undo, x.gates[old].Shut())
	}
	began, moment := time.Now(), time.Duration(r.IntN(4500))*time.Millisecond
	victim, other := others[r.IntN(2)], x.c.Nodes[x.c.Names[r.IntN(3)]]
	also := "nothing else"
	kill := func(name string, n *rig.Node) {
		if n != nil {
			also = fmt.Sprintf("%s, %s, dies after %s", name, n.Name, moment)
			rig.Pause(x.t.Context(), moment)
			n.Kill()
			x.undo = append(x.undo, n.Start)
		}
	}
	switch f.also {
	case 0:
		kill("a node", other)
	case 1:
		rig.Pause(x.t.Context(), moment)
		moment = 0
		kill("the leader", x.c.Leader())
	case 2:
		also = fmt.Sprintf("%s dies after %s, for a second", victim.Name, moment)
		rig.Pause(x.t.Context(), moment)
		victim.Kill()
		rig.Pause(x.t.Context(), time.Second)
		rig.Restart(x.t, victim)
	}
	x.mu.Lock()
	x.source = nil
	x.mu.Unlock()
	next := x.c.AwaitSource(others)
	took := time.Since(began).Round(time.Millisecond)
	x.mu.Lock()
	x.source = next
	x.mu.Unlock()
	x.t.Logf(
		"%s round %d: %s: %s; %s. %s is the source after %s",
		time.Now().UTC().Format("15:04:05"),
		round,
		old.Name,
		what,
		also,
		next.Name,
		took,
	)
	rig.Pause(x.t.Context(), time.Duration(r.IntN(1000))*time.Millisecond)
	return took
}

// cutOne cuts the source off from one node, often from the leader. Then another node must become the
// leader. The source is not lost, so no failover may begin, unless the source is too busy to answer
// the other nodes in time.
func (x *losses) cutOne(r *rand.Rand) {
	x.t.Helper()
	leader := x.c.AwaitLeader()
	n := leader
	if r.IntN(3) == 0 {
		n = x.c.Nodes[x.c.Names[r.IntN(3)]]
	}
	x.undo = append(x.undo, x.gates[x.source].ShutFor(n.Proc.Cmd.Process.Pid))
	began, busy := time.Now(), x.unanswered(n)
	wait.For(x.t, "another leader", rig.Paced(rig.CommandPause, func() error {
		if leader != n {
			return nil
		}
		leader = x.c.AwaitLeader()
		s, err := leader.Status()
		replaced := err == nil && !strings.EqualFold(s.Source.ServerUUID, x.source.UUID) // then the leader may stay
		return wait.That(leader != n || replaced, "%s still leads", n.Name)
	}))
	x.t.Logf("%s is cut off from %s; %s leads after %s", x.source.Name, n.Name, leader.Name,
		time.Since(began).Round(time.Millisecond))
	s, err := leader.Status()
	if err == nil && !strings.EqualFold(s.Source.ServerUUID, x.source.UUID) && x.unanswered(n) > busy {
		next := x.c.AwaitSource(x.servers)
		x.t.Logf("%s did not answer the other nodes in time, and %s replaced it", x.source.Name, next.Name)
		x.mu.Lock()
		x.source = next
		x.mu.Unlock()
		x.repair()
		return
	}
	if err != nil || !strings.EqualFold(s.Source.ServerUUID, x.source.UUID) {
		x.t.Fatalf("%s follows %s, although only %s has lost the source, %s: %v", leader.Name, s.Source.ServerUUID,
			n.Name, x.source.UUID, err)
	}
}

// unanswered counts how often the source has not answered a node other than n.
func (x *losses) unanswered(n *rig.Node) (count int) {
	for _, name := range x.c.Names {
		if name != n.Name {
			log, _ := os.ReadFile(filepath.Join(x.c.Dir, name+".log"))
			count += strings.Count(string(log), "neither can this node")
		}
	}
	return count
}

// repair undoes all faults, and makes all servers but the source replicas.
func (x *losses) repair() {
	x.t.Helper()
	for _, f := range x.undo {
		f()
	}
	x.undo = nil
	for _, inst := range x.servers {
		rig.Restart(x.t, inst)
	}
	// kingbus automatically fails over only once an hour, unless an operator has begun a switch
	// since then.
	wait.For(x.t, x.source.Name+" to be the source", rig.Paced(rig.CommandPause, func() error {
		return x.isSource(x.source)
	}))
	for _, inst := range x.servers {
		if inst != x.source {
			x.rejoin(inst)
		}
	}
	all := rig.ExecutedOf(x.t, x.source)
	for _, inst := range slices.Concat(x.servers, x.readers) { // they may have more rows
		rig.AwaitAtLeast(x.t, inst, all)
	}
}

// isSource asks for a switch to a server. It returns nil if the reply is that the server is the source.
func (x *losses) isSource(inst *mysqltest.Instance) error {
	x.t.Helper()
	out, err := x.c.AwaitLeader().Run("source", "switch", inst.Name)
	return wait.That(err != nil && strings.Contains(out, "is the source already"), "switch: %v\n%s", err, out)
}

// rejoin makes a server a replica, and rebuilds it if necessary. It starts the server again after
// the rebuild.
func (x *losses) rejoin(inst *mysqltest.Instance) {
	x.t.Helper()
	defer rig.Supervise(x.t, inst)()
	wait.For(x.t, inst.Name+" to rejoin", rig.Paced(rig.CommandPause, func() error {
		_ = os.Remove(filepath.Join(x.c.Dir, inst.Name+"-surplus.binlog"))
		out, err := x.c.AwaitLeader().Run("server", "rejoin", inst.Name, "--rebuild")
		return wait.That(err == nil, "%v\n%s", err, out)
	}))
}

// startBook starts applications that write through the nodes, and one that writes directly to the source.
func startBook(t *testing.T, x *losses) *rig.Book {
	b := rig.NewBook(t)
	for i := range 3 {
		b.StartApplication(func() string { return x.c.Nodes[x.c.Names[(i+int(time.Now().Unix()))%3]].Primary() })
	}
	last := ""
	b.StartApplication(func() string { // an application that does not notice a failover for a while
		if source := x.now(); source != nil {
			last = source.Addr()
		}
		return last
	})
	return b
}
