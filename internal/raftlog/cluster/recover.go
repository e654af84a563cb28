package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/folder"
	"kingbus/internal/raftlog/segment"
)

// RecoverPlan describes a folder, and what Recover makes of it.
type RecoverPlan struct {
	ClusterID, NewClusterID uint64
	RaftID                  uint64
	Members                 []Member // id of the old cluster
	// Committed is the last entry that this node knew to be committed. Last is the last entry of
	// its log, and LastTerm its term. Later entries, which other nodes had acknowledged, are lost.
	//
	// If there are several survivors, recover the one with the highest LastTerm. If these are
	// equal, recover the one with the highest Last.
	Committed, Last, LastTerm uint64
	// LostTo is the last entry that this node may have acknowledged and has lost because its log
	// was damaged. It is 0 without damage. Another survivor may have that entry.
	LostTo uint64
	// First is the first entry that is left of the log.
	First uint64
	// Damaged lists the segments with the damage, and those that can no longer be used because of
	// it. Recover keeps them under other names: see segment.Log.DropDamaged.
	Damaged []string
	// Keys reads the log. It is nil if the folder is not encrypted.
	Keys *datakey.Ring
}

// Recover turns the data folder of a stopped node into the folder of a new cluster, with this node
// as its only voter. From then on the whole log counts as committed. If the log is damaged, it ends
// at the damage. If the damage lies before the newest checkpoint, the log begins after the damaged
// segment instead. If that is the last segment, the damaged entries stay in it. If the entry of the
// checkpoint is damaged, too, the log ends with it. Recover calls confirm before it changes anything.
// confirm may change the state machine.
//
// The order of the steps makes it safe to repeat Recover after a crash. Each is durable before the
// next one:
//
//  1. The file "mend" records up to which entry the log was damaged.
//  2. The damaged segments are copied, and the log is truncated: see segment.Log.DropDamaged.
//  3. The new cluster id is written. With it, the node cannot connect to nodes that have the old
//     membership.
//  4. The state with the new membership is written, and checkpoints after it are removed.
//  5. The commit index covers that state. The older checkpoints are removed, and "mend".
func Recover(cfg Config, confirm func(RecoverPlan) bool) (done bool, err error) {
	if err := cfg.setDefaults(); err != nil {
		return false, err
	}
	n := newNode(cfg)
	defer func() { err = errors.Join(err, n.closeFiles()) }()
	lost, err := n.openToRecover()
	if err != nil {
		return false, err
	}
	committed, _ := n.hard.committed()
	plan := RecoverPlan{
		ClusterID:    n.clusterID.Load(),
		NewClusterID: randomUint64() | 1,
		RaftID:       n.id,
		Members:      slices.Clone(n.applier.group.Members),
		Committed:    committed,
		Last:         n.applier.last.index,
		LastTerm:     n.applier.last.term,
		LostTo:       lost.UpTo,
		First:        n.segments.FirstIndex(),
		Damaged:      n.segments.DamagedFiles(),
		Keys:         n.dir.Keys,
	}
	if !confirm(plan) {
		return false, nil
	}
	if lost.UpTo > 0 {
		if err := n.dir.SaveLostLog(lost); err != nil {
			return false, err
		}
	}
	if _, err := n.segments.DropDamaged(true); err != nil {
		return false, err
	}
	return true, n.recoverAlone(plan.NewClusterID)
}

// openToRecover opens the data folder, and applies the whole log.
func (n *Node) openToRecover() (lost folder.LostLog, err error) {
	cfg := n.cfg
	if n.lock, err = n.dir.Lock(); err != nil {
		return lost, fmt.Errorf("data directory %s is in use: stop its node first: %w", cfg.Dir, err)
	}
	id, err := n.dir.Identity()
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return lost, err
	case id.Cluster == 0:
		return lost, fmt.Errorf("data directory %s belongs to no cluster: there is nothing to recover in it", cfg.Dir)
	}
	if err := n.dir.Unlock(id, cfg.DataKey); err != nil {
		return lost, err
	}
	if n.dir.Keys != nil { // a killed process may have left the newest key in the cache only
		if err := cfg.FS.SyncDir(cfg.Dir); err != nil {
			return lost, err
		}
	}
	n.id = id.Raft
	n.clusterID.Store(id.Cluster)
	if n.hard, err = openHardState(n.dir, false); err != nil {
		return lost, err
	}
	if lost, err = n.dir.LostLog(); err != nil {
		n.log.Warn("cannot read which entries this node had lost", "error", err)
	}
	lost.Unusable = false // what is left is all that there is
	if err := n.replayDamaged(&lost); err != nil {
		return lost, err
	}
	if n.catcher.job != nil || n.applier.last.index == 0 {
		return lost, errPart
	}
	return lost, nil
}

