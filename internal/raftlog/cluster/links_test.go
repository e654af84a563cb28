package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/raftlog/folder"
	"kingbus/internal/raftlog/vfs"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/wait"
)

// others returns all members except one.
func (g *group) others(m *member) (out []*member) {
	for _, other := range g.nodes {
		if other != m {
			out = append(out, other)
		}
	}
	slices.SortFunc(out, func(a, b *member) int { return strings.Compare(a.name, b.name) })
	return out
}

// TestLearnerCutOff: a learner knows no leader while it is cut off, and keeps a leader that is only idle.
func TestLearnerCutOff(t *testing.T) { bubble.Test(t, testLearnerCutOff) }

func testLearnerCutOff(t *testing.T) {
	g := newGroup(t, "n1")
	leader := g.start().leader()
	learner := g.add("n2")
	g.propose(numbered(0, 100))
	g.converge(1)
	follows := func() bool { return learner.node.Leader() == leader.node.id }
	g.await("the learner knows the leader", follows)
	select {
	case <-learner.node.LeaderChanged():
		t.Error("the learner has forgotten an idle leader")
	case <-time.After(10 * learner.node.cfg.Election):
	}
	g.net.set(leader.name, learner.name, true)
	g.await("the learner knows no leader", func() bool { return learner.node.Leader() == 0 })
	g.net.set(leader.name, learner.name, false)
	g.await("the learner knows the leader again", follows)
}

// TestLeaderCutOff: a leader must give up leadership if it cannot send to the other nodes, cannot
// receive from them, or both. The entries that it accepted meanwhile are void. When it is connected
// again, it gets the entries of the others.
func TestLeaderCutOff(t *testing.T) {
	for name, cut := range map[string]struct{ out, in bool }{
		"both": {true, true}, "cannot send": {true, false}, "cannot receive": {false, true},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			g := newGroup(t, "n1", "n2", "n3").impatient().start()
			for i := range 10 {
				g.propose(numbered(i, 100))
			}
			g.converge(10)
			old, lead := g.lead()
			for _, other := range g.others(old) {
				g.net.set(old.name, other.name, cut.out)
				g.net.set(other.name, old.name, cut.in)
			}
			lost := 0
			for lead.Err() == nil && lost < 5 && (cut.out || cut.in) {
				if err := old.node.Propose(context.Background(), numbered(1000+lost, 100)); err != nil {
					break
				}
				lost++
			}
			<-lead.Done()
			if cause := context.Cause(lead); !errors.Is(cause, ErrDeposed) {
				t.Errorf("leadership ended with %v", cause)
			}
			g.await("another one leads", func() bool {
				for _, other := range g.others(old) {
					if other.node.Leading() != nil {
						return true
					}
				}
				return false
			})
			for _, other := range g.others(old) {
				g.net.set(old.name, other.name, false)
				g.net.set(other.name, old.name, false)
			}
			g.propose(numbered(500, 100))
			g.await("all agree", func() bool {
				var want []byte
				for _, m := range g.nodes {
					got := bytes.Join(m.machine.all(), nil)
					if want == nil {
						want = got
					}
					if !bytes.Equal(got, want) || !bytes.Contains(got, numbered(500, 100)) {
						return false
					}
				}
				return true
			})
		})
	}
}

// TestCatchUp: a follower can ask for the commit index as often as it wants, without deposing the
// leader.
func TestCatchUp(t *testing.T) { bubble.Test(t, testCatchUp) }

func testCatchUp(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	_, lead := g.lead()
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	for i := range 30 {
		g.propose(numbered(i, 10))
		for _, m := range g.nodes {
			if err := m.node.CatchUp(ctx); err != nil {
				t.Fatalf("%s: %v", m.name, err)
			}
		}
	}
	if lead.Err() != nil {
		t.Errorf("the leader was deposed: %v", context.Cause(lead))
	}
}

// TestMajorityLost: without a majority, committed entries stay readable, and no further entries are
// committed.
func TestMajorityLost(t *testing.T) { bubble.Test(t, testMajorityLost) }

