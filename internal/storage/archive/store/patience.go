package store

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// Patience lets a command wait for a store that fails, because no caller would try again later. A nil Patience
// never waits. Its methods may be called concurrently.
type Patience struct {
	// Limit is how long a request may fail.
	Limit time.Duration
	// Tell gets a line for the operator during a wait, and one after it.
	Tell func(text string)

	mu     sync.Mutex
	told   time.Time // zero unless the last line was about a wait
	began  time.Time // of the outage that was told
	gaveUp time.Time
	// hadFiles is for a directory, which a command opens several times.
	hadFiles atomic.Bool
}

const (
	// A short failure is usual, and is not told.
	tellAfter, tellEvery = 5 * time.Second, time.Minute
	// windUp is how long no request waits after one has given up. The command ends meanwhile.
	windUp = 5 * time.Minute
)

// Outlast returns the store with patience. Call it before the first request.
func Outlast(s Store, p *Patience) Store {
	if f, ok := s.(*folder); ok && p != nil {
		return &patientFolder{Store: f, dir: f.dir, patience: p}
	}
	if o, ok := s.(interface{ Outlast(*Patience) }); ok {
		o.Outlast(p)
	}
	return s
}

// Waits reports whether to repeat a request that has failed since a time, with an error that may pass.
func (p *Patience) Waits(since time.Time, err error) bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	failed := time.Since(since)
	switch {
	case time.Since(p.gaveUp) < windUp:
		return false
	case failed >= p.Limit:
		p.gaveUp = time.Now()
		return false
	case failed >= tellAfter && time.Since(p.told) >= tellEvery:
		if time.Since(p.told) > windUp || since.Before(p.began) {
			p.began = since
		}
		p.told = time.Now()
		p.Tell(fmt.Sprintf("the store has failed for %s; waiting for up to %s (--store-wait): %v",
			time.Since(p.began).Round(time.Second), p.Limit, err))
	}
	return true
}

// Recovered notes that a request has succeeded after a failure.
func (p *Patience) Recovered() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.told.IsZero() {
		p.Tell("the store works again")
	}
	p.told, p.gaveUp = time.Time{}, time.Time{}
}
