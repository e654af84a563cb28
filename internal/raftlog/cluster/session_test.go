package cluster

import (
	"encoding/binary"
	"encoding/json"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"kingbus/internal/raftlog/peer"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/mutate"
	"kingbus/test/kit/seed"
)

// attacked is a node that accepts peers. An attacker plays the other member.
type attacked struct {
	target *member
	other  uint64 // Raft id of the other member
}

func newAttacked(t testing.TB) *attacked {
	t.Helper()
	g := newGroup(t, "n1", "n2").start()
	g.propose(numbered(1, 100))
	g.converge(1)
	a := &attacked{target: g.nodes["n1"], other: g.nodes["n2"].node.id}
	g.nodes["n2"].close()
	return a
}

// sessions returns inputs for play. An input begins with the kind of the connection, and 1 if a
// member connects. Then each frame has the lengths of its body and its payload, 2 bytes each, and
// both.
func (a *attacked) sessions(t testing.TB) (all [][]byte) {
	t.Helper()
	add := func(kind peer.Kind, from byte, bodies ...[]byte) {
		b := []byte{byte(kind), from}
		for _, body := range bodies {
			b = binary.LittleEndian.AppendUint16(b, uint16(len(body)))
			b = binary.LittleEndian.AppendUint16(b, 0)
			b = append(b, body...)
		}
		all = append(all, b)
	}
	encode := func(v any) []byte {
		b, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for _, kind := range []pb.MessageType{
		pb.MsgApp, pb.MsgAppResp, pb.MsgVote, pb.MsgPreVote, pb.MsgVoteResp, pb.MsgHeartbeat, pb.MsgHeartbeatResp,
		pb.MsgTimeoutNow, pb.MsgReadIndex, pb.MsgReadIndexResp, pb.MsgSnap,
	} {
		m := &pb.Message{
			Type: kind.Enum(), From: new(a.other), To: new(a.target.node.id), Term: new(uint64(9)),
			Index: new(uint64(3)), LogTerm: new(uint64(2)), Commit: new(uint64(3)),
		}
		b, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		add(peer.KindControl, 1, append([]byte{frameRaft}, b...))
		add(peer.KindData, 1, append([]byte{frameRaft}, b...))
	}
	add(peer.KindControl, 0, append([]byte{frameReport}, encode(report{Name: "n2", Leader: a.other, Last: 9})...))
	add(peer.KindFetch, 1, encode(fetchRequest{Last: 1, LastTerm: 1, Applied: 1, To: 3}))
	for _, do := range []string{"add", "promote", "remove", "transfer", "snapshot", "ask", "digest"} {
		add(peer.KindCall, 1, encode(question{Do: do, Name: "n2", Address: "127.0.0.1:1", From: 2, To: 9}))
	}
	return all
}

// play sends a session. It must not stop the node.
func (a *attacked) play(t testing.TB, b []byte) {
	t.Helper()
	if len(b) < 2 {
		return
	}
	id := uint64(77)
	if b[1] == 1 {
		id = a.other
	}
	c, err := callAs(t, a.target, peer.Kind(b[0]%4+1), id, "127.0.0.1:1")
	if err == nil {
		playSession(c, b[2:])
		_ = c.Close()
	}
	select {
	case <-a.target.node.Failed():
		t.Fatalf("%v, after the session %q", a.target.node.Err(), b)
	default:
	}
}

// FuzzSession sends whole sessions to a node, from a member or from a stranger.
func FuzzSession(f *testing.F) {
	a := newAttacked(f)
	for _, b := range a.sessions(f) {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) { a.play(t, b) })
}

// TestChangedSessions sends recorded sessions with random changes.
func TestChangedSessions(t *testing.T) { bubble.Test(t, testChangedSessions) }

func testChangedSessions(t *testing.T) {
	a := newAttacked(t)
	all, rng := a.sessions(t), seed.Rand(t)
	for range 300 {
		a.play(t, mutate.Bytes(rng, all))
	}
}

// playSession sends the frames of an input until the node closes the connection.
func playSession(c *peer.Conn, b []byte) {
	for len(b) >= 4 {
		body, payload := int(binary.LittleEndian.Uint16(b)), int(binary.LittleEndian.Uint16(b[2:]))
		b = b[4:]
		body = min(body, len(b))
		payload = min(payload, len(b)-body)
		if c.WriteFrame(b[:body], b[body:body+payload]) != nil {
			return
		}
		b = b[body+payload:]
	}
}