func testMajorityLost(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").impatient().start()
	g.propose(numbered(0, 10))
	g.converge(1)
	m, lead := g.lead()
	for _, other := range g.others(m) {
		other.close()
	}
	<-lead.Done()
	g.await("it knows of no leader", func() bool { return m.node.Status().LeaderID == 0 })
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := m.node.CatchUp(ctx); err == nil {
		t.Error("CatchUp succeeded without a majority")
	}
	if err := m.node.Propose(context.Background(), numbered(1, 10)); !errors.Is(err, ErrDropped) {
		t.Errorf("propose without a majority: %v", err)
	}
	if got := m.machine.count(); got != 1 {
		t.Errorf("%d payloads are there, want 1", got)
	}
}

// TestRepair: a damaged entry is fetched from a peer, whichever reader finds the damage.
func TestRepair(t *testing.T) { bubble.Test(t, testRepair) }

func testRepair(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	for i := range 100 {
		g.propose(numbered(i, 5000))
	}
	g.converge(100)
	m := g.leader()
	names, err := m.fs.ReadDir("d/log")
	if err != nil {
		t.Fatal(err)
	}
	flipped := ""
	for _, name := range names {
		if strings.HasSuffix(name, ".seg") && m.fs.Flip(filepath.Join("d/log", name), 20_000*8) {
			flipped = name
			break
		}
	}
	if flipped == "" {
		t.Fatal("nothing to flip")
	}
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	v, err := m.node.Verify(ctx, func(_, _ uint64) {})
	if err != nil || len(v.Differences) != 1 || v.Differences[0].Node != m.name {
		t.Fatalf("verify of a corrupted log: %+v, %v", v, err)
	}
	g.await("it is repaired", func() bool { return m.node.Status().Damaged == 0 })
	if v, err = m.node.Verify(ctx, func(_, _ uint64) {}); err != nil || len(v.Differences) != 0 || len(v.Nodes) != 2 {
		t.Errorf("verify after the repair: %+v, %v", v, err)
	}
}

// TestMend: a node has damage at the end of its log, or in entries that it must replay. It must
// take part only after it has fetched the lost entries.
func TestMend(t *testing.T) {
	for _, where := range []string{"the last segment", "a sealed segment", "the end is gone"} {
		bubble.Run(t, where, func(t *testing.T) {
			g := newGroup(t, "n1", "n2", "n3").start()
			leader := g.leader()
			for i := range 60 {
				g.propose(numbered(i, 3000))
			}
			g.converge(60)
			m := g.others(leader)[0]
			m.close()
			names, err := m.fs.ReadDir("d/log")
			if err != nil {
				t.Fatal(err)
			}
			var segments []string
			for _, name := range names {
				if strings.HasSuffix(name, ".seg") {
					segments = append(segments, filepath.Join("d/log", name))
				}
			}
			last := len(segments) - 1
			switch where {
			case "the last segment":
				if !m.fs.Flip(segments[last], 5000*8) {
					t.Fatal("nothing to flip")
				}
			case "a sealed segment": // remove the checkpoints, so that all entries must be replayed
				for _, name := range []string{segments[last-1]} {
					if !m.fs.Flip(name, 5000*8) {
						t.Fatal("nothing to flip")
					}
				}
				found, err := onDisk(m.fs).Checkpoints()
				if err != nil {
					t.Fatal(err)
				}
				for _, index := range found[1:] {
					if err := m.fs.Remove(onDisk(m.fs).CheckpointFile(index)); err != nil {
						t.Fatal(err)
					}
				}
			case "the end is gone":
				if err := m.fs.Remove(segments[last]); err != nil {
					t.Fatal(err)
				}
			}
			m.start()
			g.propose(numbered(60, 10))
			g.converge(61)
			g.await("all take part", func() bool {
				return !slices.ContainsFunc(g.leader().node.Members(),
					func(s MemberStatus) bool { return !s.Up || s.Installing != nil })
			})
			ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
			defer cancel()
			if v, err := g.leader().node.Verify(ctx, func(_, _ uint64) {}); err != nil || len(v.Differences) != 0 {
				t.Errorf("verify: %+v, %v", v, err)
			}
			g.await("the file of the corruption is removed", func() bool {
				_, err := vfs.ReadFile(m.fs, "d/mend", 1<<10)
				return errors.Is(err, fs.ErrNotExist)
			})
		})
	}
}

// TestRecover: one survivor continues alone with its whole log. The other nodes can never join its
// new cluster with their old folders.
func TestRecover(t *testing.T) { bubble.Test(t, testRecover) }

