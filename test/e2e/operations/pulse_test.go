package operations

import (
	"context"
	"sync"
	"time"

	"kingbus/test/kit/rig"
)

// pulse asks a server for a response over an open connection. It tells a healthy source from one that a
// busy machine has kept from running.
type pulse struct {
	mu    sync.Mutex
	beats []time.Time
}

// silentAfter is half of the silence after which kingbus replaces a source.
const silentAfter = time.Second

// takePulse asks the server until stop is called, or until the connection ends.
func (s *server) takePulse() (p *pulse, stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	session, err := s.Session(ctx)
	if err != nil {
		s.t.Fatal(err)
	}
	p = &pulse{beats: []time.Time{time.Now()}}
	var asker sync.WaitGroup
	asker.Go(func() {
		for ; session.Exec(ctx, "DO 1") == nil; rig.Pause(ctx, slowPace) {
			p.mu.Lock()
			p.beats = append(p.beats, time.Now())
			p.mu.Unlock()
		}
		_ = session.Close() // never fails
	})
	return p, func() {
		cancel()
		asker.Wait()
	}
}

// silence returns the longest time without a response, up to a moment.
func (p *pulse) silence(until time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return longestGap(p.beats, until)
}

// longestGap returns the longest time between two of the sorted times, or between the last one and the end.
func longestGap(times []time.Time, end time.Time) (longest time.Duration) {
	for i, from := range times {
		to := end
		if i+1 < len(times) && times[i+1].Before(end) {
			to = times[i+1]
		}
		longest = max(longest, to.Sub(from))
	}
	return longest.Round(100 * time.Millisecond)
}
