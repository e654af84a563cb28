package primaryproxy

import (
	"errors"
	"io"
	"net"
	"slices"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/wait"
)

// held is a connection that has logged in, and whose node then loses the majority.
type held struct {
	*Forwarder
	target         string
	client, server net.Conn
}

// suspendAfter suspends a connection after some statements. With a COMMIT among them, a clean-up is expected.
func suspendAfter(t *testing.T, statements ...string) held {
	t.Helper()
	source, f := listen(t), forwarder(noLogin, exempt)
	h := held{Forwarder: f, target: source.Addr().String()}
	f.Target(h.target)
	address, _ := serve(t, f)
	h.client, h.server = loggedIn(t, address, source)
	for _, text := range statements {
		status := uint16(0)
		if text == longInsert {
			status = wire.StatusInTransaction
		}
		send(t, h.client, h.server, query(text))
		send(t, h.server, h.client, okWith(status))
	}
	f.Suspend(h.target, time.Now().Add(time.Hour))
	return h
}

// awaitRequest returns when the node has read a request of the client.
func (h held) awaitRequest(t *testing.T) {
	t.Helper()
	wait.For(t, "the request", func() error {
		open, _ := h.unfinished()
		return wait.That(len(open) != 1 || open[0].waiting() || open[0].sealed.Load(), "the node has not read it")
	})
}

var payment = []string{manual, autocommit, manual, longInsert, "COMMIT"}

// TestLateRequest: a request that has waited for lateTime never reaches the source, although its client is still
// connected. The response to an earlier request is not lost, and no event blames the cut for doubled rows.
func TestLateRequest(t *testing.T) {
	h := suspendAfter(t)
	h.cfg.Cut = func(cut Cut) { t.Errorf("a request without an effect is reported: %+v", cut) }
	_, _ = h.client.Write(query(longInsert))
	if got, err := io.ReadAll(h.server); len(got) > 0 || err != nil {
		t.Fatalf("the source got %q, %v", got, err)
	}
	closed(t, h.server, h.client)

	h = suspendAfter(t)
	h.Target(h.target)
	send(t, h.client, h.server, query(longInsert))
	h.Suspend(h.target, time.Now().Add(time.Hour))
	_, _ = h.server.Write(okWith(0))
	_, _ = h.client.Write(query(longInsert))
	closed(t, h.server)
	h.Target(h.target)
	if got, err := io.ReadAll(h.client); err != nil || !slices.Equal(got, okWith(0)) {
		t.Errorf("the held response is %q, %v", got, err)
	}
}

// TestHeldCleanUp: the clean-up after a COMMIT outlasts lateTime, but a request that has waited behind it does not.
func TestHeldCleanUp(t *testing.T) {
	h := suspendAfter(t, payment...)
	_, _ = h.client.Write(query(autocommit))
	h.awaitRequest(t)
	_, _ = h.client.Write(query(longInsert))
	time.Sleep(lateTime + pulseEvery)
	h.Target(h.target)
	if got, err := io.ReadAll(h.server); err != nil || !slices.Equal(got, query(autocommit)) {
		t.Errorf("the source got %q, %v", got, err)
	}
}

// TestHangUpWhileHeld: any statement can look like a clean-up. So it must not pass if its client has gone.
func TestHangUpWhileHeld(t *testing.T) {
	h := suspendAfter(t, payment...)
	_, _ = h.client.Write(query(autocommit))
	h.awaitRequest(t)
	_ = h.client.Close()
	h.Target(h.target)
	if got, err := io.ReadAll(h.server); len(got) > 0 || !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the source got %q, %v", got, err)
	}
}

// TestOwnStall: after a stall, the age and the state of its socket decide on a request.
func TestOwnStall(t *testing.T) {
	write, quit := query(longInsert), packet(wire.ComQuit, 1)
	both := slices.Concat(write, quit)
	for name, tc := range map[string]struct {
		piece           []byte
		stalled, hangUp bool
		age             time.Duration
		want            error
	}{
		"an old request":                {piece: write, stalled: true, age: lateTime + pulseEvery, want: errSkip},
		"a client that has gone":        {piece: write, stalled: true, hangUp: true, want: errClientGone},
		"a write before COM_QUIT":       {piece: both, stalled: true, hangUp: true, want: errClientGone},
		"the same without a hang-up":    {piece: both, stalled: true, want: errClientGone},
		"no wait for the last response": {piece: write, hangUp: true},
	} {
		l, open := listen(t), opened(t)
		client, atNode := open(net.Dial("tcp", l.Addr().String())), open(l.Accept())
		f := forwarder(noLogin, exempt)
		c := &connection{
			client: atNode.(*net.TCPConn), server: open(net.Dial("tcp", l.Addr().String())).(*net.TCPConn),
			lane: &Lane{}, suspended: &f.suspended, delays: &f.delays,
		}
		f.delays.began = time.Now().Add(-time.Minute)
		if tc.stalled {
			f.delays.pulse.Store(1)
		}
		send(t, client, atNode, tc.piece)
		time.Sleep(tc.age)
		if tc.hangUp {
			_ = client.Close()
			_, _ = io.ReadAll(atNode)
		}
		if err := c.awaitTurn(&request{kind: c.dialogue.kindOf(tc.piece)}, tc.piece); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
	}
	if f := (framing{}); !f.changesNothing(slices.Concat(packet(0x19, 5), quit)) || f.changesNothing(nil) {
		t.Error("only the end of a session may pass for a client that has gone")
	}
}

// TestShortWriteAfterCommit: a short statement is a clean-up only right after the COMMIT, or if it cannot commit.
func TestShortWriteAfterCommit(t *testing.T) {
	once := []string{autocommit, "BEGIN", longInsert, "COMMIT"}
	for _, c := range []struct {
		before []string
		next   kind
		after  time.Duration
		waits  bool
	}{
		{once, short, time.Millisecond, true},
		{once, short, 250 * time.Millisecond, false},
		{once, toggles, 250 * time.Millisecond, true},
		{payment, short, 250 * time.Millisecond, true},
		{payment, toggles, 5 * time.Second, true},
		{payment, ordinary, time.Millisecond, false},
	} {
		k := overTLS(emptyCertificate)
		k.run(c.before...)
		if k.mayWait(c.next, k.now+c.after) != c.waits {
			t.Errorf("%+v", c)
		}
	}
}