func testRecover(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	for i := range 50 {
		g.propose(numbered(i, 3000))
	}
	g.converge(50)
	for _, m := range g.nodes {
		m.close()
	}
	m := g.nodes["n2"]
	c := m.config()
	_ = c.Listener.Close()
	var plan RecoverPlan
	if done, err := Recover(c, func(p RecoverPlan) bool { plan = p; return false }); done || err != nil {
		t.Fatalf("asked and not confirmed: %v, %v", done, err)
	}
	if len(plan.Members) != 3 || plan.Last < 50 || plan.LastTerm == 0 {
		t.Errorf("plan %+v", plan)
	}
	m.start()
	if st := m.node.Status(); st.ClusterID != plan.ClusterID {
		t.Errorf("after a plan that was not confirmed: %+v", st)
	}
	m.close()
	c = m.config()
	_ = c.Listener.Close()
	if done, err := Recover(c, func(p RecoverPlan) bool { plan = p; return true }); !done || err != nil {
		t.Fatal(err)
	}
	m.start()
	g.propose(numbered(50, 10))
	g.await("all is there", func() bool { return m.machine.count() == 51 })
	if st := m.node.Status(); st.ClusterID != plan.NewClusterID || len(m.node.Members()) != 1 {
		t.Errorf("%+v, members %+v", st, m.node.Members())
	}
	old := g.nodes["n1"].start()
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	if err := m.node.Add(ctx, "n1", old.address); !errors.Is(err, ErrOtherCluster) {
		t.Errorf("add a node of the old cluster: %v", err)
	}
	old.close()
	old.fs, old.initial = memfs.New(5), nil
	g.add("n1")
	g.promote("n1")
	g.await("it has all", func() bool { return g.nodes["n1"].machine.count() == 51 })
}

// slowMachine applies entries after a certain index only when its gate opens.
type slowMachine struct {
	*counter
	after uint64
	gate  chan struct{}
}

func (m slowMachine) Apply(entries []Entry) error {
	if entries[len(entries)-1].Index > m.after {
		<-m.gate
	}
	return m.counter.Apply(entries)
}

// TestVoteAfterCatchUp: the leader dies while another node is catching up. The third node needs
// that node's vote. It must get the vote as soon as both have the same entries.
func TestVoteAfterCatchUp(t *testing.T) { bubble.Test(t, testVoteAfterCatchUp) }

func testVoteAfterCatchUp(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	for _, m := range g.nodes {
		m.change = func(c *Config) { c.Window = 10 }
	}
	g.start()
	for i := range 50 {
		g.propose(numbered(i, 100))
	}
	g.converge(50)
	leader := g.leader()
	far, other := g.others(leader)[0], g.others(leader)[1]
	after := far.node.Status().LastIndex
	far.close()
	for i := range 200 {
		g.propose(numbered(50+i, 100))
	}
	g.await("the other one has it", func() bool { return other.machine.count() == 250 })
	gate := make(chan struct{})
	far.change = func(c *Config) {
		c.Window, c.Machine = 10, slowMachine{c.Machine.(*counter), after, gate}
	}
	far.start()
	g.await("it catches up", far.node.CatchingUp)
	leader.crash(1)
	close(gate)
	g.await("one of the two leads", func() bool { return other.node.Leading() != nil || far.node.Leading() != nil })
	leader.start()
	g.converge(250)
}

// TestTermAfterCatchUp: a node that has fetched entries of later terms must have promised these
// terms, also on disk, when it takes part in Raft again. Initial members begin with the term of the
// first entry.
func TestTermAfterCatchUp(t *testing.T) { bubble.Test(t, testTermAfterCatchUp) }

