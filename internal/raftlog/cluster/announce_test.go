package cluster

import (
	"slices"
	"testing"
	"time"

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

// TestSpare: a follower is spare only if enough voters are ahead of it, so the followers that a majority needs
// never wait.
func TestSpare(t *testing.T) {
	const leader = 1
	type answer struct{ from, index uint64 }
	for name, c := range map[string]struct {
		voters  []uint64
		answers []answer
		spare   []uint64
	}{
		"no answers yet":       {[]uint64{leader, 2, 3}, nil, nil},
		"the later answer":     {[]uint64{leader, 2, 3}, []answer{{3, 7}, {2, 7}}, []uint64{2}},
		"an answer again":      {[]uint64{leader, 2, 3}, []answer{{3, 7}, {2, 7}, {3, 7}}, []uint64{2}},
		"the shorter log":      {[]uint64{leader, 2, 3}, []answer{{3, 7}, {2, 8}}, []uint64{3}},
		"two voters":           {[]uint64{leader, 2}, []answer{{2, 7}}, nil},
		"a learner is no help": {[]uint64{leader, 2}, []answer{{9, 8}, {2, 7}}, nil},
		"four voters":          {[]uint64{leader, 2, 3, 4}, []answer{{4, 7}, {2, 7}, {3, 7}}, []uint64{3}},
		"five voters":          {[]uint64{leader, 2, 3, 4, 5}, []answer{{5, 7}, {2, 7}, {3, 7}}, []uint64{3, 4}},
	} {
		a := newAnnouncements()
		for _, id := range append([]uint64{9}, c.voters[1:]...) {
			a.followers[id] = &follower{}
		}
		for _, m := range c.answers {
			a.answered(&pb.Message{From: new(m.from), Index: new(m.index)})
		}
		for _, id := range c.voters[1:] {
			if got := a.isSpare(a.followers[id], c.voters); got != slices.Contains(c.spare, id) {
				t.Errorf("%s: follower %d is spare: %v", name, id, got)
			}
		}
	}
}

// TestSpareIsDue: entries wait for a spare follower while the others commit them. An entry that is not
// committed waits for spareAfter at most.
func TestSpareIsDue(t *testing.T) {
	const ms = time.Millisecond
	type message struct {
		at            time.Duration // since entries were sent
		entry, commit uint64        // entry 0: none
	}
	for name, c := range map[string]struct {
		messages []message
		due      time.Duration
	}{
		"after a pause":        {[]message{{6 * ms, 1, 0}}, 6 * ms},
		"after an index alone": {[]message{{2 * ms, 0, 0}, {6 * ms, 1, 0}}, 6 * ms},
		"soon after the last":  {[]message{{1 * ms, 1, 0}}, 6 * ms},
		"the others commit":    {[]message{{1 * ms, 1, 0}, {2 * ms, 0, 1}, {4 * ms, 2, 1}}, 9 * ms},
		"the others stall":     {[]message{{1 * ms, 1, 0}, {2 * ms, 2, 1}, {4 * ms, 3, 1}, {6 * ms, 4, 1}}, 7 * ms},
		"not for ever": {
			[]message{{4 * ms, 1, 0}, {8 * ms, 2, 1}, {12 * ms, 3, 2}, {16 * ms, 4, 3}, {19 * ms, 5, 4}}, 20 * ms,
		},
	} {
		f, last := &follower{sent: time.Now()}, uint64(0)
		for _, m := range c.messages {
			app := &pb.Message{Index: new(last), Commit: new(m.commit)}
			if m.entry != 0 {
				app.Entries, last = []*pb.Entry{{Index: new(m.entry)}}, m.entry
			}
			if !f.continuedBy(app) {
				t.Fatalf("%s: %v does not continue %v", name, app, f.waiting)
			}
			f.add(app, f.sent.Add(m.at))
		}
		if due := f.due.Sub(f.sent); due != c.due {
			t.Errorf("%s: due after %v, want %v", name, due, c.due)
		}
		if f.waiting.GetIndex() != 0 || uint64(len(f.waiting.GetEntries())) != last {
			t.Errorf("%s: %v waits, want the entries 1 to %d", name, f.waiting, last)
		}
		if f.continuedBy(&pb.Message{Index: new(last - 1)}) {
			t.Errorf("%s: a message that repeats an entry continues the waiting one", name)
		}
	}
}
