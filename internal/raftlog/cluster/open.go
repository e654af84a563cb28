package cluster

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"kingbus/internal/raftlog/folder"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

func (n *Node) openFiles() error {
	// Data of a killed process may not be on disk yet. Sync it, so that it cannot disappear after
	// it was read.
	if err := n.cfg.FS.SyncDir(n.cfg.Dir); err != nil {
		return fmt.Errorf("sync data directory: %w", err)
	}
	id, err := n.dir.Identity()
	fresh := errors.Is(err, fs.ErrNotExist)
	if err != nil && !fresh {
		return err
	}
	if n.cfg.RefuseInsecure && !n.cfg.Join && (fresh || id.Cluster == 0) {
		return ErrInsecure
	}
	if err := n.dir.Unlock(id, n.cfg.DataKey); err != nil {
		return err
	}
	if fresh {
		if err := n.dir.ClearUnfinished(); err != nil {
			return err
		}
		id.Raft = randomUint64()>>1 | 1
	}
	if err := n.beginEncryption(id); err != nil {
		return err
	}
	n.id = id.Raft
	n.clusterID.Store(id.Cluster) // requests to peers use this name
	n.numbers.Store(randomUint64() &^ 0xffffffff)
	if n.hard, err = openHardState(n.dir, fresh); err != nil {
		return err
	}
	committed, _ := n.hard.committed()
	recovery, err := n.openLog(committed)
	if err != nil {
		return err // the message names the log
	}
	if recovery.TornBytes > 0 {
		n.log.Warn("truncated a torn write at the end of the log; nothing in it was acknowledged",
			"path", recovery.TornFile, "offset", recovery.TornOffset, "bytes", recovery.TornBytes)
	}
	if !fresh {
		return nil
	}
	if n.cfg.Join || len(n.cfg.Initial) > 1 { // it belongs to no cluster until a cluster adds it
		if err := n.hard.init(0, 0); err != nil {
			return err
		}
		if err := n.dir.SaveIdentity(id); err != nil {
			return err
		}
		n.log.Info("created a new data directory", "dir", n.cfg.Dir, "raft_id", id.Raft)
		return nil
	}
	// Write the identity last: a folder without an identity is created again.
	if err := n.segments.ResetTo(folder.FirstIndex, folder.FirstTerm); err != nil {
		return fmt.Errorf("begin the log: %w", err)
	}
	if err := n.hard.init(folder.FirstTerm, folder.FirstIndex); err != nil {
		return err
	}
	self := Member{ID: n.id, Name: n.cfg.Name, Address: n.cfg.Address}
	first := folder.Checkpoint{
		Index: folder.FirstIndex, Term: folder.FirstTerm, Group: folder.NewMembership([]Member{self}, n.cfg.MaxFormat),
	}
	if err := n.dir.SaveCheckpoint(first); err != nil {
		return err
	}
	id.Cluster = randomUint64() | 1
	if err := n.dir.SaveIdentity(id); err != nil {
		return err
	}
	n.clusterID.Store(id.Cluster)
	n.log.Info("created a new data directory", "dir", n.cfg.Dir, "cluster_id", id.Cluster, "raft_id", id.Raft)
	return nil
}

// replay restores the newest checkpoint and applies what was committed after it.
func (n *Node) replay() error {
	committed, _ := n.hard.committed()
	if err := n.replayTo(committed); err != nil || n.catchingUp.Load() {
		return err
	}
	needs, err := n.machine.Needs(nil)
	first := n.segments.FirstIndex()
	if err != nil || needs == 0 || first <= max(needs, n.PurgedTo()) || !n.hasPeers(committed) {
		return err // if entries are missing, the state machine's owner reports it
	}
	n.logDamage(fmt.Errorf("the oldest segments are missing from %s: the log must begin with entry %d or before",
		n.dir.LogDir(), needs))
	n.catcher.lostLog.UpTo = n.segments.LastIndex()
	return n.beginEmpty()
}

