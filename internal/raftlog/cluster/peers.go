package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/internal/base/notify"
	"kingbus/internal/raftlog/folder"
	"kingbus/internal/raftlog/peer"
)

var (
	// ErrRemoved is the failure of a node that an operator has removed.
	ErrRemoved = errors.New(
		"this node was removed from the cluster; to use it again, empty its data directory and add it as a new node")
	// ErrOtherCluster is returned for a node that belongs to another cluster.
	ErrOtherCluster = errors.New("it belongs to another cluster")
	// ErrFormat is the failure of a node that does not support the format of the cluster, or of a file
	// in its folder.
	ErrFormat = folder.ErrFormat
)

// Codes of refusals.
const (
	refusedRemoved = "removed"
	refusedCluster = "wrong-cluster"
	refusedNode    = "wrong-node"
	refusedFormat  = "format"
	refusedRelease = "old-release" // unlike refusedFormat, it does not stop the caller
)

// peers manages this node's connections to other nodes: a sender for each of them, and a server.
//
// A node sends only over connections that it has opened itself: one for small, urgent messages, and
// one for entries. It receives over connections that other nodes have opened.
type peers struct {
	n      *Node
	config peer.Config
	server *peer.Server
	group  *errgroup.Group // counts the senders
	ctx    context.Context

	mu        sync.Mutex
	senders   map[uint64]*sender
	callers   map[uint64]Member // nodes that have connected and are not members as far as this node knows
	announced map[uint64]string // the address that each member reported when it last connected
	endpoint  netip.AddrPort    // see noteEndpoint
	reports   map[uint64]receivedReport
	// reporting and sending have the newest connections over which each node reports and sends entries.
	reporting, sending map[uint64]*peer.Conn
	// disconnected is set when a connection of a peer has ended, or could not be opened.
	disconnected notify.Signal
	received     atomic.Uint64 // see report.Received
	own          ownReport
	kept         keptCall
}

func newPeers(n *Node) *peers {
	p := &peers{
		n:            n,
		config:       peer.Config{TLS: n.cfg.PeerTLS, Compression: n.cfg.PeerCompression, Dial: n.cfg.Dial, Log: n.log},
		senders:      map[uint64]*sender{},
		callers:      map[uint64]Member{},
		announced:    map[uint64]string{},
		reports:      map[uint64]receivedReport{},
		reporting:    map[uint64]*peer.Conn{},
		sending:      map[uint64]*peer.Conn{},
		disconnected: notify.NewSignal(),
	}
	p.config.AllowClear, p.config.Known = n.cfg.PeerAllowClear, &peer.KnownHosts{}
	p.server = peer.NewServer(p.config, p)
	return p
}

// run serves and sends until ctx ends.
func (p *peers) run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	p.mu.Lock()
	p.group, p.ctx = g, ctx
	p.mu.Unlock()
	p.update()
	if l := p.n.cfg.Listener; l != nil {
		g.Go(func() error {
			if err := p.server.Serve(l); err != nil {
				return fmt.Errorf("listen for peers: %w", err)
			}
			return nil
		})
	}
	g.Go(func() error {
		<-ctx.Done()
		p.mu.Lock()
		p.ctx = nil // no new senders are started
		p.mu.Unlock()
		p.kept.close()
		return p.server.Close()
	})
	return g.Wait()
}

// send passes a message to the sender for its receiver. It never blocks.
func (p *peers) send(m *pb.Message) {
	p.mu.Lock()
	s := p.senders[m.GetTo()]
	p.mu.Unlock()
	if s != nil {
		s.send(m)
	}
}

// update starts and stops senders to match the membership. A caller that is not a member keeps its
// sender, because it may be a leader that this node does not know yet.
func (p *peers) update() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx == nil {
		return
	}
	group := p.n.group() // under the lock, or a slow call could undo a later one
	for _, m := range group.Members {
		if caller, called := p.callers[m.ID]; called {
			p.announced[m.ID] = caller.Address // newer than the address in the log
			delete(p.callers, m.ID)
		}
		if m.ID != p.n.id && m.Address != "" {
			p.startLocked(m)
		}
	}
	for id := range p.senders {
		_, is := group.ByID(id)
		_, called := p.callers[id]
		if !is && !called || group.WasRemoved(id) {
			p.forgetLocked(id)
		}
	}
}

func (p *peers) forgetLocked(id uint64) {
	p.senders[id].stop()
	delete(p.senders, id)
	delete(p.callers, id)
	delete(p.reports, id)
	delete(p.announced, id)
}

// maxCallers limits how many nodes get answers although this node does not know them as members.
const maxCallers = 16

// answerLocked starts a sender for a caller that is not a member. If there are too many, an
// unreachable caller is removed.
func (p *peers) answerLocked(m Member) {
	if _, is := p.callers[m.ID]; !is && len(p.callers) >= maxCallers {
		for id := range p.callers {
			if p.senders[id].failure() != nil {
				p.forgetLocked(id)
				break
			}
		}
		if len(p.callers) >= maxCallers {
			return
		}
	}
	p.callers[m.ID] = m
	p.startLocked(m)
}

func (p *peers) startLocked(m Member) {
	if s := p.senders[m.ID]; s != nil {
		if s.to.Address == m.Address {
			return
		}
		s.stop()
	}
	s := newSender(p, m)
	p.senders[m.ID] = s
	ctx, cancel := context.WithCancel(p.ctx)
	s.stop = cancel
	p.group.Go(func() error { return s.run(ctx) })
}

