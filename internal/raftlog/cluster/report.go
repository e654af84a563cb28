package cluster

import (
	"encoding/json"
	"net/netip"
	"sync"
	"time"

	"kingbus/internal/raftlog/peer"
)

// report is what a node reports to all others, twice a second.
type report struct {
	Name      string `json:"name"`
	Address   string `json:"address"`
	MinFormat uint16 `json:"min_format,omitempty"` // 0 for a node that writes all formats
	MaxFormat uint16 `json:"max_format"`           // see nextFormat
	Leader    uint64 `json:"leader,string"`        // the leader that the node knows; 0 if it knows none
	First     uint64 `json:"first"`
	Last      uint64 `json:"last"`
	Applied   uint64 `json:"applied"`
	// HoldFormat is Peering.HoldFormat.
	HoldFormat uint16 `json:"hold_format,omitempty"`
	// Full means that the disk has no space for events.
	// FullSince is when this process first saw that.
	Full      bool      `json:"full,omitempty"`
	FullSince time.Time `json:"full_since,omitzero"`
	// Hangs means that the node has been busy with the same append or apply for a long time, or that
	// its disk refuses a part of the log.
	Hangs      bool      `json:"hangs,omitempty"`
	Installing *Progress `json:"installing,omitempty"`
	// Received counts the bytes of payloads that leaders have sent to this process.
	Received uint64 `json:"received"`
	// Addresses has the addresses that members reported when they last connected to this node, by
	// Raft id. If two nodes have both moved, they find each other through a third one.
	Addresses map[uint64]string `json:"addresses,omitempty"`
	// Endpoints has the IP address and port of this node and of those that it hears, by Raft id.
	Endpoints map[uint64]netip.AddrPort `json:"endpoints,omitempty"`
	// Extra is the result of Config.Extra.
	Extra json.RawMessage `json:"extra,omitempty"`
}

type receivedReport struct {
	report
	at time.Time
}

// report returns this node's current report.
func (n *Node) report() report {
	r := n.raftReport()
	if n.cfg.Extra != nil {
		r.Extra = n.cfg.Extra()
	}
	return r
}

// raftReport returns the report without Extra, which costs most of the time.
func (n *Node) raftReport() report {
	_, refused := n.repairer.state()
	r := report{
		Name: n.cfg.Name, Address: n.cfg.Address, MinFormat: n.cfg.MinFormat, MaxFormat: n.nextFormat(),
		Leader: n.Leader(), First: n.segments.FirstIndex(), Last: n.segments.LastIndex(), Applied: n.applied.Load(),
		Hangs: n.hangs() > 0 || refused != nil, Installing: n.catcher.progress(), HoldFormat: n.cfg.HoldFormat,
	}
	if since := n.fullSince.Load(); since != nil {
		r.Full, r.FullSince = true, *since
	}
	r.Received = n.peers.received.Load()
	r.Addresses, r.Endpoints = n.peers.announcedAddresses(), n.peers.endpoints()
	return r
}

// ownReport lets all senders share one regular report, because reports are most of an idle node's work.
type ownReport struct {
	mu     sync.Mutex
	shared []byte // the newest frame, if it is a regular one; so no peer gets an older report after a newer one
	made   time.Time
}

// shareReport is how long a regular report is shared. The senders ask for it at the same moment.
const shareReport = 10 * time.Millisecond

// frame returns the frame with this node's report. The caller must not change it.
func (o *ownReport) frame(current func() report, regular bool) ([]byte, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if regular && o.shared != nil && time.Since(o.made) < shareReport {
		return o.shared, nil
	}
	o.shared, o.made = nil, time.Now()
	b, err := json.Marshal(current())
	if err != nil {
		return nil, err
	}
	b = append([]byte{frameReport}, b...)
	if regular {
		o.shared = b
	}
	return b, nil
}

// ReportNow sends a report, including Extra, to the leader at once. If the last report is not
// answered yet, the next one contains the changes. ReportNow does nothing on the leader, or if
// there is no leader. A new leader gets a report in any case.
func (n *Node) ReportNow() {
	n.peers.mu.Lock()
	s := n.peers.senders[n.Leader()]
	n.peers.mu.Unlock()
	if s != nil {
		s.urgent.Set()
	}
}

// ReportToAll is like ReportNow, but sends the report to all other nodes.
func (n *Node) ReportToAll() {
	n.peers.mu.Lock()
	defer n.peers.mu.Unlock()
	for _, s := range n.peers.senders {
		s.urgent.Set()
	}
}

// begin makes a connection the newest one of a node in reporting or sending. The caller must call end
// when the connection ends. An older connection then counts again, if it is still open.
func (p *peers) begin(newest map[uint64]*peer.Conn, from uint64, c *peer.Conn) (end func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	newest[from] = c
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if newest[from] == c {
			delete(newest, from)
		}
		p.disconnected.Set()
	}
}

// takeReport stores the report of a node, if this node also sends to it. It ignores reports of
// other nodes, because their number is unbounded. It also ignores a report over an older connection
// than the newest one. The node may have restarted at another address since it sent that report.
func (p *peers) takeReport(from uint64, c *peer.Conn, r report) {
	p.mu.Lock()
	newest := p.reporting[from]
	known := p.senders[from] != nil && (newest == c || newest == nil)
	if known {
		p.reports[from] = receivedReport{r, time.Now()}
		if r.Address != "" { // the last hello may be that of an earlier process, and have come late
			p.announced[from] = r.Address
		}
	}
	p.mu.Unlock()
	if known && p.n.cfg.Heard != nil && len(r.Extra) > 0 {
		p.n.cfg.Heard(r.Name, r.Extra)
	}
}

// noteLeader records the leader while this node is catching up; 0 means none. Raft does not run
// then, so it does not know the leader.
func (n *Node) noteLeader(leader uint64) {
	if !n.catchingUp.Load() || n.Leader() == leader {
		return
	}
	n.call(func() {
		if n.raw == nil {
			n.contact.set(leader)
		}
	})
}

// reportOf returns the last report of a node. It returns false if there is none, or if it is too
// old.
func (p *peers) reportOf(id uint64) (receivedReport, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r, ok := p.reports[id]
	return r, ok && time.Since(r.at) < peerSilence
}

// HearsMajority reports whether this node has recent reports of a majority of the voters. The node
// itself counts if it is a voter.
func (n *Node) HearsMajority() bool {
	voters, count := n.group().Voters, 0
	for _, id := range voters {
		if _, heard := n.peers.reportOf(id); heard || id == n.id {
			count++
		}
	}
	return 2*count > len(voters)
}

// SetFull records whether the disk has no space for events. If so, a leader transfers leadership to
// a node that has space.
func (n *Node) SetFull(full bool) {
	if full && n.fullSince.CompareAndSwap(nil, new(time.Now().UTC())) || !full && n.fullSince.Swap(nil) != nil {
		n.ReportNow()
	}
}

// FullVoters returns the names of the other voters that have no space for events. most means that
// without them, and without the voters that are down, there is no majority.
func (n *Node) FullVoters() (names []string, most bool) {
	group := n.group()
	down := 0
	for _, m := range group.Members {
		if m.ID == n.id || !group.IsVoter(m.ID) {
			continue
		}
		if r, heard := n.peers.reportOf(m.ID); !heard {
			down++
		} else if r.Full {
			names = append(names, m.Name)
		}
	}
	return names, len(names) > 0 && 2*(len(names)+down) >= len(group.Voters)
}
