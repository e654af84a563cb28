package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/internal/raftlog/folder"
	"kingbus/internal/raftlog/segment"
)

// Entry is a committed entry for the state machine.
type Entry struct {
	Index, Term uint64
	// Payload is the proposed payload. It is nil for Raft's own entries: the first entry of a
	// leader, and membership changes. It is immutable and shared, and the state machine may keep
	// it.
	Payload []byte
	// At is the location of the entry on this node's disk.
	At segment.Location
	// Holders counts the senders that are still reading the payload. It never grows again. nil
	// means that there are none.
	Holders *atomic.Int32
}

// StateMachine receives the committed entries. Its methods are called one at a time, in the order of
// the log.
type StateMachine interface {
	// Restore replaces the state with a state that Checkpoint or Snapshot returned. index is the
	// last entry in that state. segments has the log segments that begin at or before that entry,
	// ascending. In a new log, state is nil.
	//
	// Restore is called before the first Apply. It is called again if an entry after the restored
	// state was damaged.
	Restore(index uint64, state []byte, segments []uint64) error
	// Apply applies entries. The slice belongs to the caller. An error means that this node cannot
	// continue. The content of an entry must never cause an error.
	Apply(entries []Entry) error
	// Checkpoint returns the encoded state, and does not use the returned bytes afterwards. segment
	// contains the last applied entry, which is usually the last one of that segment. first is the
	// first segment of the log at this time. If the disk is full (ENOSPC), this segment gets no
	// checkpoint. Any other error means that this node cannot continue.
	Checkpoint(segment, first uint64) ([]byte, error)
	// Snapshot returns the encoded state, like Checkpoint, but at any time. Equal states have equal
	// bytes on all nodes.
	Snapshot() ([]byte, error)
	// Needs returns the first log entry that is needed for a state that Snapshot returned, or 0 if
	// none is. nil stands for the present state.
	Needs(state []byte) (uint64, error)
	// Replace begins the replacement of the state by a peer's state. The old state and the old log
	// are gone. Then Reindex receives the entries after the new state that are still kept. At the
	// end, Adopt makes a state current, which may be a later one. Checkpoint may be called in
	// between, but its result is not used.
	Replace(state []byte) error
	Reindex(entries []Entry) error
	Adopt(index uint64, state []byte) error
	// Check returns a function for Verify. The function receives the payloads of applied entries in
	// order, and returns an error if an entry is inconsistent.
	Check() func(index uint64, payload []byte) error
}

// applyBytes is how many payload bytes are applied at once. It limits the memory for entries that
// are read back from disk.
const applyBytes = 1 << 20

// applier is the state of the apply goroutine.
type applier struct {
	n       *Node
	group   folder.Membership
	reindex bool // the state already contains these entries, see StateMachine.Reindex
	batch   []Entry
	bytes   int      // payload bytes in batch
	done    []uint64 // numbers of this node's own proposals in the message
	segment uint64   // segment of the last applied entry; 0 if there is none yet
	last    entryID

	disk diskReader

	// busy has a token while a goroutine uses the applier, and after its end.
	busy chan struct{}
	err  error // the first failure
}

// newApplier returns an applier for the entries after last.
func newApplier(n *Node, group folder.Membership, last entryID) *applier {
	return &applier{
		n: n, group: group, last: last, disk: diskReader{segments: n.segments}, busy: make(chan struct{}, 1),
	}
}

func (a *applier) run(ctx context.Context) error {
	defer close(a.n.applierEnded)
	defer a.disk.close()
	for {
		select {
		case <-ctx.Done():
		case <-a.n.applies.ready:
		}
		a.busy <- struct{}{}
		for _, job := range a.n.applies.drain() {
			if ctx.Err() == nil {
				a.do(job)
			}
		}
		switch {
		case a.err != nil && !errors.Is(a.err, ErrClosed):
			return a.err
		case a.err != nil, ctx.Err() != nil:
			return nil
		}
		<-a.busy
	}
}

// do runs a job, unless an earlier one has failed.
func (a *applier) do(job func(*applier) error) {
	if a.err != nil {
		return
	}
	a.n.applying.begin()
	switch a.err = job(a); {
	case a.err == nil:
		a.n.applying.end()
	case !errors.Is(a.err, ErrClosed):
		a.n.fail(a.err) // before the leader's context ends, so that callers find the reason in Err
	}
}

// claim reserves the applier for applyHere, if it has nothing else to do, and needs no disk for the entries.
// The caller may be reading heartbeats, which must not wait for a disk, or for a lock whose holder does.
func (a *applier) claim(m *pb.Message) bool {
	if locked := a.n.cfg.Locked; locked != nil && locked() {
		return false
	}
	select {
	case a.busy <- struct{}{}:
	default:
		return false
	}
	if a.n.applies.len() > 0 || !a.n.window.inMemory(m.GetEntries(), a.segment) { // a new segment: a checkpoint
		<-a.busy
		return false
	}
	return true
}

// applyHere applies entries on the calling goroutine, after claim.
func (a *applier) applyHere(m *pb.Message) {
	a.do(func(a *applier) error { return a.applyMessage(m) })
	if a.err != nil {
		a.n.applies.ready.Set() // the apply goroutine returns the error
	}
	<-a.busy
}

// inApplier runs f in the apply goroutine, after everything that was committed before, and waits
// for it. ErrClosed means that the goroutine has ended. Then f may not have run.
func (n *Node) inApplier(f func(*applier) error) error {
	done := make(chan error, 1)
	n.applies.push(func(a *applier) error {
		done <- f(a)
		return nil
	})
	select {
	case err := <-done:
		return err
	case <-n.applierEnded:
		return ErrClosed
	}
}

