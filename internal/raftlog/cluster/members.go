package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"kingbus/internal/raftlog/peer"
)

var (
	// ErrNoLeader is returned while there is no leader, or the leader cannot be reached.
	ErrNoLeader = errors.New(
		"the cluster has no leader at present: a majority of its voters must be up and reach each other")
	// ErrBehind is returned for a learner that has not caught up.
	ErrBehind = errors.New("it has not caught up yet")
	// ErrUnsafe is returned for a removal if the remaining voters that are up would not be a
	// majority.
	ErrUnsafe = errors.New("too few of the remaining voters are up")
)

// caughtUp is how many entries a learner may lack when it becomes a voter.
const caughtUp = 1000

// MemberStatus is a node's view of a member. Some fields are set on the leader only.
type MemberStatus struct {
	Member
	Self   bool `json:"self"`
	Leader bool `json:"leader"`
	// Up means that the member was heard from within the last seconds.
	Up bool `json:"up"`
	// Match is the last entry that the member has acknowledged. State is the state of replication
	// to it: "replicate" or "probe". Both are set on the leader only.
	Match uint64 `json:"match,omitempty"`
	State string `json:"state,omitempty"`
	// Inflight counts the messages with entries that the member has not answered yet. It is set on
	// the leader only.
	Inflight int `json:"inflight,omitempty"`
	// Queued counts the messages that are waiting to be sent to the member.
	Queued int `json:"queued,omitempty"`
	// These fields come from the member's last report.
	Applied    uint64    `json:"applied"`
	First      uint64    `json:"first"`
	Last       uint64    `json:"last"`
	MaxFormat  uint16    `json:"max_format"`
	Full       bool      `json:"full,omitempty"`
	Hangs      bool      `json:"hangs,omitempty"` // its disk does not respond, or refuses a part of the log
	Installing *Progress `json:"installing,omitempty"`
	// FullSince is when the member first saw that its disk is full, by its own clock.
	FullSince time.Time `json:"full_since,omitzero"`
	// Error is the reason why this node has no connection to the member.
	Error string `json:"error,omitempty"`
	// Refuses means that its machine refuses connections, so its process does not run.
	Refuses bool `json:"-"`
}

// LeaderName returns the name of the leader, or "" if this node knows none. It is much cheaper than Members.
func (n *Node) LeaderName() string {
	leader := n.Leader()
	for _, m := range n.group().Members {
		if m.ID == leader {
			return m.Name
		}
	}
	return ""
}

// Addresses returns the addresses of the members by their names. A node that accepts no peers has none.
func (n *Node) Addresses() map[string]string {
	all := map[string]string{}
	for _, m := range n.group().Members {
		if m.Address != "" {
			all[m.Name] = m.Address
		}
	}
	return all
}

// Members returns the members, sorted by name.
func (n *Node) Members() []MemberStatus {
	progress := map[uint64]tracker.Progress{}
	n.ViewRaft(func(st raft.Status) {
		if st.RaftState == raft.StateLeader {
			progress = st.Progress
		}
	})
	leader := n.Leader()
	var out []MemberStatus
	for _, m := range n.group().Members {
		s := MemberStatus{Member: m, Self: m.ID == n.id, Leader: m.ID == leader}
		r, up := n.peers.reportOf(m.ID)
		if s.Self {
			r, up = receivedReport{report: n.raftReport()}, true
		}
		s.Up, s.MaxFormat, s.Full, s.Hangs = up, r.MaxFormat, r.Full, r.Hangs
		s.First, s.Last, s.Applied, s.FullSince = r.First, r.Last, r.Applied, r.FullSince
		if up {
			s.Installing = r.Installing
		}
		if pr, ok := progress[m.ID]; ok {
			s.Match, s.Inflight = pr.Match, pr.Inflights.Count()
			switch pr.State {
			case tracker.StateProbe:
				s.State = "probe"
			case tracker.StateReplicate:
				s.State = "replicate"
			}
		}
		var broken error
		if s.Queued, broken = n.peers.linkTo(m.ID); broken != nil {
			s.Error, s.Refuses = broken.Error(), errors.Is(broken, syscall.ECONNREFUSED)
		}
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b MemberStatus) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return out
}

