package primaryproxy

import (
	"sync"
	"sync/atomic"
	"time"
)

// Status describes primary-listen of one node. The counters only grow.
type Status struct {
	// Address is where the node listens. Target is the server that gets the connections. It is missing while the
	// node forwards nothing.
	Address string `json:"address"`
	Target  string `json:"target,omitempty"`
	// Suspended means that the node holds its connections to Target until it has a majority again.
	Suspended bool `json:"suspended,omitempty"`
	// Unaccepted is why the node forwards nothing to the server at the source's address.
	Unaccepted string `json:"unaccepted,omitempty"`
	// Networks is the setting primary-networks. If it is missing, all clients may connect, unless Closed is set.
	Networks string `json:"networks,omitempty"`
	// Closed means that the port admits nobody, because it needs primary-networks.
	Closed bool `json:"closed,omitempty"`
	// Connections is the present number of forwarded connections, and Limit the highest possible one.
	Connections int `json:"connections"`
	Limit       int `json:"limit"`
	// Forwarded counts the connections that have reached the source. Refused counts the others, by reason.
	Forwarded uint64            `json:"forwarded"`
	Refused   map[string]uint64 `json:"refused"`
	// Held counts the responses that have waited for a check, and HeldSeconds is the sum of their waits.
	Held        uint64  `json:"held"`
	HeldSeconds float64 `json:"held_seconds"`
	// Dropped counts those of them that the client has not got, because kingbus may lack their commit.
	Dropped uint64 `json:"dropped"`
	// Holding is the number of responses that wait now. HoldingSeconds is the longest of their waits.
	Holding        int     `json:"holding"`
	HoldingSeconds float64 `json:"holding_seconds"`
}

// counts are the counters of a Forwarder. They outlast its Gates.
type counts struct {
	forwarded, held, dropped atomic.Uint64
	heldMicros               atomic.Int64
	served, failed           atomic.Bool // since the last call of Traffic

	mu      sync.Mutex
	refused map[Reason]uint64
}

func (c *counts) refusal(why Reason) {
	if why == SourceUnreachable {
		c.failed.Store(true)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refused == nil {
		c.refused = map[Reason]uint64{}
	}
	c.refused[why]++
}

// hold counts a response that was held. err is the result of its check.
func (c *counts) hold(took time.Duration, err error) {
	c.held.Add(1)
	c.heldMicros.Add(took.Microseconds())
	if err != nil {
		c.dropped.Add(1)
		c.failed.Store(true)
	}
}

// Status returns the status, without Address, Unaccepted, Networks and Closed.
func (f *Forwarder) Status() Status {
	c := &f.counts
	s := Status{
		Limit: maxConnections, Forwarded: c.forwarded.Load(), Refused: map[string]uint64{}, Held: c.held.Load(),
		HeldSeconds: float64(c.heldMicros.Load()) / 1e6, Dropped: c.dropped.Load(),
	}
	c.mu.Lock()
	for _, why := range Reasons() {
		s.Refused[string(why)] = c.refused[why]
	}
	c.mu.Unlock()
	f.mu.Lock()
	gate := f.gate
	s.Target, s.Connections, s.Suspended = f.target, len(f.open), f.suspended.Load() != nil
	f.mu.Unlock()
	if gate != nil {
		var longest time.Duration
		s.Holding, longest = gate.holding()
		s.HoldingSeconds = longest.Seconds()
	}
	return s
}

// Checks says whether a Forwarder checks the responses of the source.
type Checks struct {
	// Forwards means that there is a target.
	Forwards bool
	// Exempt and Refusal are those of the present Proof. There is none before the first connection.
	Exempt  bool
	Refusal string
}

// Checks returns the present state of the checks.
func (f *Forwarder) Checks() Checks {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.gate == nil {
		return Checks{Forwards: f.target != ""}
	}
	return f.gate.Checks()
}