func (a *applier) applyMessage(m *pb.Message) error {
	ents := m.GetEntries()
	a.done = a.done[:0]
	for _, e := range ents {
		entry, err := a.load(e)
		if err != nil {
			return err
		}
		if err := a.add(entry); err != nil {
			return err
		}
		if e.GetType() != pb.EntryNormal {
			if err := a.changeMembership(e, true); err != nil {
				return err
			}
		} else if h, err := decodeHandle(e.GetData()); err == nil && h.proposer == a.n.id {
			a.done = append(a.done, h.number)
		}
	}
	if err := a.flush(); err != nil {
		return err
	}
	last := ents[len(ents)-1]
	a.n.staging.release(a.done...)
	a.n.applied.set(last.GetIndex())
	a.n.leadership.applied(last.GetTerm())
	a.n.deliver(m.GetResponses(), last.GetIndex()+1, offer{})
	return nil
}

// changeMembership applies an entry that changes the membership. live means that Raft may be
// running, and must be told. During a start or a catch-up, Raft does not run, and begins with the
// result.
func (a *applier) changeMembership(e *pb.Entry, live bool) error {
	cc, c, err := decodeChange(e)
	if err != nil {
		return fmt.Errorf("%w; install the version of kingbus that wrote it, or a newer one", err)
	}
	next, refused := changed(a.group, cc, c)
	if errors.Is(refused, errUnknownChange) {
		return fmt.Errorf("entry %d: %w; install the version of kingbus that wrote it, or a newer one",
			e.GetIndex(), refused)
	}
	if refused == nil {
		var wrong error
		if live && !a.n.onRaft(func(raw *raft.RawNode) {
			wrong = raw.ApplyConfChange(cc).Equivalent(next.Conf())
			a.n.clock.Reset(a.n.cfg.tick()) // a new member needs heartbeats
		}) {
			return ErrClosed // without this entry, no later entry may be applied and no checkpoint taken
		}
		if wrong != nil {
			return fmt.Errorf(
				"entry %d: Raft's membership differs from the log's, which is a bug in kingbus: %w",
				e.GetIndex(), wrong)
		}
		if live {
			// If a node forgot that the change is committed, it would ask the old members for their
			// votes. By then, one of them may be gone for good.
			if err := a.n.hard.saveCommitTo(e.GetIndex()); err != nil {
				return err
			}
		}
		a.group = next
		a.n.setGroup(next)
	}
	a.n.changes.answer(c.Request, refused)
	return nil
}

// encodeSnapshot returns the state after the last applied entry, as a checkpoint.
func (a *applier) encodeSnapshot() ([]byte, error) {
	state, err := a.n.machine.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("make a snapshot: %w", err)
	}
	data, err := folder.Checkpoint{Index: a.last.index, Term: a.last.term, Group: a.group, State: state}.Encode()
	if err != nil {
		return nil, fmt.Errorf("make a snapshot: %w", err)
	}
	return data, nil
}

// addStored collects an entry that is committed and on disk, during a start or a catch-up.
func (a *applier) addStored(stored segment.Entry, at segment.Location) error {
	e := Entry{Index: stored.Index, Term: stored.Term, At: at}
	if HasPayload(stored) {
		e.Payload = stored.Payload
	}
	if err := a.add(e); err != nil {
		return err
	}
	if stored.Type != uint8(pb.EntryNormal) && !a.reindex {
		return a.changeMembership(raftEntry(stored), false)
	}
	return nil
}

// add collects an entry for the state machine. If the entry is the first one of another segment,
// add takes a checkpoint before it.
func (a *applier) add(e Entry) error {
	if a.segment != 0 && e.At.Segment != a.segment {
		if err := a.flush(); err != nil {
			return err
		}
		if err := a.checkpoint(); err != nil {
			return err
		}
	}
	a.segment, a.last = e.At.Segment, entryID{index: e.Index, term: e.Term}
	a.batch = append(a.batch, e)
	if a.bytes += len(e.Payload); a.bytes < applyBytes {
		return nil
	}
	return a.flush()
}

func (a *applier) flush() error {
	if len(a.batch) == 0 {
		return nil
	}
	apply := a.n.machine.Apply
	if a.reindex {
		apply = a.n.machine.Reindex
	}
	err := apply(a.batch)
	clear(a.batch)
	a.batch, a.bytes = a.batch[:0], 0
	return err
}

func (a *applier) checkpoint() error {
	state, err := a.n.machine.Checkpoint(a.segment, a.n.segments.FirstIndex())
	if noSpace(err) {
		a.n.log.Warn("the disk is full: no checkpoint for this segment, the next start replays more",
			"segment", a.segment, "error", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("checkpoint at entry %d: %w", a.last.index, err)
	}
	if !a.reindex {
		a.n.saver.offer(folder.Checkpoint{Index: a.last.index, Term: a.last.term, Group: a.group, State: state})
	}
	return nil
}

// load returns a committed entry with its payload, from memory or from disk.
func (a *applier) load(e *pb.Entry) (Entry, error) {
	s, ok := a.n.window.take(e.GetIndex())
	if !ok {
		return Entry{}, fmt.Errorf("committed entry %d is outside the window", e.GetIndex())
	}
	out := Entry{Index: e.GetIndex(), Term: e.GetTerm(), Payload: s.payload, At: s.at, Holders: s.holders}
	if out.Payload != nil || e.GetType() != pb.EntryNormal || len(e.GetData()) == 0 {
		a.disk.close()
		return out, nil
	}
	payload, err := a.disk.payload(entryID{out.Index, out.Term}, s.at)
	out.Payload = payload
	return out, err
}