// linkTo returns the reason why there is no connection to a node, or nil if there is one. It also
// returns how many messages wait for the node.
func (p *peers) linkTo(id uint64) (queued int, broken error) {
	p.mu.Lock()
	s := p.senders[id]
	p.mu.Unlock()
	if s == nil {
		return 0, nil
	}
	return s.control.len() + s.data.len(), s.failure()
}

// Leader returns the Raft id of the leader that this node knows, or 0.
func (n *Node) Leader() uint64 {
	if c := n.contact.Load(); c != nil {
		return c.leader
	}
	return 0
}

// LeaderChanged returns a channel that is closed when Leader returns another leader. Call Leader after it,
// not before.
func (n *Node) LeaderChanged() <-chan struct{} { return n.contact.changed.Wait() }

// Add adds the node at an address to the group, as a learner. Like all changes, it is made by the
// leader, and may be repeated.
func (n *Node) Add(ctx context.Context, name, address string) error {
	_, _, err := n.throughLeader(ctx, question{Do: "add", Name: name, Address: address})
	return err
}

// Promote makes a learner a voter. The learner must have caught up. Promote may be repeated.
func (n *Node) Promote(ctx context.Context, name string) error {
	_, _, err := n.throughLeader(ctx, question{Do: "promote", Name: name})
	return err
}

// Remove removes a member from the group for good. Its folder can never join again. Remove may be
// repeated.
func (n *Node) Remove(ctx context.Context, name string) error {
	_, _, err := n.throughLeader(ctx, question{Do: "remove", Name: name})
	var r *peer.Refusal
	if name == n.cfg.Name && errors.As(err, &r) && r.Code == refusedRemoved {
		return nil // the answer was lost, but a node is refused only after its removal is committed
	}
	return err
}

// Transfer makes a voter the leader. It may be repeated.
func (n *Node) Transfer(ctx context.Context, name string) error {
	_, _, err := n.throughLeader(ctx, question{Do: "transfer", Name: name})
	return err
}

// AskLeader calls Config.Answer on the leader. If the leader changes meanwhile, it asks again.
// repeated means that Answer may have run before, with an answer that was lost.
func (n *Node) AskLeader(ctx context.Context, body json.RawMessage) (_ json.RawMessage, repeated bool, err error) {
	r, repeated, err := n.throughLeader(ctx, question{Do: "ask", Body: body})
	return r.Body, repeated, err
}

// throughLeader sends a request to the leader. If the leader changes, it tries again. lost means that
// an answer was lost, so the request may have been carried out before.
func (n *Node) throughLeader(ctx context.Context, q question) (r reply, lost bool, err error) {
	for {
		if n.Leading() != nil {
			r, err = n.answer(ctx, n.id, q)
		} else if m, ok := n.group().ByID(n.Leader()); ok && m.ID != n.id {
			r, err = n.askNode(ctx, m, q)
		} else {
			err = ErrNoLeader
		}
		// An AskLeader may be repeated, so it can be sent to the next leader if the first one died
		// before it could answer.
		var answered *remoteError
		died := q.Do == "ask" && err != nil && n.Leading() == nil &&
			(!errors.As(err, &answered) || errors.Is(err, ErrClosed))
		if !died && !errors.Is(err, ErrNoLeader) && !errors.Is(err, ErrDropped) && !errors.Is(err, ErrDeposed) {
			return r, lost, err
		}
		unsent := (*unsentError)(nil)
		lost = lost || died && !errors.Is(err, ErrNoLeader) && !errors.As(err, &unsent) || errors.Is(err, ErrDeposed)
		select {
		case <-ctx.Done():
			if lost {
				err = errors.Join(err, ErrDeposed)
			} else if unsent != nil {
				err = errors.Join(ErrNoLeader, err)
			}
			return r, lost, err
		case <-n.stopped:
			return r, lost, ErrClosed
		case <-time.After(n.cfg.tick()):
		}
	}
}

