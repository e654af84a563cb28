package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/internal/base/notify"
	"kingbus/internal/hook"
)

// proposal is an entry that is proposed to Raft.
type proposal struct {
	data []byte
	done chan error // receives nil when the entry is in the leader's log, or an error
}

// incoming is a message for Raft, either from a peer or the result of finished storage work.
type incoming struct {
	m        *pb.Message
	payloads map[handle][]byte // payloads of its entries
	bytes    int               // bytes of the payloads, reserved in the intake
}

// work is one unit that the append goroutine makes durable.
type work struct {
	m       *pb.Message
	entries []windowEntry
	commit  uint64        // the commit index, which names no entry of later work
	bytes   int           // bytes of payloads from a peer, reserved in the intake
	written chan struct{} // closed when the work is durable; nil if no goroutine waits
}

// loop is Raft's clock, and runs Raft for the goroutines that cannot do that themselves: see drive.
func (n *Node) loop(ctx context.Context) error {
	defer close(n.loopEnded)
	defer n.calls.drain()      // callers in call notice that the loop has ended
	defer n.leadership.close() // ends all waits for proposals of this leader
	defer n.clock.Stop()
	for {
		first := func() {}
		select {
		case <-ctx.Done():
			n.turn.Lock()
			defer n.turn.Unlock()
			n.over = true
			n.refuseProposals()
			return n.broken
		case due := <-n.clock.C:
			first = func() { n.countTime(due) }
		case <-n.announcements.timer.C:
			first = func() { n.announce(true) }
		case <-n.wake:
		}
		if err := n.callAll(first); err != nil {
			return err
		}
		for n.due.Store(true); n.due.Load(); {
			if _, took := n.takeTurn(offer{}); !took {
				break
			}
		}
	}
}

// callAll runs first, and then the functions that wait for Raft. It returns the error after which
// Raft cannot continue.
func (n *Node) callAll(first func()) error {
	n.turn.Lock()
	defer n.turn.Unlock()
	if n.broken != nil {
		return n.broken
	}
	first()
	for _, call := range n.calls.drain() {
		call()
	}
	return nil
}

// pass gives Raft all waiting messages and proposals, and carries out what Raft requests. It never
// waits for a disk or a socket. Storage work goes to the append and apply goroutines, whose results
// come back as messages. Messages for peers go to the senders.
func (n *Node) pass() error {
	in := n.inbox.drain()
	if n.raw != nil {
		if i := slices.IndexFunc(in, n.showsLoss); i >= 0 {
			n.catcher.doubt(in[i].m)
		}
	}
	if n.raw == nil { // this node is catching up
		for _, i := range in {
			n.intake.release(i.bytes)
		}
		for _, p := range n.proposals.drain() {
			p.done <- ErrDropped
		}
		return nil
	}
	var known *pb.Message // from a leader that knows how far this node has the log
	for _, i := range in {
		if n.withholds(i.m) || n.yields(i.m) {
			continue
		}
		switch t := i.m.GetType(); {
		case t == pb.MsgApp && string(i.m.GetContext()) == contextKnown:
			known = i.m
		case t == pb.MsgAppResp && i.m.GetTerm() == n.term:
			n.announcements.answered(i.m)
		}
		if err := n.raw.Step(i.m); err != nil && !errors.Is(err, raft.ErrStepPeerNotFound) &&
			!errors.Is(err, raft.ErrProposalDropped) {
			return fmt.Errorf("raft step %v: %w", i.m.GetType(), err)
		}
		n.noteApplied(i.m)
		n.noteHeard(i.m)
	}
	for _, p := range n.proposals.drain() {
		p.done <- n.step(p.data)
	}
	committed := n.committed.Load()
	n.handleReady(in, known)
	n.announce(false)
	if n.committed.Load() != committed && n.inbox.len() > 0 { // deliver may have seen the old value
		n.due.Store(true)
	}
	n.noteRegained()
	return nil
}

func (n *Node) step(data []byte) error {
	err := n.raw.Propose(data)
	if errors.Is(err, raft.ErrProposalDropped) {
		return ErrDropped
	}
	return err
}

