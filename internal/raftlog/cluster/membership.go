package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/confchange"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"kingbus/internal/raftlog/folder"
)

// Member is one node of the group.
type Member = folder.Member

// change is the JSON that kingbus adds to an entry that changes the membership, in the context of
// Raft's change.
type change struct {
	// Request is a number by which the proposer recognizes its change.
	Request uint64 `json:"request,string"`
	// Member is the node that changes, with its new name and address.
	Member Member `json:"member"`
	// Format is the version that the group writes from now on. 0 means that it stays the same.
	Format uint16 `json:"format,omitempty"`
}

var (
	// ErrNoMember is returned if no member has the given name.
	ErrNoMember = errors.New("no node of the cluster has that name")
	// ErrNameTaken is returned if another member has the name.
	ErrNameTaken = errors.New("another node of the cluster has that name")
	// ErrLastVoter is returned for a change that would leave no voter.
	ErrLastVoter = errors.New("it is the only voter: add another node first")
)

// changed returns the membership after a change. An error is the reason why every node refuses the
// change, with one exception: errUnknownChange means that a newer kingbus may have made the change.
func changed(g folder.Membership, cc *pb.ConfChangeV2, c change) (folder.Membership, error) {
	if len(cc.GetChanges()) != 1 {
		return g, fmt.Errorf("%w: %d nodes at once", errUnknownChange, len(cc.GetChanges()))
	}
	single := cc.GetChanges()[0]
	id := single.GetNodeId()
	if id == 0 {
		return g, errors.New("a node without a Raft id")
	}
	old, is := g.ByID(id)
	m := c.Member
	m.ID = id
	switch single.GetType() {
	case pb.ConfChangeAddLearnerNode:
		if is || g.WasRemoved(id) {
			return g, fmt.Errorf("node %d is or was a member: %w", id, errKnownID)
		}
	case pb.ConfChangeAddNode:
		if !is {
			return g, ErrNoMember
		}
		m = old
	case pb.ConfChangeRemoveNode:
		if !is {
			return g, ErrNoMember
		}
		if g.IsVoter(id) && len(g.Voters) == 1 {
			return g, ErrLastVoter
		}
		m = old
	case pb.ConfChangeUpdateNode:
		if !is {
			return g, ErrNoMember
		}
	default:
		return g, fmt.Errorf("%w: kind %s", errUnknownChange, single.GetType())
	}
	if other, taken := g.ByName(m.Name); taken && other.ID != id {
		return g, fmt.Errorf("%s: %w", other, ErrNameTaken)
	}
	conf, err := changeConf(g.Conf(), single)
	if err != nil {
		return g, err
	}
	next := folder.Membership{
		Voters: conf.GetVoters(), Learners: conf.GetLearners(), Format: max(g.Format, c.Format), Removed: g.Removed,
	}
	for _, other := range g.Members {
		if other.ID != id {
			next.Members = append(next.Members, other)
		}
	}
	if !slices.Equal(next.Voters, g.Voters) {
		next.Unsettled = id
	}
	if single.GetType() == pb.ConfChangeRemoveNode {
		next.Removed = append(slices.Clone(g.Removed), old)
	} else {
		m.Learner = slices.Contains(next.Learners, id)
		next.Members = append(next.Members, m)
		slices.SortFunc(next.Members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	}
	return next, nil
}

var errUnknownChange = errors.New("a change of the membership that this kingbus does not know")

var errKnownID = errors.New("a data directory can join only once; empty it before you add this node again")

// changeConf has the effect of the Raft library for a change of one node. It needs no running Raft,
// so a replay can use it.
func changeConf(conf *pb.ConfState, single *pb.ConfChangeSingle) (*pb.ConfState, error) {
	t := tracker.MakeProgressTracker(1, 0)
	config, progress, err := confchange.Restore(confchange.Changer{Tracker: t, LastIndex: 1}, conf)
	if err != nil {
		return nil, err
	}
	t.Config, t.Progress = config, progress
	config, progress, err = confchange.Changer{Tracker: t, LastIndex: 1}.Simple(single)
	if err != nil {
		return nil, err
	}
	t.Config, t.Progress = config, progress
	return t.ConfState(), nil
}

// refuses reports whether a caller is a removed node that no other node needs any more. While the
// removal is unsettled, another node may still need its vote.
func refuses(g folder.Membership, id uint64) bool { return g.WasRemoved(id) && g.Unsettled != id }

func decodeChange(e *pb.Entry) (*pb.ConfChangeV2, change, error) {
	cc := &pb.ConfChangeV2{}
	if err := proto.Unmarshal(e.GetData(), cc); err != nil {
		return nil, change{}, fmt.Errorf("entry %d: change of membership: %w", e.GetIndex(), err)
	}
	var c change
	if err := json.Unmarshal(cc.GetContext(), &c); err != nil {
		return nil, change{}, fmt.Errorf("entry %d: change of membership: %w", e.GetIndex(), err)
	}
	return cc, c, nil
}
