package rig

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
)

// Network is the network between the nodes of a cluster. Each node advertises the address of a
// proxy in the test (fronts). The proxy learns from the first frame which node has connected. So
// each direction between two nodes can be cut.
type Network struct {
	fronts  []net.Listener
	running sync.WaitGroup

	mu      sync.Mutex
	closed  bool
	cuts    map[*cut]struct{}
	changed chan struct{} // closed, and replaced, when a cut is healed or made
	wires   map[*wire]struct{}
}

// How describes in which way a direction is cut.
type How int

// The ways to cut a direction, from the mildest to the worst.
const (
	Whole  How = iota
	Stall      // bytes arrive when the cut is healed, like packets that TCP sends again
	Lose       // bytes are lost, and the connection is closed when the cut is healed
	Refuse     // connections are closed, and new ones are refused
)

func (h How) String() string { return [...]string{"whole", "stalled", "lossy", "refused"}[h] }

// cut is a set of directions that are cut and healed together. Cuts may overlap. A direction works
// when no cut contains it.
type cut struct {
	how  How
	ways map[Way]bool
}

// Way is one direction between two nodes.
type Way struct{ From, To string }

// wire is one connection between two nodes.
type wire struct {
	from, to string   // the node from has connected to the node to
	a        net.Conn // the connection of from
	done     chan struct{}
	once     sync.Once
	b        net.Conn     // the connection of to; guarded by Network.mu
	lost     map[Way]bool // directions that have lost bytes; guarded by Network.mu
}

func newNetwork(t *testing.T) *Network {
	n := &Network{cuts: map[*cut]struct{}{}, changed: make(chan struct{}), wires: map[*wire]struct{}{}}
	t.Cleanup(n.close)
	return n
}

// front starts a proxy for a node. behind is the address on which the node listens.
func (n *Network) front(t *testing.T, name, behind string) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n.fronts = append(n.fronts, l)
	n.running.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			n.running.Go(func() { n.serve(c, name, behind) })
		}
	})
	return l.Addr().String()
}

// serve forwards one connection until one end closes it.
func (n *Network) serve(c net.Conn, to, behind string) {
	w := &wire{to: to, a: c, done: make(chan struct{}), lost: map[Way]bool{}}
	defer n.drop(w)
	if !n.add(w) {
		return
	}
	hello, from, err := readHello(c)
	if err != nil || !n.name(w, from) {
		return
	}
	// If the direction is cut, the connection does not reach the node. After the cut, the two ends
	// decide whether it continues.
	if n.await(w, Way{from, to}) != Whole {
		return
	}
	b, err := net.Dial("tcp", behind)
	if err != nil || !n.connect(w, b) {
		return
	}
	if _, err := b.Write(hello); err != nil {
		return
	}
	back := make(chan struct{})
	go func() {
		defer close(back)
		n.pump(w, c, b, Way{to, from})
	}()
	n.pump(w, b, c, Way{from, to})
	<-back
}

// readHello reads the first bytes of a node's connection, and returns them with the name of the
// node. They are 6 bytes of magic, 2 of the version, and a frame (length, checksum) with the hello
// as JSON. See package peer.
func readHello(c net.Conn) (hello []byte, from string, err error) {
	const preamble, header, most = 6 + 2, 4 + 4, 64 << 10
	hello = make([]byte, preamble+header)
	if _, err := io.ReadFull(c, hello); err != nil {
		return nil, "", err
	}
	size := binary.LittleEndian.Uint32(hello[preamble:])
	if size > most {
		return nil, "", fmt.Errorf("a hello of %d bytes", size)
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(c, body); err != nil {
		return nil, "", err
	}
	var said struct{ Name string }
	err = json.Unmarshal(body, &said)
	return append(hello, body...), said.Name, err
}

// pump copies one direction of a connection while it is not cut. A cut also hides the end of the
// stream.
func (n *Network) pump(w *wire, dst, src net.Conn, d Way) {
	defer n.end(w)
	b := make([]byte, 64<<10)
	for {
		k, err := src.Read(b)
		if err == nil && n.loses(w, d) {
			continue // the sender does not notice
		}
		if n.await(w, d) != Whole {
			return
		}
		if _, werr := dst.Write(b[:k]); err != nil || werr != nil {
			return
		}
	}
}

// loses reports whether bytes that arrive now are lost. If so, it remembers this.
func (n *Network) loses(w *wire, d Way) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.state(d) == Lose {
		w.lost[d] = true
	}
	return w.lost[d]
}

// await waits until a direction works. If it returns any other value, the connection must be
// closed.
func (n *Network) await(w *wire, d Way) How {
	for {
		n.mu.Lock()
		now, changed, lost := n.state(d), n.changed, w.lost[d]
		if now == Lose {
			w.lost[d] = true // the bytes that were on their way when the cut began
		}
		n.mu.Unlock()
		if now == Whole && !lost {
			return Whole
		}
		if now == Whole || now == Refuse {
			return Lose
		}
		select {
		case <-changed:
		case <-w.done:
			return Lose
		}
	}
}

// state returns the worst of all cuts of a direction. The caller holds mu.
func (n *Network) state(d Way) How {
	worst := Whole
	for c := range n.cuts {
		if c.ways[d] {
			worst = max(worst, c.how)
		}
	}
	return worst
}

// Cut cuts directions until heal is called.
func (n *Network) Cut(h How, ways ...Way) (heal func()) {
	c := &cut{h, map[Way]bool{}}
	for _, d := range ways {
		c.ways[d] = true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[c] = struct{}{}
	n.change()
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.cuts, c)
		n.change()
	}
}

// change wakes the pumps, and closes connections that cannot continue. The caller holds mu.
func (n *Network) change() {
	close(n.changed)
	n.changed = make(chan struct{})
	for w := range n.wires {
		for _, d := range []Way{{w.from, w.to}, {w.to, w.from}} {
			if s := n.state(d); s == Refuse || s == Whole && w.lost[d] {
				w.shut()
			}
		}
	}
}

// Reset closes all connections, once.
func (n *Network) Reset() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for w := range n.wires {
		w.shut()
	}
}

func (n *Network) add(w *wire) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.wires[w] = struct{}{}
	return !n.closed
}

// name remembers which node has connected. It returns false if a cut refuses the connection.
func (n *Network) name(w *wire, from string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	w.from = from
	return n.state(Way{from, w.to}) != Refuse && n.state(Way{w.to, from}) != Refuse
}

func (n *Network) connect(w *wire, b net.Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	w.b = b
	select {
	case <-w.done: // the connection was closed in the meantime
		return false
	default:
		return !n.closed
	}
}

// end closes a wire.
func (n *Network) end(w *wire) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w.shut()
}

// drop closes a wire and forgets it.
func (n *Network) drop(w *wire) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.wires, w)
	w.shut()
}

// shut closes both ends. The caller holds Network.mu.
func (w *wire) shut() {
	w.once.Do(func() { close(w.done) })
	_ = w.a.Close()
	if w.b != nil {
		_ = w.b.Close()
	}
}

func (n *Network) close() {
	for _, l := range n.fronts {
		_ = l.Close()
	}
	n.mu.Lock()
	n.closed = true
	for w := range n.wires {
		w.shut()
	}
	n.mu.Unlock()
	n.running.Wait()
}
