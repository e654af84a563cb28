package failover

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
	mysql "kingbus/internal/mysql/wire"
	"kingbus/internal/replication/semisync"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
)

var (
	cutCount = flag.Int("cuts", 0, "number of cuts in TestCuts; 0 lets the tier decide")
	cutSeed  = flag.Uint64("cut-seed", 0, "seed of TestCuts; 0: that of KINGBUS_TEST_SEED")
)

// TestCuts cuts hosts off from each other: MySQL servers, nodes and applications. A cut has one or
// both directions. It loses packets, or resets connections. Some cuts are healed in the middle of a
// failover, or replaced by another one. Applications write all the time, through --primary-listen and
// directly to each server, some of them with all privileges. After each cut, every confirmed commit must
// be on all servers exactly once, so at most one server has confirmed commits at a time. All servers and
// nodes must be equal.
//
// The first cuts are fixed, and make a node hold its connections. The seed determines the other cuts
// and their times, but not which node is the leader.
func TestCuts(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	seed := cmp.Or(*cutSeed, seed.Of(t))
	x := newPartitions(t)
	x.majorityReturns()
	x.wrongKeyMeanwhile()
	x.failoverMeanwhile(3, false)
	if need.More(t, false, true) {
		x.failoverMeanwhile(5, true)
	}
	cuts := cmp.Or(*cutCount, need.More(t, 2, 3))
	for round := range cuts {
		x.round(rand.New(rand.NewPCG(seed, uint64(round))), round)
	}
	x.book.Stop()
	if out, err := x.c.AwaitLeader().AwaitPeers().Run("verify"); err != nil {
		t.Errorf("verify: %v\n%s", err, out)
	}
	if len(x.without) == 0 {
		return
	}
	slices.Sort(x.without)
	t.Logf("%d cuts, %d failovers, %d confirmed commits; none of them for %s (median of the cuts) to %s", cuts,
		x.failovers, x.book.Count(), x.without[len(x.without)/2], x.without[len(x.without)-1])
}

// partitions is a cluster on hosts that are cut off from each other.
type partitions struct {
	losses
	hosts     *rig.Hosts
	book      *rig.Book
	failovers int
	without   []time.Duration // for each cut, the longest time without a confirmed commit
}

func newPartitions(t *testing.T) *partitions {
	dir := rig.Dir(t)
	servers, nodes, clients := []string{"db1", "db2", "db3"}, []string{"n1", "n2", "n3"}, []string{"a1", "a2"}
	x := &partitions{losses: losses{t: t}, hosts: rig.NewHosts(t, slices.Concat(servers, nodes, clients)...)}
	for i, name := range servers {
		h := x.hosts.All[name]
		inst := rig.StartSource(t, dir, mysqltest.Options{
			Name: name, Persist: true, Through: h.Through(), Host: h.Address, Port: 3306,
			Args: []string{
				"--plugin-load-add=semisync_source.so", "--plugin-load-add=mysql_clone.so",
				fmt.Sprintf("--server-id=%d", i+1),
			},
		})
		rig.CreateManager(t, inst)
		showEngines(t, inst)
		x.servers = append(x.servers, inst)
	}
	x.source = x.servers[0]
	rig.Execute(t, x.source, "SET PERSIST rpl_semi_sync_source_timeout = 4294967295, "+
		"PERSIST rpl_semi_sync_source_wait_no_replica = ON, PERSIST rpl_semi_sync_source_enabled = ON")
	x.startNodes(dir, nodes)
	rig.Execute(t, x.source, `CREATE DATABASE d; CREATE TABLE d.t (id BIGINT NOT NULL, KEY (id));
		CREATE USER app IDENTIFIED BY 'app'; GRANT INSERT ON d.* TO app;
		CREATE USER super IDENTIFIED BY 'app'; GRANT INSERT, SUPER, CONNECTION_ADMIN ON *.* TO super;
		CREATE USER boss IDENTIFIED BY 'app'; GRANT ALL ON *.* TO boss`)
	secret := rig.PasswordFile(t, dir)
	for _, inst := range x.servers {
		x.c.AwaitLeader().Insist("server", "add", inst.Name, inst.Addr(), "--user=manager", "--password-file", secret)
	}
	x.repair()
	x.book = rig.NewBook(t)
	for i, name := range clients {
		from := x.hosts.All[name]
		for _, account := range []string{"app", "boss"} {
			x.book.StartWriter(func(ctx context.Context) {
				x.write(ctx, from, func(n int) (address, user string) {
					return x.hosts.All[nodes[(n+i)%len(nodes)]].Address + ":3306", account
				})
			})
		}
		for _, inst := range x.servers {
			x.book.StartWriter(func(ctx context.Context) {
				x.write(ctx, from, func(n int) (address, user string) {
					return inst.Addr(), []string{"boss", "app", "super"}[(n+i)%3]
				})
			})
		}
	}
	return x
}