// replayTo is like replay, but continues to a given entry, which must not be before the persisted
// commit index.
func (n *Node) replayTo(committed uint64) error {
	if n.catcher.lostLog.Unusable {
		return n.beginEmpty()
	}
	if again, err := n.resume(); again || err != nil {
		return err
	}
	if n.catcher.lostLog.UpTo > 0 { // the truncated entries are fetched before Raft starts
		committed = min(committed, n.segments.LastIndex())
	}
	proven, err := n.provenCommitted(committed)
	if err != nil {
		return err
	}
	if proven > committed {
		committed = proven
		if err := n.hard.saveCommitTo(committed); err != nil {
			return err
		}
	}
	var c folder.Checkpoint // of a node that belongs to no cluster yet
	if committed > 0 {
		var problems []error
		c, problems, err = n.dir.NewestCheckpoint(committed)
		for _, p := range problems {
			n.log.Warn("ignored a checkpoint that cannot be used", "error", p)
		}
	}
	if err != nil && n.hasPeers(committed) { // they have the state
		n.catcher.lostLog.UpTo = max(n.catcher.lostLog.UpTo, committed, n.segments.LastIndex())
	}
	if n.catcher.lostLog.UpTo > 0 && (err != nil || committed == 0) {
		return n.beginEmpty()
	}
	if err != nil {
		return err
	}
	if err := n.checkFormat(c.Group.Format); err != nil {
		return err
	}
	if err := n.machine.Restore(c.Index, c.State, n.segmentsUpTo(c.Index)); err != nil {
		return fmt.Errorf("restore checkpoint of entry %d: %w", c.Index, err)
	}
	last := n.segments.LastIndex()
	if last < committed && committed > folder.FirstIndex {
		return fmt.Errorf(
			"the log ends at entry %d, but %d was committed: entries are missing at its "+
				"end; restore the data directory",
			last, committed)
	}
	n.applier = newApplier(n, c.Group, entryID{c.Index, c.Term})
	n.members.Store(&c.Group)
	if committed > c.Index {
		if err := n.replayEntries(c.Index+1, committed); err != nil {
			return cmp.Or(n.checkFormat(n.applier.group.Format), err) // the entries may have a newer format
		}
	}
	n.applied.Store(n.applier.last.index)
	n.catchingUp.Store(committed == 0 || n.catcher.lostLog.UpTo > 0)
	return nil
}

// beginEmpty makes a node catch up from nothing, because its log is damaged before the oldest
// checkpoint or lacks its beginning, or because no checkpoint can be used.
func (n *Node) beginEmpty() error {
	if committed, _ := n.hard.committed(); !n.hasPeers(committed) {
		return fmt.Errorf(
			"the log of %s is corrupted before the oldest checkpoint, and there is no peer "+
				"to fetch it from: restore it",
			n.cfg.Dir,
		)
	}
	n.log.Warn("this node has to fetch its whole log again", "dir", n.cfg.Dir)
	if err := n.machine.Restore(0, nil, nil); err != nil {
		return fmt.Errorf("restore nothing: %w", err)
	}
	n.applier = newApplier(n, n.group(), entryID{})
	n.applied.Store(0)
	n.catcher.lostLog.Unusable = true
	n.catchingUp.Store(true)
	return nil
}

// provenCommitted returns the last entry that the log itself proves to be committed. A start takes
// the voters from the entries up to the commit index, which may be persisted up to a second late.
// If a node missed two changes of the voters, a majority of the old voters could elect it without
// any of the current voters.
//
// But a leader proposes a change only after it has applied the previous one. So all changes in the
// log except the last one are committed.
func (n *Node) provenCommitted(committed uint64) (uint64, error) {
	if committed == 0 || committed >= n.segments.LastIndex() {
		return committed, nil
	}
	r, err := n.readFrom(committed + 1)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	var last uint64 // the last change
	for {
		e, _, err := r.Skip()
		if errors.Is(err, io.EOF) {
			return committed, nil
		}
		if err != nil {
			return 0, fmt.Errorf("look for changes of the members after entry %d: %w", committed, err)
		}
		if e.Type != uint8(pb.EntryNormal) {
			committed, last = max(committed, last), e.Index
		}
	}
}

// resume continues with a log that was reset and was still incomplete when the process ended. See
// reset.go. It returns false if there is no such log.
func (n *Node) resume() (bool, error) {
	job, err := n.dir.Install()
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil { // the peers have the state, too
		committed, _ := n.hard.committed()
		if !n.hasPeers(committed) {
			return false, err
		}
		n.logDamage(err)
		n.catcher.lostLog.UpTo = max(n.catcher.lostLog.UpTo, committed, n.segments.LastIndex())
		return true, n.beginEmpty()
	}
	found, err := n.dir.Checkpoints()
	if err != nil {
		return false, err
	}
	first, last := n.segments.FirstIndex(), n.segments.LastIndex()
	if slices.ContainsFunc(found, func(index uint64) bool { return index+1 >= first && index <= last }) {
		// The process ended before the log was changed, or after everything was done. A checkpoint
		// after the end of the log proves neither: it belongs to a log that had lost its end.
		//
		// There is a third case: the new log is still empty, and begins right after an old
		// checkpoint, which a log that had lost its end could not use. Then the node continues from
		// that checkpoint. Older ones lead nowhere.
		older := slices.DeleteFunc(found, func(index uint64) bool { return index+1 >= first })
		if err := n.dir.RemoveCheckpoints(older); err != nil {
			return false, err
		}
		return false, n.dir.RemoveInstall()
	}
	if err := n.saver.clear(); err != nil { // the crash may have happened before that
		return false, fmt.Errorf("reset the log: %w", err)
	}
	if err := n.machine.Restore(0, nil, nil); err != nil {
		return false, fmt.Errorf("restore nothing: %w", err)
	}
	n.applier = newApplier(n, job.Group, entryID{})
	n.members.Store(&job.Group)
	n.catcher.job = &job
	n.catchingUp.Store(true)
	return true, nil
}