// known returns the nodes that this node can ask: members, and nodes that have connected.
func (p *peers) known(group folder.Membership) []Member {
	var out []Member
	for _, m := range group.Members {
		if m.ID != p.n.id && m.Address != "" {
			out = append(out, m)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, m := range p.callers {
		if _, is := group.ByID(id); !is && !group.WasRemoved(id) {
			out = append(out, m)
		}
	}
	slices.SortFunc(out, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// Welcome implements peer.Handler.
func (p *peers) Welcome(h peer.Hello) (peer.Hello, error) {
	n := p.n
	answer := n.hello(h.Kind, h.From)
	log := n.log.With("peer", h.Name, "address", h.Address, "raft_id", h.From, "last_entry", h.Last)
	//nolint:unparam // it has the results of Welcome
	refuse := func(code, format string, args ...any) (peer.Hello, error) {
		r := &peer.Refusal{Code: code, Text: fmt.Sprintf(format, args...)}
		log.Warn("refused a peer", "reason", r.Text)
		return peer.Hello{}, r
	}
	group := n.group()
	own := n.clusterID.Load()
	switch {
	case own != 0 && h.Cluster != 0 && h.Cluster != own:
		return refuse(refusedCluster,
			"node %s belongs to cluster %d, node %s to cluster %d: check the addresses of the peers",
			n.cfg.Name, own, h.Name, h.Cluster)
	case h.To != 0 && h.To != n.id:
		return refuse(refusedNode,
			"the node at this address has the id %d, not %d, because its data directory is "+
				"new. Remove the old member, "+
				"and add this node",
			n.id, h.To)
	case refuses(group, h.From):
		return refuse(refusedRemoved, "node %s was removed from the cluster", h.Name)
	case h.MaxFormat < group.Format:
		return refuse(refusedFormat, "node %s supports formats up to %d, but the cluster writes %d", h.Name,
			h.MaxFormat, group.Format)
	case h.MinFormat > n.cfg.MaxFormat:
		return refuse(refusedFormat, "node %s supports formats from %d on, but node %s writes formats up to %d", h.Name,
			h.MinFormat, n.cfg.Name, n.cfg.MaxFormat)
	}
	if err := n.checkRelease(h); err != nil {
		return refuse(refusedRelease, "%v", err)
	}
	if _, is := group.ByID(h.From); is {
		p.noteAddress(h)
	}
	if h.To == 0 || h.Kind == peer.KindCall || h.Kind == peer.KindFetch {
		return answer, nil
	}
	if own == 0 && h.Member {
		if err := n.adopt(h.Cluster); err != nil {
			log.Error("cannot record the cluster in this data directory; trying again when a member connects",
				"cluster_id", h.Cluster, "error", err)
			return peer.Hello{}, err
		}
		defer n.catcher.wake.Set() // this node has to fetch everything, for example from this caller
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, is := group.ByID(h.From); !is && !group.WasRemoved(h.From) && h.Address != "" && p.ctx != nil {
		p.answerLocked(Member{ID: h.From, Name: h.Name, Address: h.Address})
	}
	if s := p.senders[h.From]; s != nil {
		s.called.Set()
	}
	return answer, nil
}

// Serve implements peer.Handler.
func (p *peers) Serve(ctx context.Context, c *peer.Conn, h peer.Hello) {
	var err error
	switch h.Kind {
	case peer.KindControl:
		err = p.readControl(c, h)
	case peer.KindData:
		err = p.readData(ctx, c, h)
	case peer.KindFetch:
		err = p.n.serveFetch(ctx, c, h.From)
	case peer.KindCall:
		err = p.n.serveCall(ctx, c, h.From)
	}
	if err != nil && ctx.Err() == nil {
		p.n.log.Debug("a connection of a peer ended", "peer", h.Name, "address", h.Address, "kind", h.Kind,
			"last_entry", p.n.segments.LastIndex(), "error", err)
	}
}

// hello returns the Hello of this node.
func (n *Node) hello(kind peer.Kind, to uint64) peer.Hello {
	cluster := n.clusterID.Load()
	return peer.Hello{
		Kind: kind, Cluster: cluster, From: n.id, To: to, Name: n.cfg.Name, Address: n.cfg.Address,
		MinFormat: 1, // it reads all formats
		MaxFormat: n.cfg.MaxFormat, Last: n.segments.LastIndex(), Member: cluster != 0,
	}
}

// refused returns an error if a refusal by a peer means that this node cannot continue. Without
// TLS, any host can connect to this node, let it connect back, and refuse it. So refusals count
// only if they come from members.
func (n *Node) refused(by Member, err error) error {
	authenticated := n.cfg.PeerTLS != nil && !n.cfg.PeerAllowClear
	if _, member := n.group().ByID(by.ID); !member && !authenticated {
		return nil
	}
	if errors.Is(err, ErrOldMember) {
		return err
	}
	var r *peer.Refusal
	if !errors.As(err, &r) {
		return nil
	}
	var why error
	switch r.Code {
	case refusedRemoved:
		why = ErrRemoved
	case refusedFormat:
		why = ErrFormat
	default:
		return nil
	}
	return fmt.Errorf("%w (says %s: %s)", why, by.Name, r.Text)
}

const (
	// reportEvery is how often nodes send each other reports.
	reportEvery = 500 * time.Millisecond
	// peerSilence is how long a peer may be silent before its connection is closed.
	peerSilence = 4 * reportEvery
	// redial has the shortest and the longest delay before the next connection attempt.
	redialMin, redialMax = 50 * time.Millisecond, time.Second
)

// unreachable reports to Raft that messages to a peer were lost.
func (n *Node) unreachable(id uint64) {
	n.calls.push(func() {
		if n.raw != nil {
			n.raw.ReportUnreachable(id)
		}
	})
}
