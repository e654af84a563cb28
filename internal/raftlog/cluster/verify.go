package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"kingbus/internal/raftlog/segment"
)

// Digest is the digest of a range of log entries. It is the same on all nodes, wherever their
// segments begin.
type Digest struct {
	From uint64 `json:"from"` // the first entry
	To   uint64 `json:"to"`   // the last
	Sum  string `json:"sum"`  // SHA-256 in hexadecimal, over index, term, type, data and payload of each entry
}

const (
	// digestEntries is how many entries one digest covers. digestCall is the approximate number of
	// bytes that one call reads.
	digestEntries = 256
	digestCall    = 256 << 20
)

// digests reads and checks the entries from…to. It returns one digest for each digestEntries
// entries, counted from from. It may stop early, and returns the last entry that it has read.
// check, if not nil, comes from StateMachine.Check.
func (n *Node) digests(
	ctx context.Context, from, to uint64, check func(index uint64, payload []byte) error,
) ([]Digest, uint64, error) {
	first := n.segments.FirstIndex()
	if from < first {
		return nil, 0, fmt.Errorf("entry %d: %w: the log of this node begins with %d", from, errGone, first)
	}
	if from > to {
		return nil, 0, fmt.Errorf("entries %d to %d: the range is empty", from, to)
	}
	for { // a node that has just started may still be applying them
		changed := n.applied.changed.Wait()
		if n.applied.Load() >= to {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, 0, fmt.Errorf("%w: entry %d is not applied on this node, which is at %d: %w", ErrBehind, to,
				n.applied.Load(), ctx.Err())
		}
	}
	r, err := n.readFrom(from)
	if err != nil {
		return nil, 0, purgedMeanwhile(err)
	}
	defer r.Close()
	var out []Digest
	read := 0
	for next := from; next <= to && read < digestCall; {
		h := sha256.New()
		d := Digest{From: next}
		for ; next <= to && next < d.From+digestEntries; next++ {
			e, _, err := r.Next()
			if errors.Is(err, io.EOF) {
				err = fmt.Errorf("the log ends before it")
			}
			if err != nil {
				if n.Damaged(err) {
					return nil, 0, fmt.Errorf("entry %d is corrupted, and is being fetched from another node: %w",
						next, err)
				}
				return nil, 0, fmt.Errorf("read entry %d: %w", next, purgedMeanwhile(err))
			}
			if check != nil && HasPayload(e) {
				if err := check(e.Index, e.Payload); err != nil {
					return nil, 0, fmt.Errorf("entry %d: %w", next, err)
				}
			}
			var head [25]byte
			binary.LittleEndian.PutUint64(head[:], e.Index)
			binary.LittleEndian.PutUint64(head[8:], e.Term)
			binary.LittleEndian.PutUint32(head[16:], uint32(len(e.Data)))
			binary.LittleEndian.PutUint32(head[20:], uint32(len(e.Payload)))
			head[24] = e.Type
			h.Write(head[:])
			h.Write(e.Data)
			h.Write(e.Payload)
			read += len(e.Payload)
		}
		if ctx.Err() != nil {
			return nil, 0, ctx.Err()
		}
		d.To = next - 1
		d.Sum = fmt.Sprintf("%x", h.Sum(nil))
		out = append(out, d)
	}
	return out, out[len(out)-1].To, nil
}

// errGone means that entries were purged.
var errGone = errors.New("it was purged")

func purgedMeanwhile(err error) error {
	if errors.Is(err, segment.ErrDropped) || errors.Is(err, segment.ErrTruncated) {
		return fmt.Errorf("%w: %w", errGone, err)
	}
	return err
}

// Difference is a difference between nodes. If From and To are 0, the node could not be compared,
// or not to the end.
type Difference struct {
	Node  string `json:"node"`  // the node that differs from this one
	From  uint64 `json:"from"`  // entries
	To    uint64 `json:"to"`    //
	Error string `json:"error"` // describes the difference
}

// Verified is the result of Verify.
type Verified struct {
	From        uint64       `json:"from"` // the entries that were compared
	To          uint64       `json:"to"`
	Nodes       []string     `json:"nodes"` // the nodes that were compared with this one
	Differences []Difference `json:"differences"`
}

// firstNeeded returns the first entry to compare. The first segment may begin with purged entries, which
// may be damaged for good.
func (n *Node) firstNeeded() uint64 { return max(n.segments.FirstIndex(), n.saver.released()) }

// Verify reads this node's whole log from disk, and compares it with the logs of all other nodes.
// It calls step with its progress.
func (n *Node) Verify(ctx context.Context, step func(entry, last uint64)) (Verified, error) {
	last, from := n.applied.Load(), n.firstNeeded()
	var v Verified
	differ := func(node string, from, to uint64, why string) {
		v.Differences = append(v.Differences, Difference{Node: node, From: from, To: to, Error: why})
	}
	var others []Member
	for _, m := range n.Members() {
		switch {
		case m.Self:
		case !m.Up:
			differ(m.Name, 0, 0, "it is down, so it was not compared")
		case m.Installing != nil:
			differ(m.Name, 0, 0, "it is fetching its log, so it was not compared")
		default:
			from = max(from, m.First) // nodes may purge their logs at different times
			others = append(others, m.Member)
			v.Nodes = append(v.Nodes, m.Name)
		}
	}
	v.From, v.To = from, last
	check := n.cfg.Machine.Check()
	for next := from; next <= last; {
		own, to, err := n.digests(ctx, next, last, check)
		switch {
		case errors.Is(err, errGone): // purged in the meantime
			next, check = n.firstNeeded(), n.cfg.Machine.Check()
			continue
		case err != nil && ctx.Err() == nil:
			differ(n.cfg.Name, next, last, err.Error())
			return v, nil
		case err != nil:
			return v, err
		}
		var purged uint64
		others = slices.DeleteFunc(others, func(m Member) bool {
			answer, err := n.askNode(ctx, m, question{Do: "digest", From: next, To: to})
			if errors.Is(err, errGone) && answer.First > next {
				purged = max(purged, answer.First)
				return false
			}
			if err != nil {
				if remote := (*remoteError)(nil); errors.As(err, &remote) && remote.is == nil {
					differ(m.Name, next, last, err.Error()) // it cannot read its entries
				} else {
					differ(m.Name, 0, 0, fmt.Sprintf("compared only up to entry %d: %v", next-1, err))
				}
				return true // this node is not asked again
			}
			for i, d := range own {
				if i >= len(answer.Digests) || answer.Digests[i] != d {
					differ(m.Name, d.From, d.To, "its entries differ from those of this node")
				}
			}
			return false
		})
		if ctx.Err() != nil {
			return v, ctx.Err()
		}
		if purged != 0 { // continue after this range with all nodes
			next, check = purged, n.cfg.Machine.Check()
			continue
		}
		next = to + 1
		step(to, last)
	}
	return v, nil
}
