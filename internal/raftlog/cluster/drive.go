package cluster

import (
	pb "go.etcd.io/raft/v3/raftpb"
)

// Waking a goroutine costs more than a small transaction does. So the goroutine that has received
// something runs Raft itself, and may also write and apply the entries. The loop, the append goroutine
// and the apply goroutine do what is left: large entries, and all that arrives while the work is being
// done. A goroutine that proposes never writes, because its owner must be able to stop it while the disk
// hangs.

// maxAtOnce is the size up to which the payloads of a message count as small, in bytes.
const maxAtOnce = 16 << 10

// offer is the work that the caller of drive does itself, unless another goroutine is doing such work.
type offer struct {
	write bool // the caller calls writer.flushHere afterwards
	apply bool // apply small entries
}

// drive makes Raft handle what the caller has put into its queues. If Raft is running already, the loop
// continues after that.
func (n *Node) drive(o offer) {
	n.due.Store(true)
	claimed, took := n.takeTurn(o)
	if took && n.due.Load() {
		n.wake.Set()
	}
	if claimed != nil {
		n.applier.applyHere(claimed)
	}
}

// takeTurn runs Raft once. It returns false if another goroutine is running it. That goroutine checks
// due after its turn, so nothing is left behind. The caller must pass claimed to applyHere, unless it is
// nil.
func (n *Node) takeTurn(o offer) (claimed *pb.Message, took bool) {
	if !n.turn.TryLock() {
		return nil, false
	}
	defer n.turn.Unlock()
	n.due.Store(false)
	if n.over {
		return nil, true
	}
	n.offer, n.claimed = o, nil
	if n.broken = n.pass(); n.broken != nil {
		n.over = true
		n.wake.Set() // the loop returns the error
	}
	return n.claimed, true
}

// payloadBytes returns the size of the payloads of a message. plain means that each entry has a payload.
func payloadBytes(m *pb.Message) (size int, plain bool) {
	plain = true
	for _, e := range m.GetEntries() {
		h, err := decodeHandle(e.GetData())
		if err != nil || e.GetType() != pb.EntryNormal {
			plain = false
			continue
		}
		size += int(h.length)
	}
	return size, plain
}

// isSmall reports whether a message has only small entries, and none of Raft's own.
func isSmall(m *pb.Message) bool {
	size, plain := payloadBytes(m)
	return plain && size <= maxAtOnce
}