func testTermAfterCatchUp(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").impatient()
	for _, m := range g.nodes {
		m.change = func(c *Config) { c.Window = 10 }
	}
	g.start()
	for _, m := range g.nodes {
		g.await(m.name+" takes part", func() bool { return !m.node.CatchingUp() })
		if term := m.node.hard.raft().GetTerm(); term < folder.FirstTerm {
			t.Errorf("%s begins with term %d", m.name, term)
		}
	}
	for i := range 5 {
		g.propose(numbered(i, 100))
	}
	g.converge(5)
	far := g.others(g.leader())[0]
	far.close()
	for i := range 6 { // each entry in a later term
		_ = g.leader().node.HandOver(t.Context()) // it may take too long, and need not succeed each time
		for k := range 10 {
			g.propose(numbered(5+10*i+k, 100))
		}
	}
	far.start()
	g.await("it has caught up", func() bool {
		return !far.node.CatchingUp() && far.node.applied.Load() >= g.leader().node.applied.Load()
	})
	last, err := far.node.segments.Term(far.node.segments.LastIndex())
	if err != nil {
		t.Fatal(err)
	}
	if term := far.node.hard.raft().GetTerm(); term < last {
		t.Errorf("%s has promised term %d, and entries of term %d", far.name, term, last)
	}
}

// TestFullDisks: a follower whose disk is full acknowledges nothing. A leader whose disk is full
// transfers leadership to a node with free space. All nodes continue when there is space again.
func TestFullDisks(t *testing.T) { bubble.Test(t, testFullDisks) }

func testFullDisks(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3").start()
	for i := range 10 {
		g.propose(numbered(i, 1000))
	}
	g.converge(10)
	leader := g.leader()
	full, third := g.others(leader)[0], g.others(leader)[1]
	full.fs.SetLimit(0)
	for i := range 50 {
		g.propose(numbered(10+i, 5000))
	}
	g.await("the other two go on", func() bool { return third.machine.count() == 60 })
	if got := full.machine.count(); got == 60 {
		t.Error("a node without free space has accepted entries")
	}
	leader.node.SetFull(true)
	g.await("a node with room leads", func() bool { return third.node.Leading() != nil })
	leader.node.SetFull(false)
	full.fs.SetLimit(-1)
	g.converge(60)
	third.close()
	g.propose(numbered(60, 10))
	third.start()
	g.converge(61)
}

// TestFullDiskWhileInstalling: the disk becomes full while a node fetches missing entries. The node
// waits for free space, and continues.
func TestFullDiskWhileInstalling(t *testing.T) {
	for _, size := range []int64{0, 200 << 10, 3 << 20} {
		bubble.Run(t, fmt.Sprint(size), func(t *testing.T) {
			g := newGroup(t)
			one := g.member("n1")
			one.initial = []Member{{Name: "n1", Address: one.address}}
			one.change = func(c *Config) { c.Window, c.SegmentBytes = 10, 2<<20 }
			one.start()
			for i := range 60 {
				g.propose(numbered(i, 100<<10))
			}
			g.converge(60)
			two := g.member("n2")
			log, full := told("no space left")
			two.change = func(c *Config) { one.change(c); c.Log = log }
			two.start()
			two.fs.SetLimit(size)
			g.do(func(ctx context.Context, n *Node) error { return n.Add(ctx, "n2", two.address) })
			select {
			case <-full:
			case <-time.After(wait.Limit()):
				t.Fatal("it did not log that the disk is full")
			}
			two.fs.SetLimit(-1)
			g.promote("n2")
			g.converge(60)
		})
	}
}

// TestDamageWhileInstalling: an interrupted installation has left entries in the log, and one of
// them is damaged. It must be repaired when the installation continues.
func TestDamageWhileInstalling(t *testing.T) { bubble.Test(t, testDamageWhileInstalling) }

func testDamageWhileInstalling(t *testing.T) {
	g := newGroup(t)
	one := g.member("n1")
	one.initial = []Member{{Name: "n1", Address: one.address}}
	one.change = func(c *Config) { c.Window, c.SegmentBytes = 10, 1<<20 }
	one.start()
	const total = 200
	for i := range total {
		g.propose(numbered(i, 100<<10))
	}
	g.converge(total)
	two := g.interruptInstall(one, 50)
	names, err := two.fs.ReadDir("d/log")
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(names)
	i := slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, ".seg") })
	if !two.fs.Flip(filepath.Join("d/log", names[i]), 300_000*8) {
		t.Fatal("nothing to flip")
	}
	two.start()
	g.promote("n2")
	g.converge(total)
	g.await("the logs are equal", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
		defer cancel()
		v, err := g.leader().node.Verify(ctx, func(_, _ uint64) {})
		return err == nil && len(v.Differences) == 0 && len(v.Nodes) == 1
	})
}
