package wire

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"kingbus/test/kit/need"
)

// relayed forwards an answer to a client, and returns the data that the client receives.
func relayed(stream []byte, from, to uint32) (out []byte, a Answer, err error) {
	server, client := &bytesConn{in: bytes.NewReader(stream)}, &bytesConn{in: bytes.NewReader(nil)}
	r := Relay{
		From: &Client{conn: NewConn(server, minBuf, 0), cfg: ClientConfig{}.withDefaults(), caps: from},
		To:   &Session{Conn: NewConn(client, 0, minBuf), caps: to | ClientProtocol41},
	}
	r.From.conn.SetReadSequence(1)
	r.To.SetWriteSequence(1)
	if a, err = r.Result(); err == nil {
		err = r.To.Flush()
	}
	return client.out.Bytes(), a, err
}

// readAnswer reads an answer like a client.
func readAnswer(stream []byte, caps uint32) (*Result, error) {
	c := &Client{conn: NewConn(&bytesConn{in: bytes.NewReader(stream)}, minBuf, 0), caps: caps}
	c.cfg = ClientConfig{MaxResult: 1 << 30}.withDefaults()
	c.conn.SetReadSequence(1)
	return c.readResult(nil)
}

// answerOf returns a server's answer with n rows of size bytes.
func answerOf(t testing.TB, caps uint32, n, size int) []byte {
	t.Helper()
	out := &bytesConn{in: bytes.NewReader(nil)}
	s := &Session{Conn: NewConn(out, 0, 0), caps: caps}
	s.SetWriteSequence(1)
	w, err := s.TextResult([]Column{stringColumn("a", 10), IntColumn("b", true)})
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		if err := w.Row(pattern(size), i); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(w.End(StatusAutocommit, 3), s.Flush()); err != nil {
		t.Fatal(err)
	}
	return out.out.Bytes()
}

// TestRelay: the client reads the same result, whatever capabilities the server and the client
// have. Rows may be longer than a packet.
func TestRelay(t *testing.T) {
	need.NoRace(t)
	for _, from := range []uint32{0, ClientDeprecateEOF} {
		for _, to := range []uint32{0, ClientDeprecateEOF} {
			for _, size := range []int{0, 100, relayChunk, MaxPacketPayload - 6, MaxPacketPayload + 5} {
				in := answerOf(t, from, 2, size)
				out, a, err := relayed(in, from, to)
				if err != nil || a.Warnings != 3 {
					t.Fatalf("%d bytes: %+v, %v", size, a, err)
				}
				if from == to && !bytes.Equal(in, out) {
					t.Errorf("%d bytes: the client gets other data than the server has sent", size)
				}
				checkRelayed(t, in, out, from, to)
			}
		}
	}
}

func checkRelayed(t *testing.T, in, out []byte, from, to uint32) {
	t.Helper()
	want, err := readAnswer(in, from)
	if err != nil {
		return // clients cannot read such an answer
	}
	got, err := readAnswer(out, to)
	if err != nil {
		t.Fatalf("the client cannot read the answer: %v", err)
	}
	got.OK, want.OK = OK{Warnings: got.OK.Warnings}, OK{Warnings: want.OK.Warnings} // EOF has only these fields
	if !reflect.DeepEqual(got, want) {
		t.Error("the client reads a different result")
	}
}

// FuzzRelay: Relay can handle every answer of a server, and the client reads what the server has
// sent.
func FuzzRelay(f *testing.F) {
	for _, caps := range []uint32{0, ClientDeprecateEOF} {
		f.Add(answerOf(f, caps, 3, 10), caps != 0, caps == 0)
	}
	f.Add(frame(1, (&OK{Affected: 3, Info: "x"}).encode(headerOK)), true, true)
	f.Add(frame(1, Errorf(ErParse, "no").encode(true)), true, true)
	f.Fuzz(func(t *testing.T, stream []byte, fromNew, toNew bool) {
		caps := map[bool]uint32{true: ClientDeprecateEOF}
		out, a, err := relayed(stream, caps[fromNew], caps[toNew])
		if lost := (*LostError)(nil); err != nil && !errors.As(err, &lost) {
			t.Fatalf("an error of the client's connection: %v", err)
		}
		if err == nil && a.Refusal == nil && a.Status&StatusCursorExists == 0 {
			checkRelayed(t, stream, out, caps[fromNew], caps[toNew])
		}
	})
}