// segmentsUpTo returns the segments that begin at or before the entry.
func (n *Node) segmentsUpTo(index uint64) []uint64 {
	var firsts []uint64
	for _, info := range n.segments.Segments() {
		if info.First <= index {
			firsts = append(firsts, info.First)
		}
	}
	return firsts
}

func (n *Node) replayEntries(from, committed uint64) error {
	at, err := n.segments.Seek(from)
	if err != nil {
		return fmt.Errorf("find entry %d: %w", from, err)
	}
	r, err := n.segments.NewReader(at)
	if err != nil {
		return fmt.Errorf("read from entry %d: %w", from, err)
	}
	defer r.Close()
	// The entry before the first one of a segment is the last of another segment. That segment's
	// checkpoint may be missing. The applier takes it if it knows that a new segment begins.
	n.applier.segment = at.Segment
	for next := from; next <= committed; next++ {
		stored, at, err := r.Next()
		if err != nil {
			return fmt.Errorf("replay entry %d: %w", next, err)
		}
		stored.Data, stored.Payload = bytes.Clone(stored.Data), bytes.Clone(stored.Payload)
		if err := n.applier.addStored(stored, at); err != nil {
			return err
		}
	}
	return n.applier.flush()
}

// loadWindow fills the window, through which Raft reads the log, with the entries after the last
// applied one.
func (n *Node) loadWindow(applied entryID, group folder.Membership) error {
	if err := n.hard.saveCommitTo(applied.index); err != nil {
		return err
	}
	// Fetched entries may belong to terms in which this node did not take part. Raft requires that
	// its term is not below that of the last entry.
	term, err := n.segments.Term(n.segments.LastIndex())
	if err != nil {
		return fmt.Errorf("the end of the log: %w", err)
	}
	if err := n.hard.promise(&pb.Message{Term: new(max(term, applied.term))}); err != nil {
		return err
	}
	n.window.begin(n.hard.raft(), group.Conf(), applied)
	if applied.index >= n.segments.LastIndex() {
		return nil
	}
	r, err := n.readFrom(applied.index + 1)
	if err != nil {
		return err
	}
	defer r.Close()
	for {
		stored, at, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the end of the log: %w", err)
		}
		e := raftEntry(stored)
		n.window.append([]windowEntry{{entry: e, at: at}})
		if e.GetType() != pb.EntryNormal {
			n.peers.noteChange(e)
		}
	}
}

// checkFormat returns ErrFormat if this node does not support the format of the cluster.
func (n *Node) checkFormat(format uint16) error {
	if format <= n.cfg.MaxFormat {
		return nil
	}
	return fmt.Errorf("%w: the cluster writes format %d, but this kingbus supports only formats up to %d",
		ErrFormat, format, n.cfg.MaxFormat)
}

// startRaft starts Raft, unless the node has to catch up first.
func (n *Node) startRaft() error {
	if err := n.checkFormat(n.group().Format); err != nil {
		return err
	}
	if n.catchingUp.Load() {
		return nil
	}
	if err := n.loadWindow(n.applier.last, n.applier.group); err != nil {
		return err
	}
	return n.newRaft()
}

// newRaft starts Raft with the content of the window. It runs in the loop, or before the loop
// starts.
func (n *Node) newRaft() error {
	n.last, _ = n.window.LastIndex()
	n.term = n.hard.raft().GetTerm()
	raw, err := raft.NewRawNode(&raft.Config{
		ID: n.id, ElectionTick: n.cfg.electionTicks(), HeartbeatTick: n.cfg.ticksPerBeat(),
		Storage: n.window, Applied: n.applied.Load(), AsyncStorageWrites: true,
		MaxSizePerMsg: uint64(n.cfg.Message), MaxCommittedSizePerReady: 8 << 20, MaxInflightMsgs: 128,
		CheckQuorum: true, PreVote: true, DisableProposalForwarding: true, StepDownOnRemoval: true,
		Logger: raftLogger{n.log},
	})
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	n.raw = raw
	n.committed.Store(raw.BasicStatus().GetCommit())
	if group := n.group(); len(group.Voters) == 1 && group.IsVoter(n.id) {
		n.alone = n.last
		return n.raw.Campaign() // there are no other voters to wait for
	}
	return nil
}
