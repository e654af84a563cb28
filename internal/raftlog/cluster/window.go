package cluster

import (
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/internal/raftlog/segment"
)

const (
	// windowEntries is the minimum number of applied entries in the window, for followers that are
	// a little behind. The maximum is twice as many. An entry takes about 200 bytes.
	windowEntries = 16 << 10
	// windowBytes is how many payload bytes stay in memory until they are applied. Other payloads
	// are read back from disk.
	windowBytes = 32 << 20
)

// windowEntry is one entry of the window: Raft's entry (its Data is the handle), its location on
// disk, and its payload until the entry is applied. The payload is nil if it must be read back from
// disk.
type windowEntry struct {
	entry   *pb.Entry
	at      segment.Location
	payload []byte
	holders *atomic.Int32 // see Entry.Holders; nil without a payload
}

// window is the part of the log that the Raft library can read. It implements raft.Storage. It
// contains handles instead of payloads, and answers from memory, because it is called in the Raft
// loop. Earlier entries exist on disk only.
//
// The loop reads the window, stages entries that are being written to disk, and moves its
// beginning. The append goroutine adds entries that are on disk. The apply goroutine removes
// payloads. The senders read payloads for the peers.
type window struct {
	mu       sync.Mutex
	hard     *pb.HardState
	conf     *pb.ConfState
	keep     uint64  // minimum number of applied entries
	gone     uint64  // the last entry that is no longer on disk
	prev     entryID // the entry before entries[0]; its term is needed for comparisons
	entries  []windowEntry
	staged   map[uint64]windowEntry // by index: entries that are being written to disk
	stagedTo uint64                 // the highest index that was staged
	bytes    int                    // payload bytes in entries
}

type entryID struct{ index, term uint64 }

var _ raft.Storage = (*window)(nil)

func newWindow() *window {
	return &window{staged: map[uint64]windowEntry{}, keep: windowEntries}
}

// begin empties the window, and sets where Raft starts: its next entry follows prev.
func (w *window) begin(hard *pb.HardState, conf *pb.ConfState, prev entryID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hard, w.conf, w.prev = hard, conf, prev
	w.entries, w.bytes, w.gone, w.stagedTo = nil, 0, 0, 0
	clear(w.staged)
}

func (w *window) InitialState() (*pb.HardState, *pb.ConfState, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hard, w.conf, nil
}

// Entries includes the payloads in maxSize. So Raft's messages are limited by the bytes of the log.
func (w *window) Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if lo <= w.prev.index {
		return nil, raft.ErrCompacted
	}
	if hi > w.last()+1 {
		return nil, raft.ErrUnavailable
	}
	var size uint64
	ents := make([]*pb.Entry, 0, min(hi-lo, 1024))
	for i := lo; i < hi; i++ {
		e := w.entries[i-w.prev.index-1].entry
		size += uint64(len(e.GetData())) + 16
		if h, err := decodeHandle(e.GetData()); err == nil {
			size += uint64(h.length)
		}
		if len(ents) > 0 && size > maxSize {
			break
		}
		ents = append(ents, e)
	}
	return ents, nil
}

func (w *window) Term(i uint64) (uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case i < w.prev.index:
		return 0, raft.ErrCompacted
	case i == w.prev.index:
		return w.prev.term, nil
	case i > w.last():
		return 0, raft.ErrUnavailable
	}
	return w.entries[i-w.prev.index-1].entry.GetTerm(), nil
}

func (w *window) last() uint64 { return w.prev.index + uint64(len(w.entries)) }

func (w *window) LastIndex() (uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last(), nil
}

func (w *window) FirstIndex() (uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.prev.index + 1, nil
}

// Snapshot returns what Raft sends to a peer that needs entries before the window. It contains no
// state. It only tells the peer to catch up by itself: see catcher.behind.
func (w *window) Snapshot() (*pb.Snapshot, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return &pb.Snapshot{
		Metadata: &pb.SnapshotMetadata{ConfState: w.conf, Index: new(w.prev.index), Term: new(w.prev.term)},
	}, nil
}

