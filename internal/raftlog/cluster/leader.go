package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/internal/base/notify"
)

// transferTo makes a voter the leader, and waits until it leads. It works whenever Raft considers
// this node the leader. That includes a node whose disk hangs, for which Leading may return nil.
func (n *Node) transferTo(ctx context.Context, m Member) error {
	if m.ID == n.id {
		return nil
	}
	timeout := time.NewTimer(3 * n.cfg.Patience)
	defer timeout.Stop()
	tick := time.NewTicker(min(n.cfg.tick(), reportEvery/5))
	defer tick.Stop()
	var asked time.Time
	began := time.Now()
	// The other node may need this node's vote, so this node runs until the other one leads.
	for {
		changed := n.contact.changed.Wait()
		if leader := n.Leader(); leader != 0 && leader != n.id {
			return nil
		}
		// A voter ignores the request until it has applied the last membership change. Raft then drops
		// all proposals for an election timeout, and gives up. So wait a while for the voter's report.
		ready := n.appliedChanges(m) || time.Since(began) > min(n.cfg.Election, n.cfg.Patience)/2
		if ready && time.Since(asked) > n.cfg.Election+n.cfg.Heartbeat && n.canTakeOver(m) {
			asked = time.Now()
			n.onRaft(func(raw *raft.RawNode) { raw.TransferLeader(m.ID) })
		}
		select {
		case <-changed:
		case <-tick.C:
		case <-timeout.C:
			if asked.IsZero() {
				return fmt.Errorf("node %s cannot take over, because it is down, or %w", m.Name, ErrBehind)
			}
			return fmt.Errorf("node %s did not take over within %s: it is down or behind", m.Name, 3*n.cfg.Patience)
		case <-ctx.Done():
			return ctx.Err()
		case <-n.stopped:
			return ErrClosed
		}
	}
}

// appliedChanges reports whether a member is known to have applied all membership changes.
func (n *Node) appliedChanges(m Member) bool {
	var last uint64
	n.onRaft(func(*raft.RawNode) { last = n.lastChange })
	r, _ := n.peers.reportOf(m.ID)
	return r.Applied >= last
}

// canTakeOver reports whether a voter can lead within a moment. While a transfer waits for the voter
// to get the rest of the log, Raft drops all proposals. So the voter must run Raft, and lack little
// more than what is in flight anyway.
func (n *Node) canTakeOver(m Member) bool {
	r, heard := n.peers.reportOf(m.ID)
	if !heard || r.Installing != nil {
		return false
	}
	var match uint64
	n.ViewRaft(func(st raft.Status) { match = st.Progress[m.ID].Match })
	return n.segments.BytesAfter(match) <= 2*int64(n.cfg.InFlight)
}

// Prefer makes HandOver choose a voter for which preferred returns true, if one can take over at once.
// preferred must not block.
func (n *Node) Prefer(preferred func(name string) bool) { n.preferred.Store(&preferred) }

// HandOver transfers leadership to the voter with the longest log, so that the cluster needs no
// election when this node stops. HandOver does nothing if this node is not the leader, or if no
// other voter can lead.
func (n *Node) HandOver(ctx context.Context) error {
	var fit []uint64 // the longest log first
	n.onRaft(func(raw *raft.RawNode) {
		st := raw.Status()
		if st.RaftState != raft.StateLeader {
			return
		}
		for id, pr := range st.Progress {
			r, heard := n.peers.reportOf(id)
			if id == n.id || pr.IsLearner || !heard || r.Full || r.Hangs || r.Installing != nil {
				continue
			}
			fit = append(fit, id)
		}
		slices.SortFunc(fit, func(a, b uint64) int { return cmp.Compare(st.Progress[b].Match, st.Progress[a].Match) })
	})
	if len(fit) == 0 {
		return nil
	}
	if preferred := n.preferred.Load(); preferred != nil {
		for _, id := range fit {
			if m, _ := n.group().ByID(id); (*preferred)(m.Name) && n.canTakeOver(m) {
				return n.transferTo(ctx, m)
			}
		}
	}
	m, _ := n.group().ByID(fit[0])
	return n.transferTo(ctx, m)
}