// startNodes starts a cluster that follows the source.
func (x *partitions) startNodes(dir string, names []string) {
	x.t.Helper()
	x.c = &rig.Cluster{T: x.t, Dir: dir, Source: x.source, Names: names, Nodes: map[string]*rig.Node{}}
	var initial []string
	for _, name := range names {
		initial = append(initial, name+"="+x.hosts.All[name].Address+":8407")
	}
	for _, name := range names {
		h := x.hosts.All[name]
		n := &rig.Node{Process: rig.NewProcess(x.t, dir, name, x.source, "--node-name", name,
			"--mysql-listen", h.Address+":3307",
			"--peer-listen", h.Address+":8407", "--initial-cluster", strings.Join(initial, ","), "--peer-insecure",
			"--primary-listen", h.Address+":3306", "--failover=auto", "--source-tls=pinned")}
		n.Host, x.c.Nodes[name] = h, n
		n.Start()
	}
}

// write writes rows from a host until ctx ends. login returns the address and the account for the nth
// connection. A connection stays open for a while if the server is read-only.
func (x *partitions) write(ctx context.Context, from *rig.Host, login func(n int) (address, user string)) {
	for n := 0; ctx.Err() == nil; n++ {
		address, user := login(n)
		c, err := mysql.Dial(ctx, mysql.ClientConfig{
			Address: address, User: user, Password: []byte("app"), TLSMode: mysql.TLSPreferred, Dial: from.Dial,
			ConnectTimeout: 3 * time.Second, ReadTimeout: 10 * time.Second, WriteTimeout: 3 * time.Second,
		})
		by := fmt.Sprintf("%s from %s at %s", user, from.Name, address)
		for refused := 0; err == nil && refused < 30 && ctx.Err() == nil; {
			if err = x.book.Insert(ctx, c, by); err == nil {
				rig.Pause(ctx, 2*rig.Pace)
			} else if mysql.IsCode(err, mysql.ErOptionPreventsStatement) {
				refused++
				err = nil
				rig.Pause(ctx, 100*time.Millisecond)
			}
		}
		if c != nil {
			_ = c.Close()
		}
		rig.Pause(ctx, 100*time.Millisecond)
	}
}

// partition is a cut between two groups of hosts.
type partition struct {
	one, others []string
	direction   string // of the packets that are stopped
	refuse      bool
}

func (p partition) String() string {
	how := "silent"
	if p.refuse {
		how = "refused"
	}
	return fmt.Sprintf("%s %s %s, %s", strings.Join(p.one, "+"), p.direction, strings.Join(p.others, "+"), how)
}

func (p partition) ways() (ways []rig.Way) {
	for _, a := range p.one {
		for _, b := range p.others {
			if p.direction != "<-" {
				ways = append(ways, rig.Way{From: a, To: b})
			}
			if p.direction != "->" {
				ways = append(ways, rig.Way{From: b, To: a})
			}
		}
	}
	return ways
}

// round cuts hosts off from each other, heals the cut, and waits until all is well again.
func (x *partitions) round(r *rand.Rand, round int) {
	x.t.Helper()
	x.c.AwaitOnLeader("the source to be safe", func(s api.Status) bool {
		return s.Source.SemiSync.State == semisync.StateWaiting
	})
	p, next, old := x.draw(r, round), x.draw(r, r.IntN(3)), x.source
	x.book.Longest()
	began := time.Now()
	x.hosts.Cut(p.ways(), p.refuse)
	when := x.moment(r)
	if r.IntN(4) == 0 {
		x.hosts.Cut(next.ways(), next.refuse)
		when += fmt.Sprintf(" and replaced by %s", next)
		rig.Pause(x.t.Context(), time.Duration(r.IntN(6000))*time.Millisecond)
	}
	x.hosts.Heal()
	healed := time.Since(began).Round(time.Millisecond)
	x.settle()
	x.book.AwaitNext()
	well, without := time.Since(began).Round(time.Millisecond), x.book.Longest().Round(time.Millisecond)
	x.without = append(x.without, without)
	if x.source != old {
		x.failovers++
	}
	x.t.Logf("%s round %d: %s; healed %s, after %s", began.UTC().Format(rig.Clock), round, p, when, healed)
	x.t.Logf("the source was %s and is %s; all is well after %s; no commits for %s", old.Name, x.source.Name,
		well, without)
	x.equal()
}

