package fleet

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/gtid"
)

// The lag of a replica is how long this node has had a transaction that the replica lacks. Seconds_Behind_Source
// is 0 or NULL for a replica that receives nothing, and it depends on the clock of each new source.

const (
	// StarvedAfter is how long a replica may receive nothing. A move to another node takes less.
	StarvedAfter = 5 * time.Second
	// Each of the samples covers at most 1/sampleShare of its age, so a day needs fewer than 400.
	sampleShare = 20
	sampleAge   = 48 * time.Hour
)

// Lag remembers what this node had when, and how far the receivers were. The zero value is ready to use.
type Lag struct {
	mu      sync.Mutex
	samples []storedAt      // the oldest comes first
	idle    map[string]idle // by the name of the server
}

type storedAt struct {
	at     time.Time
	stored gtid.Set
}

// idle describes a receiver that has no connection, or gets nothing although there is more.
type idle struct {
	position string
	since    time.Time
}

// NoteProgress takes a sample each second, until ctx ends.
func (p *Lag) NoteProgress(ctx context.Context, s Stream) {
	for ; ctx.Err() == nil; notify.Pause(ctx, notify.Next(time.Second)) {
		p.note(s.Status().Executed, time.Now())
	}
}

func (p *Lag) note(stored gtid.Set, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.samples); n > 0 && p.samples[n-1].stored.Equal(stored) {
		return
	}
	if n := len(p.samples); n > 0 && !stored.ContainsSet(p.samples[n-1].stored) { // a new history can reuse GTIDs
		for i, s := range p.samples {
			p.samples[i].stored = s.stored.Intersect(stored)
		}
	}
	p.samples = append(p.samples, storedAt{now, stored.Clone()})
	for i := len(p.samples) - 2; i > 0; i-- {
		next := p.samples[i+1].at
		if age := now.Sub(next); next.Sub(p.samples[i-1].at) < age/sampleShare || age > sampleAge {
			p.samples = slices.Delete(p.samples, i, i+1)
		}
	}
}

// age returns how long this node has at least had one of some transactions. older means that it had one at its
// first sample.
func (p *Lag) age(set gtid.Set, now time.Time) (age time.Duration, older bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, s := range p.samples {
		if !set.Intersect(s.stored).IsEmpty() {
			return now.Sub(s.at), i == 0
		}
	}
	return 0, false
}

// Starved reports whether the running receiver of a replica has got nothing for StarvedAfter.
func (p *Lag) Starved(l Listed, now time.Time) bool {
	channel := l.state.Channel
	missing, err := l.state.Unreceived(l.Lacks)
	waits, _ := p.age(missing, now)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil || !l.state.Replicating || channel.Connected() && waits == 0 {
		delete(p.idle, l.Name)
		return false
	}
	if p.idle == nil {
		p.idle = map[string]idle{}
	}
	position := channel.ReadPosition()
	if p.idle[l.Name].position != position {
		p.idle[l.Name] = idle{position, now}
	}
	stands := now.Sub(p.idle[l.Name].since)
	if channel.Connected() {
		return min(stands, waits) >= StarvedAfter
	}
	return max(stands, waits) >= StarvedAfter
}

// stale returns why a server that replicates should get no reads, or "". limit is kingbus_replica_max_lag.
func (p *Lag) stale(l Listed, limit time.Duration, now time.Time) string {
	if p.Starved(l, now) {
		return "this replica receives nothing"
	}
	for _, name := range []string{"offline_mode", "wsrep_reject_queries"} {
		if value := l.state.Variables[name]; l.state.On(name) && value != "NONE" {
			return "this replica refuses readers, because " + name + " is " + value
		}
	}
	if limit == 0 || !l.state.Replicating {
		return ""
	}
	lag, older := p.age(l.Lacks, now)
	if own := l.state.Channel.Threads().LagSeconds; older && own != nil { // this node may have just started
		lag = max(lag, time.Duration(*own)*time.Second)
	}
	if lag <= limit {
		return ""
	}
	return fmt.Sprintf("this replica is %s behind, and replica-max-lag is %s", lag.Round(time.Second/10), limit)
}