// errChanging means that an earlier change is not applied yet.
var errChanging = errors.New("another change of the membership is in progress")

// propose proposes the change of one member, and waits until it is applied.
func (n *Node) propose(ctx context.Context, kind pb.ConfChangeType, c change) error {
	select {
	case n.changing <- struct{}{}: // Raft accepts one change at a time
		defer func() { <-n.changing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for {
		err := n.proposeOnce(ctx, kind, c)
		if !errors.Is(err, errChanging) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(n.cfg.tick() / 10):
		}
	}
}

func (n *Node) proposeOnce(ctx context.Context, kind pb.ConfChangeType, c change) error {
	lead := n.Leading()
	if lead == nil {
		return ErrNoLeader
	}
	c.Request = randomUint64()
	b, err := json.Marshal(c)
	if err != nil {
		return err
	}
	cc := &pb.ConfChangeV2{Changes: []*pb.ConfChangeSingle{{Type: kind.Enum(), NodeId: new(c.Member.ID)}}, Context: b}
	done := n.changes.wait(c.Request)
	defer n.changes.forget(c.Request)
	err = ErrNoLeader // not set if Raft does not run
	ok := n.onRaft(func(raw *raft.RawNode) {
		// While another change is not applied, Raft would silently drop this one. Raft learns that
		// a change is applied later than its proposer does.
		if raw.BasicStatus().Applied < n.lastChange {
			err = errChanging
			return
		}
		err = raw.ProposeConfChange(cc)
	})
	if !ok {
		return ErrClosed
	}
	if errors.Is(err, errChanging) {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDropped, err)
	}
	select {
	case err := <-done:
		return err
	case <-lead.Done():
		return context.Cause(lead)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startTime is how long a new node may take until it accepts peers. Operators often add a node
// right after they have started it.
const startTime = 3 * time.Second

func (n *Node) add(ctx context.Context, name, address string) error {
	switch {
	case name == "":
		return errors.New("a node needs a name")
	case n.cfg.Address == "" || n.cfg.Listener == nil:
		return errors.New("this node does not accept peers: start it with --node-name and --peer-listen first")
	}
	h, err := n.probe(ctx, address)
	for late := time.Now().Add(startTime); errors.Is(err, syscall.ECONNREFUSED) && time.Now().Before(late); {
		select {
		case <-ctx.Done():
			return err
		case <-time.After(redialMax / 4):
		}
		h, err = n.probe(ctx, address)
	}
	var refusal *peer.Refusal
	if errors.As(err, &refusal) && refusal.Code == refusedCluster {
		return fmt.Errorf("node %s at %s: %w; empty its data directory before you add it", name, address,
			ErrOtherCluster)
	}
	if err != nil {
		return err
	}
	group := n.group()
	switch old, is := group.ByName(name); {
	case h.Name != name:
		return fmt.Errorf("the node at %s calls itself %q, not %q: check the address, or its --node-name",
			address, h.Name, name)
	case is && old.ID == h.From:
		return nil // it is already a member
	case is:
		return fmt.Errorf(
			"%s is a member with another data directory: `kingbus node remove %s` first, then add it again: %w",
			old, name, ErrNameTaken)
	case group.WasRemoved(h.From):
		return fmt.Errorf("node %s at %s was a member and was removed: empty its data directory first", name, address)
	case h.MaxFormat < group.Format:
		return fmt.Errorf("node %s: %w", name, ErrFormat)
	}
	return n.propose(ctx, pb.ConfChangeAddLearnerNode, change{Member: Member{ID: h.From, Name: name, Address: address}})
}

func (n *Node) promote(ctx context.Context, name string) error {
	m, ok := n.group().ByName(name)
	switch {
	case !ok:
		return fmt.Errorf("%q: %w", name, ErrNoMember)
	case !m.Learner:
		return n.settle(ctx)
	}
	var behind uint64
	var active bool
	n.onRaft(func(raw *raft.RawNode) {
		st := raw.Status()
		if pr, ok := st.Progress[m.ID]; ok {
			active = pr.RecentActive && pr.State == tracker.StateReplicate
			behind = st.GetCommit() - min(st.GetCommit(), pr.Match)
		}
	})
	if !active || behind > caughtUp {
		return fmt.Errorf("node %s lacks %d entries: %w", name, behind, ErrBehind)
	}
	if err := n.propose(ctx, pb.ConfChangeAddNode, change{Member: Member{ID: m.ID}}); err != nil {
		return err
	}
	return n.settle(ctx)
}

func (n *Node) remove(ctx context.Context, name string) error {
	group := n.group()
	m, ok := group.ByName(name)
	if !ok {
		if slices.ContainsFunc(group.Removed, func(m Member) bool { return m.Name == name }) {
			return n.settle(ctx)
		}
		return fmt.Errorf("%q: %w", name, ErrNoMember)
	}
	if !m.Learner {
		if err := n.mayLose(ctx, m); err != nil {
			return err
		}
	}
	if m.ID == n.id { // the next leader removes this node
		if err := n.HandOver(ctx); err != nil {
			return err
		}
		return ErrNoLeader
	}
	if err := n.propose(ctx, pb.ConfChangeRemoveNode, change{Member: Member{ID: m.ID}}); err != nil {
		return err
	}
	return n.settle(ctx)
}

// mayLose returns an error if the remaining voters that take part in Raft would not be a majority
// without m. Reports may be half a second old, so mayLose checks again before it returns an error.
func (n *Node) mayLose(ctx context.Context, m Member) error {
	late := time.NewTimer(2 * reportEvery)
	defer late.Stop()
	for {
		up, left := 0, 0
		for _, other := range n.Members() {
			if other.Learner || other.ID == m.ID {
				continue
			}
			left++
			// A node that is catching up does not vote yet. If its log was damaged, it also waits
			// for a leader that has a majority without it.
			if other.Up && other.Installing == nil {
				up++
			}
		}
		switch {
		case left == 0:
			return ErrLastVoter
		case up > left/2:
			return nil
		}
		select {
		case <-time.After(n.cfg.tick()):
		case <-late.C:
			return fmt.Errorf("only %d of the %d remaining voters are up and have caught up: %w", up, left, ErrUnsafe)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// settle commits one more change, without any effect, after a change that has added or removed a
// voter.
//
// Any node that is elected from then on has this entry in its log. The entry proves that the change
// before it is committed, even after a crash (provenCommitted). So no elected node uses the old
// voters any more. A removed node may then disappear for good, and any majority of the new voters
// is enough.
func (n *Node) settle(ctx context.Context) error {
	if n.group().Unsettled == 0 {
		return nil
	}
	if err := n.proposeNothing(ctx); err != nil {
		return fmt.Errorf(
			"the voters have changed, but no majority has confirmed it yet; keep all nodes running, and try again: %w",
			err,
		)
	}
	return nil
}

// proposeNothing commits a membership change without any effect.
func (n *Node) proposeNothing(ctx context.Context) error {
	self, _ := n.group().ByID(n.id)
	return n.propose(ctx, pb.ConfChangeUpdateNode, change{Member: self})
}

func (n *Node) transfer(ctx context.Context, name string) error {
	m, ok := n.group().ByName(name)
	switch {
	case !ok:
		return fmt.Errorf("%q: %w", name, ErrNoMember)
	case m.Learner:
		return fmt.Errorf("node %s does not vote: promote it first", name)
	case n.Leading() == nil:
		return ErrNoLeader
	}
	return n.transferTo(ctx, m)
}