// stage adds entries that are being written to disk, so that they can be sent to the peers at the
// same time. Entries that were staged earlier at the same or later indexes are no longer part of the
// log.
func (w *window) stage(entries []windowEntry) {
	if len(entries) == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := entries[0].entry.GetIndex(); i <= w.stagedTo; i++ {
		delete(w.staged, i)
	}
	for _, s := range entries {
		w.stagedTo = s.entry.GetIndex()
		if s.payload != nil {
			w.staged[w.stagedTo] = s
		}
	}
}

// append adds entries that are on disk. They replace all entries from the index of the first one on.
func (w *window) append(entries []windowEntry) {
	if len(entries) == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	first := entries[0].entry.GetIndex()
	for _, s := range w.entries[first-w.prev.index-1:] {
		w.bytes -= len(s.payload)
	}
	w.entries = append(w.entries[:first-w.prev.index-1], entries...)
	added := w.entries[first-w.prev.index-1:]
	for i := range added {
		s := &added[i]
		if staged, ok := w.staged[s.entry.GetIndex()]; ok && staged.entry.GetTerm() == s.entry.GetTerm() {
			delete(w.staged, s.entry.GetIndex())
		}
		if w.bytes += len(s.payload); w.bytes > windowBytes {
			w.bytes -= len(s.payload)
			s.payload = nil
		}
	}
}

// take returns entry i, and removes its payload from the window, so that no other caller gets it. It
// returns false if i is outside the window.
func (w *window) take(i uint64) (windowEntry, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i <= w.prev.index || i > w.last() {
		return windowEntry{}, false
	}
	s := &w.entries[i-w.prev.index-1]
	taken := *s
	w.bytes -= len(s.payload)
	s.payload = nil
	return taken, true
}

// inMemory reports whether entries have their payloads in memory, and are stored in the given segment.
func (w *window) inMemory(entries []*pb.Entry, segment uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range entries {
		i := e.GetIndex()
		if i <= w.prev.index || i > w.last() {
			return false
		}
		if s := w.entries[i-w.prev.index-1]; s.payload == nil || s.at.Segment != segment {
			return false
		}
	}
	return true
}

// find returns an entry for a peer, whether it is already on disk or not. A payload in memory is
// held for the caller until it calls release.
func (w *window) find(id entryID) (windowEntry, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s, ok := w.staged[id.index]
	if ok && s.entry.GetTerm() != id.term {
		ok = false
	}
	if !ok && id.index > w.prev.index && id.index <= w.last() {
		s = w.entries[id.index-w.prev.index-1]
		ok = s.entry.GetTerm() == id.term
	}
	if ok && s.payload != nil {
		s.holders.Add(1)
	}
	return s, ok
}

// release ends the use of a payload that find has returned.
func (s windowEntry) release() {
	if s.payload != nil {
		s.holders.Add(-1)
	}
}

// applied moves the beginning of the window after entries up to i were applied. It keeps some of
// them, but none that is no longer on disk. A peer that needs an earlier entry has to catch up.
func (w *window) applied(i uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	to := min(w.gone, i)
	// Remove entries only when half of them can go, because each removal copies the rest.
	if keep := i - min(i, w.keep); keep > w.prev.index+w.keep {
		to = max(to, keep)
	}
	if to > w.prev.index {
		n := to - w.prev.index
		w.prev = entryID{index: to, term: w.entries[n-1].entry.GetTerm()}
		w.entries = append([]windowEntry(nil), w.entries[n:]...)
	}
}

// purged records the last entry that is no longer on disk; see applied.
func (w *window) purged(i uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.gone = max(w.gone, i)
}

// held returns how many entries are in the window, and the bytes of their payloads.
func (w *window) held() (entries, bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.entries), w.bytes
}
