package bench

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"
)

// TestRelay: all bytes arrive in order, also those before the end of the connection.
func TestRelay(t *testing.T) {
	want := make([]byte, 5*chunkSize+1)
	if _, err := rand.NewChaCha8([32]byte{}).Read(want); err != nil {
		t.Fatal(err)
	}
	r := newRelays(t.Context(), time.Millisecond)
	defer r.close()
	server, err := r.serve(func(c net.Conn) { _, _ = c.Write(want) }) // the client notices a failure
	if err != nil {
		t.Fatal(err)
	}
	address, err := r.to(server)
	if err != nil {
		t.Fatal(err)
	}
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %d bytes, %v, want the same %d", len(got), err, len(want))
	}
}
