package cluster

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
)

// failingMachine fails once it is told to.
type failingMachine struct {
	counter
	fails atomic.Bool
}

var errMachine = errors.New("the state machine has failed")

func (m *failingMachine) Apply(entries []Entry) error {
	if m.fails.Load() {
		return errMachine
	}
	return m.counter.Apply(entries)
}

// TestApplyHereFails: an error of the state machine stops the node, on whichever goroutine it happens.
func TestApplyHereFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &failingMachine{}
		n, err := Open(Config{FS: memfs.New(1), Dir: "d", Machine: m, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = n.Close() }()
		if _, err := n.Lead(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // the applier is idle, so the goroutine that writes the entry applies it
		m.fails.Store(true)
		if err := n.ProposeHere(t.Context(), numbered(1, 100)); err != nil {
			t.Fatal(err)
		}
		select {
		case <-n.Stopped():
		case <-time.After(time.Minute):
			t.Fatal("the node goes on")
		}
		if !errors.Is(n.Err(), errMachine) {
			t.Errorf("the node stopped because of %v", n.Err())
		}
	})
}
