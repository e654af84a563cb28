package peer

import (
	"bytes"
	"fmt"
	"testing"
)

// TestWriteNow: frames arrive whole and in order, also if the socket's buffer is full in the middle
// of one.
func TestWriteNow(t *testing.T) {
	a := newAuthority(t, "CA")
	for name, cfg := range map[string]Config{"clear": {}, "TLS": {TLS: mutual(t, a)}} {
		t.Run(name, func(t *testing.T) {
			c, s := pair(t, cfg, cfg)
			if !c.CanWriteNow() {
				t.Fatal("WriteNow cannot be used")
			}
			payload, sent := random(1, 16<<10), 0
			fill := func() {
				for full := false; !full; sent++ {
					full = c.WriteNow([]byte{byte(sent)}, payload)
				}
			}
			fill() // nothing reads yet
			read := make(chan error, 1)
			go func() { read <- readNumbered(s, payload) }()
			for range 20 {
				if err := c.Flush(); err != nil {
					t.Fatal(err)
				}
				fill()
			}
			if err := c.WriteFrame(nil); err != nil { // flushes, too
				t.Fatal(err)
			}
			if err := <-read; err != nil {
				t.Fatal(err)
			}
		})
	}
}

// readNumbered reads frames with consecutive numbers, up to an empty one.
func readNumbered(c *Conn, payload []byte) error {
	got := make([]byte, len(payload))
	for i := 0; ; i++ {
		body, err := c.ReadFrame()
		if err != nil || len(body) == 0 {
			return err
		}
		if number := body[0]; number != byte(i) {
			return fmt.Errorf("frame %d has the number %d", i, number)
		}
		if err := c.ReadPayload(got); err != nil {
			return err
		}
		if !bytes.Equal(got, payload) {
			return fmt.Errorf("the payload of frame %d is not what was sent", i)
		}
	}
}
