package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"kingbus/internal/storage/archive/store"
)

// storeWaitFlag adds --store-wait to a command. It returns the value for process.patience.
func storeWaitFlag(cmd *cobra.Command, p process) *store.Patience {
	patience := &store.Patience{Limit: 30 * time.Minute, Tell: func(text string) { interject(p.stderr, text) }}
	cmd.Flags().Var((*durationValue)(&patience.Limit), "store-wait", "how long to wait while the archive's store fails")
	return patience
}

// untilSignal returns a context that ends at Ctrl-C, at SIGTERM, and with the terminal.
func untilSignal(ctx context.Context) (context.Context, context.CancelFunc) {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !underNohup {
		signals = append(signals, syscall.SIGHUP)
	}
	return signal.NotifyContext(ctx, signals...)
}

// underNohup is read at the start, because signal.Notify ends the effect of nohup.
var underNohup = signal.Ignored(syscall.SIGHUP)

// interject writes a line, also while a terminal shows a progress bar.
func interject(out io.Writer, text string) {
	text = printable(text)
	if isTerminal(out) {
		text = "\r\x1b[K" + text
	}
	fmt.Fprintln(out, text)
}

// stallEvery is how long a step may show no progress before the command says that it still waits.
const stallEvery = 5 * time.Minute

// stall names a step without progress. Such a step may wait for a server, a disk or a mount, and has no time limit.
type stall struct {
	out io.Writer

	mu    sync.Mutex
	step  string
	done  uint64
	since time.Time
	timer *time.Timer // nil while no step runs
}

// note records the progress of a step.
func (s *stall) note(step string, done uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer == nil {
		s.timer = time.AfterFunc(stallEvery, s.check)
	} else if step == s.step && done == s.done {
		return
	}
	s.step, s.done, s.since = step, done, time.Now()
}

func (s *stall) check() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer == nil {
		return
	}
	idle := time.Since(s.since)
	if idle >= stallEvery {
		interject(s.out, fmt.Sprintf("%s: no progress is visible after %s; still waiting", s.step,
			idle.Round(time.Minute)))
	}
	s.timer.Reset(stallEvery - idle%stallEvery)
}

// stop ends the step.
func (s *stall) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
}