// refuseProposals answers all waiting proposals with an error. No proposal is accepted after it.
func (n *Node) refuseProposals() {
	for _, p := range n.proposals.drain() {
		p.done <- ErrClosed
	}
}

// call runs f in the loop and waits for it. It returns false if the loop has ended. Then f may not
// have run.
func (n *Node) call(f func()) bool {
	done := make(chan struct{})
	n.calls.push(func() { f(); close(done) })
	select {
	case <-done:
		return true
	case <-n.loopEnded:
		return false
	}
}

// onRaft runs f in the loop, unless this node is catching up, because then Raft does not run. It
// returns false if the loop has ended.
func (n *Node) onRaft(f func(*raft.RawNode)) bool {
	return n.call(func() {
		if n.raw != nil {
			f(n.raw)
		}
	})
}

// ViewRaft calls f in the loop with Raft's status, and waits for it. Raft and its clock stand still
// until f returns, so f must not call the node. f is not called while the node is catching up, or after
// it has stopped.
func (n *Node) ViewRaft(f func(raft.Status)) {
	n.onRaft(func(raw *raft.RawNode) { f(raw.Status()) })
}

// noteApplied moves the beginning of the window up to the entries that Raft knows to be applied.
// Raft may still read all later ones, for example when it is asked to take over leadership. The
// apply goroutine may be far ahead.
func (n *Node) noteApplied(m *pb.Message) {
	if ents := m.GetEntries(); m.GetType() == pb.MsgStorageApplyResp && len(ents) > 0 {
		n.window.applied(ents[len(ents)-1].GetIndex())
	}
}

// handleReady carries out what Raft requests. in has the messages that Raft has just received.
// handleReady releases their payloads that Raft did not accept into its log. For known, see
// prepareAnswers.
func (n *Node) handleReady(in []incoming, known *pb.Message) {
	reserved := 0
	for _, i := range in {
		reserved += i.bytes
	}
	for n.raw.HasReady() {
		rd := n.raw.Ready()
		if rd.SoftState != nil || rd.HardState != nil && rd.HardState.GetTerm() != n.term {
			n.observeRole()
		}
		for _, rs := range rd.ReadStates {
			if len(rs.RequestCtx) == 8 {
				n.readIndexes.answer(binary.LittleEndian.Uint64(rs.RequestCtx), max(rs.Index, n.alone))
			}
		}
		// The storage work comes first, because it stages the payloads for the peers. But it begins
		// after the messages to peers, which take longer until they are answered.
		var appends []work
		for _, m := range rd.Messages {
			switch m.GetTo() {
			case raft.LocalAppendThread:
				n.prepareAnswers(m, known)
				if n.hard.has(m) {
					continue // a new commit index alone: see writer.saveCommit
				}
				w := n.newWork(m, in)
				reserved -= w.bytes
				appends = append(appends, w)
			case raft.LocalApplyThread:
				n.handOut(m, len(appends) > 0)
			}
		}
		var calls []*pb.Message // requests for votes
		for _, m := range rd.Messages {
			switch t := m.GetType(); {
			case raft.IsLocalMsgTarget(m.GetTo()):
			case n.lost.index != 0 && (t == pb.MsgVote || t == pb.MsgPreVote): // this node must not be elected
			case n.yields(m):
			case t == pb.MsgVote:
				calls = append(calls, m)
			case t == pb.MsgApp:
				n.sendApp(m)
			case t == pb.MsgReadIndexResp: // to a learner, if this node is the only voter
				m.Index = new(max(m.GetIndex(), n.alone))
				n.peers.send(m)
			default:
				n.peers.send(m)
				if t == pb.MsgSnap { // Raft repeats the snapshot as long as the peer answers
					n.raw.ReportSnapshot(m.GetTo(), raft.SnapshotFailure)
				}
			}
		}
		n.appends.put(appends...)
		if len(appends) > 0 && !n.offer.write {
			n.appends.ready.Set()
		}
		// A candidate must not ask for votes before its term is on disk. Raft would send the
		// requests at once, and wait only for its own vote. The votes of the others may be enough
		// for an election. After a power loss, this node could then lead the same term again, with
		// other entries.
		if len(calls) > 0 {
			n.appends.push(work{m: &pb.Message{Responses: calls}})
		}
		if rd.HardState != nil { // after push: see writer.saveCommit
			n.committed.Store(rd.HardState.GetCommit())
		}
	}
	n.intake.release(reserved)
}

