package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"

	pb "go.etcd.io/raft/v3/raftpb"

	"kingbus/internal/raftlog/folder"
	"kingbus/internal/raftlog/segment"
)

// Regaining lost entries. A node that finds damage in its log at a start has lost entries that it had
// acknowledged. It gets them back before it takes part in Raft. It asks only a leader that has a
// majority without this node, because the log of that leader has everything that was ever committed.
//
// If only entries in the middle of the newest segment are damaged, the node first tries to repair
// them in place. Any peer can supply them, so that works without a leader, too: see openWithGaps.
//
// Until such a leader has answered, the log stays on the disk as it is. If the other nodes are lost
// for good, `kingbus recover` finds everything. The steps, each durable before the next one:
//
//  1. The start ends the log at the damage, in memory only. If there is no checkpoint before the
//     damage, or the beginning of the log is missing, the node uses nothing of its log.
//  2. A leader answers with its state.
//  3. The file "mend" records the last entry that this node may have acknowledged, and whether the
//     node uses nothing of its log.
//  4. The log is truncated at the damage, or emptied if the node uses nothing of it. Then "mend"
//     says that the log can be used again.
//  5. The missing entries are fetched. If no peer has the entries that follow, the log is reset: see
//     reset.go.
//  6. The file "mend" is removed, and Raft starts.
//
// A start after step 1 or 2 finds the same damage again. A start after step 3 or later finds "mend",
// and continues with step 1, whatever is left of the log by then.
//
// Meanwhile the state may name binlog files that the log no longer has: the entry that purged them
// was lost with the end of the log. It comes back with the missing entries.
// openLog opens the log. If the log is damaged and there are peers, it ends at the damage.
func (n *Node) openLog(committed uint64) (recovery segment.Recovery, err error) {
	opt := segment.Options{SegmentBytes: n.cfg.SegmentBytes, Committed: committed, Keys: n.dir.Keys, Logger: n.log}
	dir := n.dir.LogDir()
	todo, err := n.dir.LostLog()
	if err != nil {
		if !n.hasPeers(committed) {
			return segment.Recovery{}, err
		}
		n.logDamage(err)
		todo = folder.LostLog{UpTo: max(committed, 1), Unusable: true} // nobody knows what else is lost
	}
	var damage *segment.DamageError
	if todo.UpTo == 0 {
		n.segments, recovery, err = segment.Open(n.cfg.FS, dir, opt)
		if !errors.As(err, &damage) || !n.hasPeers(committed) {
			return recovery, err
		}
		n.logDamage(err)
		if n.openWithGaps(opt) {
			return recovery, nil
		}
		todo.UpTo = max(damage.LastLost, damage.FirstLost, committed)
	}
	n.catcher.lostLog = todo
	opt.TruncateAtDamage = true
	if n.segments, recovery, err = segment.Open(n.cfg.FS, dir, opt); !errors.As(err, &damage) {
		return recovery, err
	}
	// The log has no sound beginning. The node cannot use the rest without a peer, but `kingbus
	// recover` can.
	n.catcher.lostLog.Unusable = true
	opt.Keep = math.MaxUint64 - 1
	if n.segments, recovery, err = segment.Open(n.cfg.FS, dir, opt); !errors.As(err, &damage) {
		return recovery, err
	}
	kept, err := segment.SetAside(n.cfg.FS, dir)
	if err != nil {
		return recovery, fmt.Errorf("set the corrupted log aside: %w", err)
	}
	n.log.Error("no part of the log can be read: it was renamed, and can be removed once this node has caught up",
		"files", kept)
	opt.Committed = 0
	n.segments, recovery, err = segment.Open(n.cfg.FS, dir, opt)
	return recovery, err
}

// openWithGaps opens a log of which only entries in the middle are damaged. The start fetches those that
// it needs from any peer, and Damaged the others. That works without a leader, too. It returns false if
// the log has lost its end, or entire segments.
func (n *Node) openWithGaps(opt segment.Options) bool {
	opt.TruncateAtDamage, opt.Gaps = true, true
	log, recovery, err := segment.Open(n.cfg.FS, n.dir.LogDir(), opt)
	if err != nil {
		return false
	}
	if recovery.Damage != nil {
		_ = log.Close()
		return false
	}
	n.segments, n.gaps = log, true
	return true
}

func (n *Node) logDamage(err error) {
	n.log.Error("the log is corrupted: this node has to fetch the lost entries before it takes part in the cluster; "+
		"check its disk", "error", err)
}

// dropDamaged removes the damaged part of the log from the disk, because a leader will supply it.
func (c *catcher) dropDamaged() error {
	if c.lostLog.UpTo == 0 {
		return nil
	}
	n := c.n
	note := func() error { return n.dir.SaveLostLog(c.lostLog) }
	err := n.whileFull(n.applierEnded, note)
	if err == nil && c.lostLog.Unusable {
		err = n.whileFull(n.applierEnded, func() error { return n.segments.ResetTo(0, 0) })
		if err == nil {
			c.lostLog.Unusable = false
			err = n.whileFull(n.applierEnded, note)
		}
	} else if err == nil {
		_, err = n.segments.DropDamaged(false)
	}
	if err != nil {
		return fmt.Errorf("repair the log: %w", err)
	}
	return nil
}