var errPart = errors.New("this node was fetching its log when it stopped, and has only a part of it: " +
	"recover from another node")

// replayDamaged opens the log, and applies all entries up to the first damaged one after the newest
// checkpoint. It notes in lost which entries follow.
func (n *Node) replayDamaged(lost *folder.LostLog) error {
	cfg := n.cfg
	committed, _ := n.hard.committed()
	c, _, err := n.dir.NewestCheckpoint(committed)
	if _, reset := n.dir.Install(); err != nil && !errors.Is(reset, fs.ErrNotExist) {
		return errPart
	}
	if err != nil {
		return err
	}
	opt := segment.Options{
		SegmentBytes: cfg.SegmentBytes, Committed: committed, TruncateAtDamage: true, Keep: c.Index, KeepTerm: c.Term,
		Keys: n.dir.Keys, Logger: n.log,
	}
	var found segment.Recovery
	if n.segments, found, err = segment.Open(cfg.FS, n.dir.LogDir(), opt); err != nil {
		return err
	}
	if d := found.Damage; d != nil {
		lost.UpTo = max(lost.UpTo, d.FirstLost, d.LastLost)
	}
	for {
		last := n.segments.LastIndex()
		err := n.replayTo(last)
		var corrupt *segment.CorruptError
		if !errors.As(err, &corrupt) || corrupt.Index == 0 {
			return err
		}
		if err := n.segments.EndBefore(corrupt.Index); err != nil {
			return err
		}
		lost.UpTo = max(lost.UpTo, last)
	}
}

// recoverAlone writes the folder of a new cluster whose only member is this node.
func (n *Node) recoverAlone(cluster uint64) error {
	old, last := n.applier.group, n.applier.last
	self, _ := old.ByID(n.id)
	self.ID, self.Learner = n.id, false
	if n.cfg.Name != "" {
		self.Name, self.Address = n.cfg.Name, n.cfg.Address
	}
	group := folder.NewMembership([]Member{self}, old.Format)
	for _, m := range old.Members {
		if m.ID != n.id {
			group.Removed = append(group.Removed, m)
		}
	}
	if s := n.applier.segment; s != 0 { // for the index of the last segment
		if _, err := n.machine.Checkpoint(s, n.segments.FirstIndex()); err != nil { // for its last index file
			return err
		}
	}
	state, err := n.machine.Snapshot()
	if err != nil {
		return err
	}
	if err := n.dir.SaveIdentity(folder.Identity{Cluster: cluster, Raft: n.id}); err != nil {
		return err
	}
	c := folder.Checkpoint{Index: last.index, Term: last.term, Group: group, State: state}
	if err := n.dir.SaveCheckpoint(c); err != nil {
		return err
	}
	found, err := n.dir.Checkpoints()
	if err != nil {
		return err
	}
	// Checkpoints after the end of the log belong to truncated entries. Remove them before new
	// entries get the same indexes. Also remove older checkpoints: if the new one were damaged,
	// they would bring back the old members.
	newer := slices.DeleteFunc(slices.Clone(found), func(i uint64) bool { return i <= last.index })
	older := slices.DeleteFunc(found, func(i uint64) bool { return i >= last.index })
	if err := n.dir.RemoveCheckpoints(newer); err != nil {
		return err
	}
	if err := n.hard.setCommit(last.index); err != nil {
		return err
	}
	if err := n.dir.RemoveCheckpoints(older); err != nil {
		return err
	}
	// No other node is left that could supply the lost entries.
	return n.dir.RemoveLostLog()
}
