package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/internal/base/notify"
	"kingbus/internal/hook"
	"kingbus/internal/raftlog/segment"
	"kingbus/internal/raftlog/vfs"
)

// commitEvery is the minimum time between two writes of the commit index. Raft does not need the
// stored value. But a restarted node can serve everything up to it at once, and recovery uses it to
// tell damage from a torn write.
const commitEvery = time.Second

// fullRetry is how long to wait before writing to a full disk again.
const fullRetry = time.Second

// writer is the state of the append goroutine. It makes entries, term and vote durable in the order
// of Raft's requests, and answers a request only after that.
type writer struct {
	n       *Node
	batch   []segment.Entry
	entries []windowEntry
	answers []*pb.Message // for the current batch

	// busy has a token while a goroutine uses the writer. It is no mutex: see saver.files.
	busy chan struct{}
	err  error // the first failure
}

func newWriter(n *Node) *writer { return &writer{n: n, busy: make(chan struct{}, 1)} }

// run writes everything that has arrived since the last fsync as one batch, so many small proposals
// share one fsync. Each batch begins after the fsync of the previous one.
func (w *writer) run(ctx context.Context) error {
	lazy := time.NewTimer(notify.Next(commitEvery))
	defer lazy.Stop()
	for {
		job, stops := w.saveCommit, false
		select {
		case <-ctx.Done(): // with a current commit index, the next start can serve everything at once
			stops = true
		case <-lazy.C:
			lazy.Reset(notify.Next(commitEvery))
		case <-w.n.appends.ready:
			job = func() error { return w.flush(ctx, w.n.appends.drain()) }
		}
		w.busy <- struct{}{}
		err := w.do(job)
		<-w.busy
		if errors.Is(err, ErrClosed) {
			return nil // the disk was full, so the commit index may name entries that are not on disk: do not save it
		}
		if err != nil || stops {
			return err
		}
	}
}

// do runs a job with the writer. After a failure, it returns that error.
func (w *writer) do(job func() error) error {
	if w.err == nil {
		w.n.appending.begin()
		if w.err = job(); w.err == nil {
			w.n.appending.end()
		}
	}
	return w.err
}

// flushHere writes what is waiting on the calling goroutine, which saves waking the append
// goroutine. If that one is busy, it does the work afterwards. It also returns the error if there
// is one.
func (w *writer) flushHere(ctx context.Context) {
	select {
	case w.busy <- struct{}{}:
	default:
		w.n.appends.ready.Set()
		return
	}
	err := w.do(func() error { return w.flush(ctx, w.n.appends.drain()) })
	<-w.busy
	if err != nil || w.n.appends.len() > 0 {
		w.n.appends.ready.Set()
	}
}

// saveCommit persists the newest commit index whose entries are on disk.
func (w *writer) saveCommit() error {
	// Raft's loop hands out entries before it sets the index.
	committed := w.n.committed.Load()
	if w.n.appends.len() == 0 {
		w.n.hard.learn(committed)
	}
	return w.n.hard.saveCommit()
}

// flush writes works as one batch.
func (w *writer) flush(ctx context.Context, works []work) error {
	clear(w.batch)
	clear(w.entries)
	w.batch, w.entries = w.batch[:0], w.entries[:0]
	for _, wk := range works {
		if err := w.n.hard.observe(wk); err != nil {
			return err
		}
		for _, s := range wk.entries {
			if err := w.add(s); err != nil {
				return err
			}
		}
	}
	if len(w.batch) > 0 {
		began := time.Now()
		at, err := w.append(ctx)
		if err != nil {
			return err
		}
		written := time.Now()
		if err := w.n.segments.Sync(); err != nil {
			return fmt.Errorf("sync log: %w", err)
		}
		took := time.Since(written)
		w.n.syncs.add(written, took)
		w.observe(written.Sub(began), took)
		for i := range at {
			w.entries[i].at = at[i]
		}
		w.n.window.append(w.entries)
	}
	w.answers = w.answers[:0]
	for _, wk := range works {
		w.n.intake.release(wk.bytes)
		w.answers = append(w.answers, wk.m.GetResponses()...)
		if wk.written != nil {
			close(wk.written)
		}
	}
	next := uint64(0)
	if len(w.batch) > 0 {
		next = w.batch[0].Index
	}
	w.n.deliver(w.answers, next, offer{apply: true})
	clear(w.answers)
	return nil
}