// regained records that all lost entries are back.
func (c *catcher) regained(from Member) error {
	if c.lostLog.UpTo > 0 {
		if err := c.n.dir.RemoveLostLog(); err != nil {
			return fmt.Errorf("repair the log: %w", err)
		}
		c.lostLog.UpTo = 0
	} else if !c.doubted.Swap(false) {
		return nil
	}
	c.n.log.Warn("the log is complete again", "peer", from.Name, "last_entry", c.n.segments.LastIndex())
	return nil
}

// hasPeers reports whether there are peers to ask. It also makes the membership in this folder
// current. Without a usable checkpoint, the membership is unknown. But the other nodes of a cluster
// connect to this node, so it can ask them.
func (n *Node) hasPeers(committed uint64) bool {
	c, _, err := n.dir.NewestCheckpoint(committed)
	if err != nil { // a log that is being reset has no checkpoint yet
		c, err = n.dir.Install()
	}
	unknown := err != nil
	// The settings of a node that began the cluster alone name no peer. But the note of a purge
	// comes only from a peer.
	alone := !n.cfg.Join && len(n.cfg.Initial) < 2 && n.PurgedTo() == 0
	if unknown && (n.cfg.Listener == nil || alone) {
		return false
	}
	if unknown {
		c = folder.Checkpoint{}
	}
	group := n.foldMembers(c)
	n.members.Store(&group)
	return unknown || len(n.peers.known(group)) > 0
}

// foldMembers returns the members of a checkpoint, with the changes that follow in the log. All
// members may have been replaced since the checkpoint. If the log is damaged, some changes may not
// fit, and are skipped. That is acceptable, because the result is only used to find peers, not to
// count votes.
func (n *Node) foldMembers(c folder.Checkpoint) folder.Membership {
	group := c.Group
	err := segment.InspectFrom(n.cfg.FS, n.dir.LogDir(), n.dir.Keys, c.Index+1, func(f segment.Finding) error {
		if f.Entry == nil || f.Entry.Index <= c.Index || f.Entry.Type == uint8(pb.EntryNormal) {
			return nil
		}
		cc, change, err := decodeChange(&pb.Entry{Index: new(f.Entry.Index), Data: f.Entry.Data})
		if err != nil {
			return nil
		}
		if next, refused := changed(group, cc, change); refused == nil {
			group = next
		}
		return nil
	})
	if err != nil {
		n.log.Warn("cannot search the log for membership changes; asking the members in the last checkpoint",
			"error", err)
	}
	return group
}

// repairAtStart handles an entry that this node cannot read during its start. It fetches the entry
// from a peer. If the peers do not have it, it was never committed, or the damage is too large to
// be repaired in place. Then the log ends before the entry. It does so, too, if the disk refuses the
// repaired entry.
func (n *Node) repairAtStart(corrupt *segment.CorruptError) error {
	ctx, cancel := context.WithTimeout(context.Background(), fetchPatience)
	defer cancel()
	committed, _ := n.hard.committed()
	if !n.hasPeers(committed) || corrupt.Index == 0 {
		return errors.New("there is no peer; `kingbus recover` keeps the log before the corruption")
	}
	err := n.repairer.repair(ctx, corrupt)
	if err == nil {
		n.repairRest(corrupt.At)
		return nil
	}
	var answer *fetchError
	if !n.gaps && !errors.As(err, &answer) && !errors.Is(err, segment.ErrRange) &&
		!errors.Is(err, segment.ErrRefused) {
		return err // no peer is up yet
	}
	n.logDamage(errors.Join(corrupt, err))
	last := n.segments.LastIndex()
	if err := n.segments.EndBefore(corrupt.Index); err != nil {
		return err
	}
	n.catcher.lostLog.UpTo = max(n.catcher.lostLog.UpTo, last)
	return nil
}

// repairRest repairs the damaged entries from a location to the end of its segment. The start would
// find them, too, but it replays the log again for each one. repairRest stops at the first entry that
// it cannot repair, and leaves that entry to repairAtStart.
func (n *Node) repairRest(from segment.Location) {
	r, err := n.segments.NewReader(from)
	if err != nil {
		return
	}
	defer r.Close()
	var repaired uint64 // the index of the last repaired entry
	for {
		_, at, err := r.Next()
		if err == nil && at.Segment == from.Segment {
			continue
		}
		var corrupt *segment.CorruptError
		if !errors.As(err, &corrupt) || corrupt.Index <= repaired {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), fetchPatience)
		err = n.repairer.repair(ctx, corrupt)
		cancel()
		if err != nil {
			return
		}
		repaired = corrupt.Index
	}
}
