package operations

import (
	"context"
	"sync"
	"syscall"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// stage orders the steps of a repair.
type stage int

const (
	unblock  stage = iota // processes continue, and proxies, disks and pools work again
	endNodes              // after unblock, because a frozen process cannot end
	startNodes
	endServers // after startNodes, because a source may wait for kingbus before it ends
	startServers
	afterResume // when writes work again
	stages
)

// later adds a step to the repair.
func (r *round) later(s stage, step func()) { r.repairs[s] = append(r.repairs[s], step) }

// repair runs the steps of some stages.
func (r *round) repair(some ...stage) {
	for _, s := range some {
		for _, step := range r.repairs[s] {
			step()
		}
		r.repairs[s] = nil
	}
}

// apply makes a fault happen, and plans its repair.
func (r *round) apply(f fault) {
	r.began[f] = time.Now()
	if f.at == follower2 && r.plan.faults[0].at == leader && r.cluster.Leader() == r.nodes[follower2] {
		r.nodes[follower1], r.nodes[follower2] = r.nodes[follower2], r.nodes[follower1]
	}
	if f.at.isNode() {
		r.note("%s, %s", f, r.nodes[f.at].Name)
		r.hitNode(f.kind, r.nodes[f.at])
		return
	}
	s := r.serverAs(f.at)
	r.note("%s, %s", f, s.Name)
	r.hitServer(f.kind, s)
}

func (r *round) hitNode(k kind, n *rig.Node) {
	restart := func() {
		if !n.Running() {
			n.Start()
		}
	}
	switch k {
	case sigterm:
		n.ExpectEnd()
		n.Proc.Signal(syscall.SIGTERM)
		terminated := n.Proc
		r.later(endNodes, func() {
			if n.Proc == terminated { // otherwise, it was killed
				if err := n.AwaitEnd(); err != nil {
					r.t.Fatalf("%s stopped with %v", n.Name, err)
				}
			}
		})
		r.later(startNodes, restart)
	case sigkill:
		n.Kill()
		r.later(startNodes, restart)
	case sigstop:
		n.Freeze()
		r.later(unblock, n.Thaw)
	case fullDisk:
		r.later(unblock, r.disks[n].Fill())
	default:
		r.t.Fatalf("%s cannot happen to a node", k)
	}
}

func (r *round) hitServer(k kind, s *server) {
	restart := func() { r.boot(s) }
	switch k {
	case sigterm:
		s.Terminate()
		r.later(endServers, func() {
			wait.For(r.t, "the shutdown of "+s.Name, func() error { return wait.That(!s.Running(), "it still runs") })
		})
		r.later(startServers, restart)
	case sigkill:
		s.Kill()
		r.later(startServers, restart)
	case sigstop:
		s.Pause()
		r.later(unblock, s.Resume)
	case proxyDies:
		r.later(unblock, s.proxy.Refuse())
	case proxyHangs:
		r.later(unblock, s.proxy.Shut())
	case fullPool:
		r.later(unblock, r.fillPool(s))
	case fullDisk:
		s.ExpectCrash() // MySQL aborts if a commit that waits for space is ended
		r.later(unblock, s.binlogs.Fill())
		r.later(startServers, restart)
		r.later(afterResume, func() {
			if s != r.current { // as docs/failover.md asks
				s.Kill()
				restart()
			}
		})
	case lag:
		r.later(unblock, r.lockTable(s))
	case stopReplica:
		s.query("STOP REPLICA")
		r.later(afterResume, func() {
			if s != r.current {
				s.query("START REPLICA")
			}
		})
	case semiSyncOff:
		s.setSemiSync("enabled", off)
	case semiSyncOn:
		s.setSemiSync("enabled", on)
	}
}

// fillPool takes all connections of a server, and then each one that becomes free.
func (r *round) fillPool(s *server) (release func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var sessions []*mysqltest.Session
	fill := func() {
		for {
			login, stop := context.WithTimeout(ctx, steady) // it may wait for an account statement
			session, err := s.SessionAs(login, application)
			stop()
			if err != nil {
				return
			}
			sessions = append(sessions, session)
		}
	}
	fill()
	var pool sync.WaitGroup
	pool.Go(func() {
		for ; ctx.Err() == nil; rig.Pause(ctx, fastPace) {
			fill()
		}
		for _, session := range sessions {
			_ = session.Close() // never fails
		}
	})
	return func() {
		cancel()
		pool.Wait()
	}
}

// lockTable keeps a replica from applying for the duration of the plan, as a backup does.
func (r *round) lockTable(s *server) (release func()) {
	session, err := s.Session(r.t.Context())
	if err == nil {
		err = session.Exec(r.t.Context(), "LOCK TABLES d.t READ")
	}
	if err != nil {
		r.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), r.plan.duration)
	context.AfterFunc(ctx, func() { _ = session.Close() }) // never fails
	return cancel
}