// draw returns a random partition. Two thirds of them isolate the source from a majority of the nodes.
func (x *partitions) draw(r *rand.Rand, round int) partition {
	x.t.Helper()
	source, leader, node := x.source.Name, x.c.AwaitLeader().Name, x.c.Names[r.IntN(3)]
	all := slices.Sorted(maps.Keys(x.hosts.All))
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	p := partition{direction: []string{"<->", "<->", "->", "<-"}[r.IntN(4)], refuse: r.IntN(2) == 0}
	kind := r.IntN(4)
	if round%3 == 2 {
		kind = 4 + r.IntN(5)
	}
	switch kind {
	case 0:
		p.one, p.others = []string{source}, x.c.Names
		return p
	case 1:
		p.one = []string{source}
	case 2:
		p.one = []string{source, "a1"}
	case 3:
		p.one = []string{source, node, "a2"}
	case 4:
		p.one, p.others = []string{source}, []string{leader}
		return p
	case 5:
		p.one = slices.DeleteFunc([]string{"db1", "db2", "db3"}, func(name string) bool { return name == source })
		p.others = x.c.Names
		return p
	case 6:
		p.one = []string{leader}
	case 7:
		p.one = all[:1]
	default:
		p.one = all[:2+r.IntN(3)]
	}
	for _, name := range all {
		if !slices.Contains(p.one, name) {
			p.others = append(p.others, name)
		}
	}
	return p
}

// moment waits until the cut is to be healed, and says what it has waited for: a random time, or a number
// of finished steps of a failover.
func (x *partitions) moment(r *rand.Rand) string {
	during, some, steps := r.IntN(3) > 0, time.Duration(r.IntN(600))*time.Millisecond, r.IntN(7)
	if !during {
		rig.Pause(x.t.Context(), 10*some)
		return "at a random time"
	}
	before := x.lastSwitch()
	ctx, cancel := context.WithTimeout(x.t.Context(), 10*time.Second)
	defer cancel()
	var now roster.Switch
	err := wait.Until(ctx, func() error {
		now = x.lastSwitch()
		return wait.That(now.ID != before.ID && (len(now.Took) >= steps || now.Ended()), "the step is %q", now.Step)
	})
	if err != nil { // not each cut causes a failover
		return "late"
	}
	rig.Pause(x.t.Context(), some/4)
	if now.Step == roster.StepFailed {
		return fmt.Sprintf("after a failover that failed (%s)", now.Error)
	}
	return fmt.Sprintf("when a failover had reached the step %q", now.Step)
}

// lastSwitch returns the newest switch that a node knows.
func (x *partitions) lastSwitch() (last roster.Switch) {
	for _, n := range x.c.Nodes {
		if sw, err := api.OpGetSwitchover.Call(context.Background(), n.API()); err == nil &&
			(sw.Started.After(last.Started) || sw.ID == last.ID && len(sw.Took) > len(last.Took)) {
			last = sw
		}
	}
	return last
}

// settle waits until there is a source, and makes all other servers replicas.
func (x *partitions) settle() {
	x.t.Helper()
	var source *mysqltest.Instance
	wait.For(x.t, "a source", rig.Paced(rig.CommandPause, func() error {
		source = x.c.AwaitSource(x.servers)
		return x.isSource(source)
	}))
	x.mu.Lock()
	x.source = source
	x.mu.Unlock()
	x.repair()
}

// equal compares all servers and nodes while nobody writes. It does so again if the source has got
// another commit meanwhile: after a cut, statements arrive whose clients have given up.
func (x *partitions) equal() {
	x.t.Helper()
	defer x.book.Hold()()
	for {
		rig.AwaitCommits(x.t, x.source)
		all := rig.ExecutedOf(x.t, x.source)
		different := x.differences(all)
		if !rig.ExecutedOf(x.t, x.source).Equal(all) {
			continue
		}
		if len(different) > 0 {
			x.t.Fatalf("%s, the source, has %s, but:\n%s", x.source.Name, all, strings.Join(different, "\n"))
		}
		break
	}
	x.book.Check(x.source, false)
}

// differences waits until all servers and nodes have the transactions of a set. It returns which of them
// have others, or other rows than the source.
func (x *partitions) differences(all gtid.Set) (found []string) {
	x.t.Helper()
	for _, name := range x.c.Names {
		s := x.c.Nodes[name].Await("all transactions", func(s api.Status) bool {
			return s.Ready && s.Stream.Executed.ContainsSet(all)
		})
		if !s.Stream.Executed.Equal(all) {
			found = append(found, fmt.Sprintf("%s has %s", name, s.Stream.Executed))
		}
	}
	for _, inst := range x.servers {
		rig.AwaitAtLeast(x.t, inst, all)
		if has := rig.ExecutedOf(x.t, inst); !has.Equal(all) {
			found = append(found, fmt.Sprintf("%s has %s", inst.Name, has))
		}
		if diff, err := mysqltest.CompareTables(x.t.Context(), x.source, inst); err != nil || diff != "" {
			found = append(found, fmt.Sprintf("%s has other tables: %s %v", inst.Name, diff, err))
		}
	}
	return found
}
