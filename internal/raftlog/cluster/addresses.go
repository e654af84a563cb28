package cluster

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/internal/raftlog/peer"
)

// A member may have moved since this node last applied an entry. The log gets new addresses only
// while there is a leader. So a node tries every address that it knows of, wherever it learned it.

// noteAddress remembers the address that a member reports.
func (p *peers) noteAddress(h peer.Hello) {
	if h.Address == "" {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.announced[h.From] = h.Address
}

// noteChange remembers the address in a membership change that is on disk, but may not be
// committed. It may be the only record of a member that has moved.
func (p *peers) noteChange(e *pb.Entry) {
	cc, c, err := decodeChange(e)
	if err != nil || len(cc.GetChanges()) != 1 || c.Member.Address == "" {
		return // applying the entry reports the error
	}
	id := cc.GetChanges()[0].GetNodeId()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.announced[id] == "" {
		p.announced[id] = c.Member.Address
	}
}

// announcedAddresses returns the addresses that members have reported to this node.
func (p *peers) announcedAddresses() map[uint64]string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.announced)
}

// addresses returns the possible addresses of a member, the most likely one first: reported by the
// member to this node, reported to other nodes, from the log, and from the list of initial members.
func (p *peers) addresses(m Member) []string {
	var out []string
	add := func(address string) {
		if address != "" && !slices.Contains(out, address) {
			out = append(out, address)
		}
	}
	p.mu.Lock()
	add(p.announced[m.ID])
	for _, r := range p.reports {
		add(r.Addresses[m.ID])
	}
	p.mu.Unlock()
	add(m.Address)
	for _, initial := range p.n.cfg.Initial {
		if initial.Name == m.Name {
			add(initial.Address)
		}
	}
	return out
}

// A new pod keeps its name, but DNS caches have its former IP address for up to 30 s. So each node also reports its
// endpoint, which is the IP address and port at which it listens, and the endpoints of the nodes that it hears.

// noteEndpoint finds this node's endpoint. If the node listens on all addresses, it takes the one from which it has
// opened a connection to a member.
func (p *peers) noteEndpoint(c *peer.Conn) {
	if p.n.cfg.Listener == nil {
		return
	}
	own, _ := netip.ParseAddrPort(p.n.cfg.Listener.Addr().String()) // the zero value means unknown
	if local, err := netip.ParseAddrPort(c.LocalAddr()); err == nil && own.Addr().IsUnspecified() {
		own = netip.AddrPortFrom(local.Addr(), own.Port())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.endpoint = own
}

// endpoints returns report.Endpoints. It passes on only what nodes say about themselves, so that a former endpoint
// cannot circulate.
func (p *peers) endpoints() map[uint64]netip.AddrPort {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := map[uint64]netip.AddrPort{p.n.id: p.endpoint}
	for id, r := range p.reports {
		if time.Since(r.at) < peerSilence {
			all[id] = r.Endpoints[id]
		}
	}
	return all
}

// endpointOf returns the recently reported endpoint of a member, or the zero value. The member's own report comes
// first. Containers on different machines can have the same private address, so this node's own one does not count.
func (p *peers) endpointOf(member uint64) (found netip.AddrPort) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, r := range p.reports {
		at := r.Endpoints[member]
		if time.Since(r.at) < peerSilence && at != p.endpoint && (id == member || !found.IsValid()) {
			found = at
		}
	}
	return found
}

// dial connects to a member at the first address where it answers.
func (p *peers) dial(ctx context.Context, kind peer.Kind, m Member) (*peer.Conn, peer.Hello, error) {
	var failed error
	endpoint := func() netip.AddrPort { return p.endpointOf(m.ID) }
	for _, address := range p.addresses(m) {
		c, answer, err := peer.DialMoved(ctx, p.config, address, p.n.hello(kind, m.ID), endpoint)
		if err == nil {
			if err := p.n.checkRelease(answer); err != nil {
				_ = c.Close()
				return nil, peer.Hello{}, err
			}
			p.noteEndpoint(c)
			return c, answer, nil
		}
		failed = errors.Join(failed, err)
		var r *peer.Refusal
		if ctx.Err() != nil || errors.As(err, &r) && r.Code != refusedNode && r.Code != refusedCluster {
			return nil, peer.Hello{}, err // the member was found, and refuses the connection
		}
	}
	if failed == nil {
		failed = errors.New("no address is known")
	}
	return nil, peer.Hello{}, failed
}
