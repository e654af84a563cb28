package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/test/kit/bubble"
)

// TestFrequent: frequent requests share a connection. Each one gets its own answer, whatever has happened to
// that connection.
func TestFrequent(t *testing.T) { bubble.Test(t, testFrequent) }

func testFrequent(t *testing.T) {
	g := newGroup(t, "n1", "n2", "n3")
	type mark struct{}
	var mu sync.Mutex
	var dialed []net.Conn
	for _, m := range g.nodes {
		m.change = func(c *Config) {
			c.Answer = func(_ context.Context, body json.RawMessage) (json.RawMessage, error) {
				if string(body) == `"slow"` {
					time.Sleep(time.Second)
				}
				return body, nil
			}
			dial := c.Dial
			c.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := dial(ctx, network, address)
				if err == nil && ctx.Value(mark{}) != nil {
					mu.Lock()
					defer mu.Unlock()
					dialed = append(dialed, conn)
				}
				return conn, err
			}
		}
	}
	g.start().propose(numbered(0, 100))
	g.converge(1)
	asker, plain := g.others(g.leader())[0].node, context.WithValue(t.Context(), mark{}, true)
	frequent := Frequent(plain)
	ask := func(ctx context.Context, what string, wantDials int) {
		t.Helper()
		before := len(dialed)
		for i := range 3 {
			answer, repeated, err := asker.AskLeader(ctx, json.RawMessage(strconv.Itoa(i)))
			if err != nil || repeated || string(answer) != strconv.Itoa(i) {
				t.Fatalf("%s: the answer to %d is %s, repeated: %v, %v", what, i, answer, repeated, err)
			}
		}
		if got := len(dialed) - before; got != wantDials {
			t.Errorf("%s: %d new connections, want %d", what, got, wantDials)
		}
	}
	ask(frequent, "at first", 1)
	ask(plain, "other requests", 3)
	ask(frequent, "after other requests", 0)
	_ = dialed[0].Close()
	ask(frequent, "after a lost connection", 1)
	time.Sleep(keptTime + time.Second)
	ask(frequent, "after a pause", 1)

	short, cancel := context.WithTimeout(frequent, time.Second/2)
	defer cancel()
	if answer, _, err := asker.AskLeader(short, json.RawMessage(`"slow"`)); err == nil {
		t.Fatalf("got %s after the deadline", answer)
	}
	ask(frequent, "after a late answer", 1)

	for _, m := range g.others(g.leader()) {
		if m.node != asker {
			if err := asker.Transfer(t.Context(), m.name); err != nil {
				t.Fatal(err)
			}
			g.await("the new leader", func() bool { return asker.Leader() == m.node.id })
			break
		}
	}
	ask(frequent, "at a new leader", 1)
}

// TestFrequentAfterClose: the leader answers one request, and closes the connection. The asker may
// notice that before or after it has sent the next request.
func TestFrequentAfterClose(t *testing.T) {
	for name, late := range map[string]bool{"before": false, "after": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { testFrequentAfterClose(t, late) })
		})
	}
}

func testFrequentAfterClose(t *testing.T, late bool) {
	g := newGroup(t, "n1", "n2", "n3")
	var answers, used atomic.Int32
	for _, m := range g.nodes {
		m.change = func(c *Config) {
			c.Listener = closingListener{c.Listener, late, &used}
			c.Answer = func(_ context.Context, body json.RawMessage) (json.RawMessage, error) {
				answers.Add(1)
				return body, nil
			}
		}
	}
	g.start().propose(numbered(0, 100))
	g.converge(1)
	asker := g.others(g.leader())[0].node
	const requests = 5
	for i := range requests {
		answer, repeated, err := asker.AskLeader(Frequent(t.Context()), json.RawMessage(strconv.Itoa(i)))
		if err != nil || repeated || string(answer) != strconv.Itoa(i) {
			t.Fatalf("the answer to %d is %s, repeated: %v, %v", i, answer, repeated, err)
		}
		synctest.Wait() // without late, the leader closes the connection now
	}
	if answers.Load() != requests || used.Load() != requests {
		t.Errorf("%d answers over %d connections, want %d of each", answers.Load(), used.Load(), requests)
	}
}

// closingListener accepts connections that end after one answer to AskLeader.
type closingListener struct {
	net.Listener
	late bool          // a connection ends only when the next request arrives
	used *atomic.Int32 // counts the connections with an answer
}

func (l closingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &olderConn{Conn: c, from: l}, nil
}

type olderConn struct {
	net.Conn
	from     closingListener
	answered atomic.Bool
}

func (c *olderConn) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte(`{"body":`)) && !c.answered.Swap(true) {
		c.from.used.Add(1)
	}
	return c.Conn.Write(b)
}

func (c *olderConn) Read(b []byte) (int, error) {
	if !c.answered.Load() {
		return c.Conn.Read(b)
	}
	if c.from.late {
		_, _ = c.Conn.Read(b)
	}
	return 0, io.EOF
}