// handOut finds a goroutine that applies committed entries. appending means that entries have to be
// written, too.
func (n *Node) handOut(m *pb.Message, appending bool) {
	small := isSmall(m)
	if small && n.offer.apply && !appending && n.applier.claim(m) {
		n.claimed = m
		return
	}
	n.applies.put(func(a *applier) error { return a.applyMessage(m) })
	if small && appending && n.canWait() {
		n.announcements.wake(time.Now().Add(announceAfter))
	} else {
		n.applies.ready.Set()
	}
}

// observeRole records the leader. A leader that has lost one term and won another one in the
// meantime has the same role as before.
func (n *Node) observeRole() {
	st := n.raw.BasicStatus()
	leads := st.RaftState == raft.StateLeader
	n.endRest()
	if n.term != st.GetTerm() || !leads {
		n.staging.forget()
		clear(n.announcements.followers)
	}
	old := n.contact.Load()
	changed := old == nil || old.leader != st.Lead
	if changed || n.term != st.GetTerm() {
		for _, o := range n.cfg.Hooks {
			o.AfterElection(hook.Election{Term: st.GetTerm(), Leader: st.Lead, Self: leads})
		}
	}
	n.term = st.GetTerm()
	if changed {
		n.contact.set(st.Lead)
		n.ReportNow()
		n.log.Debug("the leader has changed", "leader", st.Lead, "term", n.term, "role", st.RaftState.String())
	}
	n.leadership.observe(leads, n.term)
}

// contact is the leader that this node knows; 0 if it knows none.
type contact struct {
	leader uint64
	since  time.Time
}

// leaderContact has the current contact, or nil before Raft has reported one.
type leaderContact struct {
	atomic.Pointer[contact]
	changed notify.Broadcast
}

func (c *leaderContact) set(leader uint64) {
	c.Store(&contact{leader: leader, since: time.Now()})
	c.changed.Notify()
}

// newWork adds the payloads to the entries that are written to disk, and makes them available to
// the senders.
func (n *Node) newWork(m *pb.Message, in []incoming) work {
	w := work{m: m, commit: n.committed.Load()}
	ents := m.GetEntries()
	if len(ents) == 0 {
		return w
	}
	n.last = ents[len(ents)-1].GetIndex()
	w.entries = make([]windowEntry, len(ents))
	near := 0 // the message with the last payload; the next payload is in the same message or in the next one
	for i, e := range ents {
		w.entries[i].entry = e
		if e.GetType() != pb.EntryNormal || len(e.GetData()) == 0 { // a membership change, or a leader's first entry
			n.lastChange = e.GetIndex()
		}
		h, err := decodeHandle(e.GetData())
		if err != nil || e.GetType() != pb.EntryNormal {
			continue
		}
		s := &w.entries[i]
		s.holders = new(atomic.Int32)
		for k := range in {
			j := (near + k) % len(in)
			if p, ok := in[j].payloads[h]; ok {
				s.payload = p
				w.bytes += len(p)
				delete(in[j].payloads, h)
				near = j
				break
			}
		}
		if s.payload == nil && h.proposer == n.id {
			s.payload = n.staging.take(h.number)
		}
	}
	n.window.stage(w.entries)
	return w
}

// deliver sends the responses of finished storage work. next is the first entry that Raft may now
// hand out to be applied. If it is not committed yet, Raft has nothing to do because of the work,
// and learns that it is finished at its next pass.
func (n *Node) deliver(responses []*pb.Message, next uint64, o offer) {
	wake := false
	for _, m := range responses {
		if m.GetTo() != n.id {
			n.peers.send(m)
			continue
		}
		n.inbox.put(incoming{m: m})
		t := m.GetType()
		wake = wake || t != pb.MsgStorageAppendResp && t != pb.MsgStorageApplyResp
	}
	if wake || n.committed.Load() >= next { // after put: see pass
		n.drive(o)
	}
}
