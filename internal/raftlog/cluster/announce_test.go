package cluster

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// TestNeedlessAnswers: a follower leaves out an answer only if the leader knows everything that is
// in it.
func TestNeedlessAnswers(t *testing.T) {
	const leader, other, self = 1, 2, 3
	answer := func(to, term, index uint64) *pb.Message {
		return &pb.Message{Type: pb.MsgAppResp.Enum(), To: new(to), Term: new(term), Index: new(index)}
	}
	known := answer(self, 5, 10)
	known.Type, known.From = pb.MsgApp.Enum(), new(uint64(leader))
	refusal := answer(leader, 5, 10)
	refusal.Reject = new(true)
	for name, c := range map[string]struct {
		known, answer *pb.Message
		sent          bool
	}{
		"the same entry":                {known, answer(leader, 5, 10), false},
		"a later entry":                 {known, answer(leader, 5, 11), true},
		"another leader":                {known, answer(other, 5, 10), true},
		"a newer term than the message": {known, answer(leader, 6, 0), true},
		"a refusal":                     {known, refusal, true},
		"the leader does not know":      {nil, answer(leader, 5, 10), true},
		"to this node itself":           {known, answer(self, 5, 10), true},
	} {
		for _, watched := range []bool{false, true} {
			n := &Node{id: self}
			n.cfg.Watched = func() bool { return watched }
			m := &pb.Message{Responses: []*pb.Message{c.answer}}
			n.prepareAnswers(m, c.known)
			if sent := len(m.GetResponses()) == 1; sent != c.sent {
				t.Errorf("%s: sent: %v", name, sent)
			}
			if told := string(c.answer.GetContext()) == contextWatched; told != watched && c.answer.GetTo() != self {
				t.Errorf("%s: the leader learns that somebody waits: %v, want %v", name, told, watched)
			}
			c.answer.Context = nil
		}
	}
}