// HandOverTo is like Transfer, but only gives up this node's own leadership.
func (n *Node) HandOverTo(ctx context.Context, name string) error {
	if n.Leading() == nil {
		return ErrDeposed
	}
	return n.transfer(ctx, name)
}

// Unfit returns why a voter should not become the leader, or "". It must have the log up to the entry applied.
func (m MemberStatus) Unfit(applied uint64) string {
	switch {
	case m.Hangs:
		return "the disk of " + m.Name + " does not work"
	case m.Full:
		return m.Name + " has a full disk"
	case m.Installing != nil || m.Match < applied:
		return m.Name + " has not caught up"
	}
	return ""
}

// maintain does the regular work of a leader until ctx ends. It updates names, addresses and the
// format in the log, settles changes of the voters, and transfers leadership if this node's disk
// does not work, or if its entries do not arrive.
func (n *Node) maintain(ctx context.Context) error {
	hung := false
	var stalled stall
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(notify.Next(reportEvery)):
			if r, heard := n.peers.reportOf(n.Leader()); !heard || r.Leader != n.Leader() {
				n.noteLeader(0)
			}
		}
		n.giveUpLeadership(ctx, &hung)
		n.watchCommits(&stalled)
		if n.Leading() == nil {
			continue
		}
		// Limit the time, because a node whose disk hangs never applies a change.
		some, cancel := context.WithTimeout(ctx, max(10*n.cfg.Patience, reportEvery))
		if err := n.updateMembers(some); err != nil && ctx.Err() == nil {
			n.log.Debug("cannot update the membership", "error", err)
		}
		cancel()
	}
}

// giveUpLeadership transfers leadership if this node's disk is full or hangs. Otherwise the source
// would wait for acknowledgements as long as this node leads. Raft itself would keep the leader,
// because heartbeats need no disk. A disk that refuses a part of the log may soon fail completely,
// so its node should not lead either.
func (n *Node) giveUpLeadership(ctx context.Context, hung *bool) {
	hangs := n.hangs()
	if was := *hung; was != (hangs > 0) {
		*hung = !was
		if was {
			n.log.Info("the disk responds again", "dir", n.cfg.Dir)
		} else {
			n.log.Error("the disk does not respond: this node acknowledges nothing, and transfers leadership if it "+
				"leads",
				"dir", n.cfg.Dir, "for", hangs.Round(time.Millisecond))
		}
	}
	if _, refused := n.repairer.state(); hangs == 0 && n.fullSince.Load() == nil && refused == nil {
		return
	}
	if err := n.HandOver(ctx); err != nil {
		n.log.Debug("cannot move leadership", "error", err)
	}
}

// updateMembers proposes the names and addresses that nodes report, if the log has others. It also
// proposes a newer format once all nodes support it, unless the format is held.
func (n *Node) updateMembers(ctx context.Context) error {
	group := n.group()
	format := n.cfg.MaxFormat
	for _, m := range group.Members {
		r, heard := n.peers.reportOf(m.ID)
		if m.ID == n.id {
			r, heard = receivedReport{report: n.raftReport()}, true
		}
		if !heard {
			format = 0 // the node's own configuration may have an old address
			continue
		}
		format = min(format, r.MaxFormat)
		if r.Name == m.Name && r.Address == m.Address || r.Name == "" || r.Address == "" {
			continue
		}
		now := Member{ID: m.ID, Name: r.Name, Address: r.Address}
		if err := n.propose(ctx, pb.ConfChangeUpdateNode, change{Member: now}); err != nil {
			return fmt.Errorf("%s is now %s: %w", m, now, err)
		}
		n.log.Info("a node has a new name or address", "was", m.String(), "is", now.String())
	}
	if err := n.settle(ctx); err != nil {
		return err
	}
	if n.BelowFloor() {
		return n.leadBelowFloor(ctx)
	}
	if format <= group.Format || n.Held() {
		return nil
	}
	return n.raiseFormat(ctx, format)
}
