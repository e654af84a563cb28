package folder

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Member is one node of the group.
type Member struct {
	// ID is the Raft id, which belongs to a data directory.
	ID uint64 `json:"raft_id,string"`
	// Name and Address (host:port for peers) are chosen by the operator, and may change.
	Name    string `json:"name"`
	Address string `json:"address"`
	// Learner members copy the log, and do not vote.
	Learner bool `json:"learner,omitempty"`
}

// String returns "name (address)".
func (m Member) String() string {
	if m.Address == "" {
		return m.Name
	}
	return m.Name + " (" + m.Address + ")"
}

// Membership defines the members of the group. All nodes that have applied the same entries have the
// same membership. It is an immutable value. Checkpoints have it as JSON.
type Membership struct {
	// Voters and Learners are the Raft ids of the members.
	Voters   []uint64 `json:"voters"`
	Learners []uint64 `json:"learners,omitempty"`
	Members  []Member `json:"members"` // by Raft id
	// Removed has the former members. Their data folders can never join again.
	Removed []Member `json:"removed,omitempty"`
	// Format is the version that the group writes. Every member supports it.
	Format uint16 `json:"format"`
	// Unsettled is the voter that the last change added or removed. It is 0 if the last change was
	// of another kind, and in older checkpoints. Until another change is committed after it, a node
	// that still uses the old voters may be elected.
	Unsettled uint64 `json:"unsettled,omitempty,string"`
}

// NewMembership returns the membership with which a group begins.
func NewMembership(members []Member, format uint16) Membership {
	g := Membership{Members: slices.Clone(members), Format: format}
	slices.SortFunc(g.Members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	for _, m := range g.Members {
		g.Voters = append(g.Voters, m.ID)
	}
	return g
}

// Conf returns the voters and learners in the form of the Raft library.
func (g Membership) Conf() *pb.ConfState {
	return &pb.ConfState{Voters: g.Voters, Learners: g.Learners}
}

func (g Membership) find(match func(Member) bool) (Member, bool) {
	if i := slices.IndexFunc(g.Members, match); i >= 0 {
		return g.Members[i], true
	}
	return Member{}, false
}

// ByID returns the member with a Raft id.
func (g Membership) ByID(id uint64) (Member, bool) {
	return g.find(func(m Member) bool { return m.ID == id })
}

// ByName returns the member with a name.
func (g Membership) ByName(name string) (Member, bool) {
	return g.find(func(m Member) bool { return m.Name == name })
}

// WasRemoved reports whether the id belongs to a former member.
func (g Membership) WasRemoved(id uint64) bool {
	return slices.ContainsFunc(g.Removed, func(m Member) bool { return m.ID == id })
}

// IsVoter reports whether the id belongs to a voter.
func (g Membership) IsVoter(id uint64) bool { return slices.Contains(g.Voters, id) }

func decodeMembership(b []byte) (g Membership, err error) {
	if err := json.Unmarshal(b, &g); err != nil {
		return Membership{}, fmt.Errorf("membership: %w", err)
	}
	for _, id := range slices.Concat(g.Voters, g.Learners) {
		if _, ok := g.ByID(id); !ok {
			return Membership{}, fmt.Errorf("membership: node %d has no name and address", id)
		}
	}
	return g, nil
}

// decodeMembershipV1 reads the membership of a checkpoint of version 1: one node without a name.
func decodeMembershipV1(b []byte) (Membership, error) {
	conf := &pb.ConfState{}
	if err := proto.Unmarshal(b, conf); err != nil {
		return Membership{}, fmt.Errorf("membership: %w", err)
	}
	g := Membership{Voters: conf.GetVoters(), Learners: conf.GetLearners(), Format: 1}
	for _, id := range conf.GetVoters() {
		g.Members = append(g.Members, Member{ID: id})
	}
	return g, nil
}
