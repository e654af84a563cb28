package primaryproxy

import (
	"log/slog"
	"slices"
	"testing"
	"time"
)

// TestOpenCleanUp: the last round of a drain spares a stalled client, whose clean-up passes after the cancellation.
func TestOpenCleanUp(t *testing.T) {
	source, f := listen(t), forwarder(noLogin, exempt)
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	client, server := loggedIn(t, address, source)
	send(t, client, server, query(manual))
	send(t, server, client, okWith(0))
	send(t, client, server, query("COMMIT"))
	f.paused.Store(&drain{pauseSchedule, time.Now().Add(-time.Minute)})
	for _, open := range []string{"COMMIT", "clean-up"} {
		if open == "clean-up" {
			send(t, server, client, okWith(0))
		}
		spared, left := f.SealAll(), f.Await(t.Context(), 2*tidyTime)
		if spared != 1 || left.Commits != 1 || !left.Held {
			t.Fatalf("with an open %s: %d spared, %+v", open, spared, left)
		}
	}
	f.Resume()
	send(t, client, server, query(autocommit))
	send(t, server, client, okWith(0))
}

// TestOverdue: only a driver that has restored autocommit before delays a switchover, and only until it does so again.
func TestOverdue(t *testing.T) {
	source, f := listen(t), forwarder(noLogin, exempt)
	f.Target(source.Addr().String())
	address, _ := serve(t, f)
	client, server := loggedIn(t, address, source)
	for i, s := range []string{manual, "COMMIT", autocommit, manual, "COMMIT", autocommit} {
		send(t, client, server, query(s))
		send(t, server, client, okWith(0))
		if got := f.Overdue(t.Context(), tidyTime); got != (i == 4) {
			t.Errorf("after statement %d, %s: got %t", i, s, got)
		}
	}
}

// TestCuts: the port counts each connection that loses a response once, whether the node or the source closes it.
func TestCuts(t *testing.T) {
	for _, why := range []Reason{NoMajority, Draining, SourceUnreachable} {
		reported := make(chan Cut, 10)
		source, f := listen(t), New(Config{
			Log: slog.New(slog.DiscardHandler), Login: noLogin, Prover: exempt,
			NoTarget: func() Reason { return NoMajority }, Cut: func(c Cut) { reported <- c },
		})
		f.Target(source.Addr().String())
		address, stop := serve(t, f)
		quit := packet(1, 1)
		for _, request := range [][]byte{query("COMMIT"), query(longInsert), quit, nil} {
			client, server := loggedIn(t, address, source)
			if request != nil {
				send(t, client, server, request)
			}
			if why == SourceUnreachable || slices.Equal(request, quit) {
				_ = server.Close()
				closed(t, client)
			}
		}
		if why == NoMajority {
			f.Target("")
		}
		stop()
		close(reported)
		var sum int
		for c := range reported {
			sum += c.Connections
			if c.Cause != cutCauses[why] {
				t.Errorf("%s: %+v", why, c)
			}
		}
		if sum != 2 {
			t.Errorf("%s: %d connections were reported", why, sum)
		}
	}
}

// TestEncryptedQuit: a TLS client says goodbye with COM_QUIT and an alert. That is no cut.
func TestEncryptedQuit(t *testing.T) {
	k := overTLS(emptyCertificate)
	k.run(manual, "COMMIT")
	k.exchange(slices.Concat(k.wrap(packet(1, 1)), encrypted(2)), nil)
	before := k.inDoubt(drainTime{now: k.now})
	k.response(encrypted(2), k.now)
	if before || k.inDoubt(drainTime{now: k.now}) {
		t.Error("the client is in doubt")
	}
}
