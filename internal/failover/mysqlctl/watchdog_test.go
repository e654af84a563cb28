package mysqlctl

import (
	"io"
	"os"
	"syscall"
	"testing"
	"time"

	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
)

// TestKilledSession: KILL of either session is no shutdown yet, and the next watchdog finds the same process.
func TestKilledSession(t *testing.T) {
	inst, s := startManaged(t, mysqltest.Options{})
	s.UUID = inst.UUID
	started := map[string]bool{}
	for which := range 2 {
		w, err := Dialer(Dial).Watchdog(t.Context(), s)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(w.Close)
		started[w.Started()] = true
		v, err := Conn{Client: []binlogClient{w.sleeper, w.idler}[which]}.row(t.Context(), "SELECT CONNECTION_ID() id")
		if err != nil {
			t.Fatal(err)
		}
		ended := make(chan verdict.Ending, 1)
		go func() { ended <- w.Wait(t.Context()) }()
		awaitValue(t, inst, "SELECT COUNT(*) FROM information_schema.processlist WHERE state = 'User sleep'", "1")
		must(t, inst, "KILL "+v["id"])
		if first := <-ended; first != verdict.EndSession || w.Wait(t.Context()) != verdict.EndShutdown {
			t.Errorf("session %d: the first ending is %d; without a new login, a shutdown must follow", which, first)
		}
	}
	if len(started) != 1 || started[""] {
		t.Errorf("the start times of one process are %v", started)
	}
}

func TestSameSocket(t *testing.T) {
	for _, tc := range []struct {
		shown, local string
		want         bool
	}{
		{"10.0.0.1:40000", "10.0.0.1:40000", true},
		{"k1.example.com:40000", "10.0.0.1:40000", true},
		{"::ffff:10.0.0.1:40000", "10.0.0.1:40000", true},
		{"fd00::1:40000", "[fd00::1]:40000", true},
		{"10.0.0.1:40001", "10.0.0.1:40000", false},
		{"10.0.0.9:40000", "10.0.0.1:40000", false},
		{"localhost", "127.0.0.1:40000", false},
		{"", "pipe", false},
	} {
		if got := sameSocket(tc.shown, tc.local); got != tc.want {
			t.Errorf("%q for %s: %v", tc.shown, tc.local, got)
		}
	}
}

// TestSecondSession has the two ends that follow a short power loss, in the order in which the timeout comes last.
func TestSecondSession(t *testing.T) {
	for name, tc := range map[string]struct {
		first, second error
		want          verdict.Ending
	}{
		"a reset and a timeout": {syscall.ECONNRESET, os.ErrDeadlineExceeded, verdict.EndUnknown},
		"a reset and an error":  {syscall.ECONNRESET, &wire.Error{Code: wire.ErServerShutdown}, verdict.EndShutdown},
		"a close and a timeout": {io.EOF, os.ErrDeadlineExceeded, verdict.EndShutdown},
	} {
		w := &Watchdog{first: sessionEnd{err: tc.first, idle: true}, ended: make(chan sessionEnd, 1)}
		w.ended <- sessionEnd{err: tc.second}
		if got := w.second(t.Context(), time.Hour, verdict.EndSession); got != tc.want {
			t.Errorf("%s: the ending is %d, want %d", name, got, tc.want)
		}
	}
}