// append writes the batch. While the disk is full, it waits. Everything after the batch has to
// wait, too, including votes, which would not help to commit. Meanwhile, a leader transfers
// leadership: see Node.hangs.
func (w *writer) append(ctx context.Context) (at []segment.Location, err error) {
	err = w.n.whileFull(ctx.Done(), func() error {
		if at, err = w.n.segments.Append(w.batch); noSpace(err) {
			w.n.appends.edit(newest)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("append entries: %w", err)
	}
	return at, nil
}

// whileFull runs f, and repeats it as long as the disk is full. It returns ErrClosed if stopped is
// closed before there is free space.
func (n *Node) whileFull(stopped <-chan struct{}, f func() error) error {
	for first := true; ; first = false {
		err := f()
		if !noSpace(err) {
			return err
		}
		freed := n.saver.freed.Wait()
		n.diskFull()
		if first {
			n.log.Error("the disk is full, so nothing is acknowledged; free some space, and kingbus continues by "+
				"itself",
				"dir", n.cfg.Dir, "error", err)
		}
		select {
		case <-stopped:
			return ErrClosed
		case <-freed:
		case <-time.After(fullRetry):
		}
	}
}

// newest merges neighbouring works without entries into the last of them. A leader sends
// heartbeats, and the answers would pile up if a disk is full for days. The last answer describes
// the same log as the earlier ones, or a longer one. Raft does not need the others, just as it
// tolerates lost messages.
func newest(works []work) []work {
	bare := func(wk work) bool { return len(wk.entries) == 0 && wk.written == nil }
	kept := works[:0]
	for _, wk := range works {
		last := len(kept) - 1
		if last < 0 || !bare(kept[last]) || !bare(wk) {
			kept = append(kept, wk)
			continue
		}
		if m, old := wk.m, kept[last].m; m.Term == nil && m.Vote == nil && m.Commit == nil {
			m.Term, m.Vote, m.Commit = old.Term, old.Vote, old.Commit
		}
		wk.commit = max(wk.commit, kept[last].commit)
		kept[last] = wk
	}
	return kept
}

// observe reports to the hooks that a batch is durable.
func (w *writer) observe(write, sync time.Duration) {
	if len(w.n.cfg.Hooks) == 0 {
		return
	}
	a := hook.Appended{Last: w.batch[len(w.batch)-1].Index, Entries: len(w.batch), Write: write, Sync: sync}
	for _, e := range w.batch {
		a.Bytes += len(e.Payload)
	}
	for _, o := range w.n.cfg.Hooks {
		o.AfterAppend(a)
	}
}

// noSpace reports whether the disk is full, which is no reason to stop.
func noSpace(err error) bool {
	return errors.Is(err, segment.ErrNoSpace) || vfs.IsFull(err)
}

// add adds an entry to the batch. If the leader changed, an entry may overwrite an earlier one in
// the same batch. It then replaces that entry and all after it.
func (w *writer) add(s windowEntry) error {
	e := s.entry
	if len(w.batch) > 0 {
		first := w.batch[0].Index
		if e.GetIndex() <= w.batch[len(w.batch)-1].Index {
			keep := e.GetIndex() - min(e.GetIndex(), first)
			w.batch, w.entries = w.batch[:keep], w.entries[:keep]
		}
	}
	out := segment.Entry{
		Index:   e.GetIndex(),
		Term:    e.GetTerm(),
		Type:    uint8(e.GetType()),
		Data:    e.GetData(),
		Payload: s.payload,
	}
	if e.GetType() == pb.EntryNormal && len(e.GetData()) > 0 {
		h, err := decodeHandle(e.GetData())
		if err != nil {
			return fmt.Errorf("entry %d: %w", e.GetIndex(), err)
		}
		if s.payload == nil {
			return fmt.Errorf("entry %d: its payload is missing", e.GetIndex())
		}
		out.Sum, out.Summed = h.crc, true
	}
	w.batch = append(w.batch, out)
	w.entries = append(w.entries, s)
	return nil
}
