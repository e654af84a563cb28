package primaryproxy

import (
	"context"
	"errors"
	"syscall"
	"time"

	"kingbus/internal/mysql/wire"
)

const (
	// probeTime limits each of the two parts of a probe.
	probeTime = 3 * time.Second
	// doubtTime is how long a client may wait before that casts doubt on the path to the source.
	doubtTime = 2 * time.Second
)

// SourceBlocks is a result of Probe. Clients get this refusal from the source itself, so it is not among Reasons.
const SourceBlocks Reason = "source_blocks"

// Traffic is what the connections show about the path to the source.
type Traffic struct {
	// Served means that a client has got a response after its login.
	Served bool
	// Doubtful means that the path may be broken. A long statement can look the same.
	Doubtful bool
}

// Address returns the present target, or "" if there is none or it is suspended. It does not wait.
func (f *Forwarder) Address() string {
	address, _ := f.address.Load().(string)
	return address
}

// Traffic returns what has happened since its last call.
func (f *Forwarder) Traffic() Traffic {
	t := Traffic{Served: f.counts.served.Swap(false), Doubtful: f.counts.failed.Swap(false) || f.draining.Err() != nil}
	f.mu.Lock()
	defer f.mu.Unlock()
	if t.Served || t.Doubtful || f.gate == nil || time.Since(f.gate.proof.Load().Safe) < doubtTime {
		return t
	}
	_, held := f.gate.holding()
	t.Doubtful = held > doubtTime
	for c := range f.open {
		waits := c.waiting() || c.left.Load()
		t.Doubtful = t.Doubtful || waits && c.lane.idle() > doubtTime
	}
	return t
}

// Probe returns why a new connection would not be forwarded, or "". It logs in at the target, and waits for a proof.
// A lack of connections or of local ports is no result, because it would follow the clients to the next node.
func (f *Forwarder) Probe(ctx context.Context) Reason {
	if f.draining.Err() != nil {
		return Draining
	}
	r, lane, why := f.await(ctx, time.Now(), false)
	if why != "" {
		return why
	}
	defer lane.Close()
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	defer context.AfterFunc(r.ctx, cancel)()
	switch err := f.cfg.Login(ctx, r.dialer.address); {
	case lacksPort(err):
	case wire.IsCode(err, wire.ErHostIsBlocked, wire.ErHostNotPrivileged):
		return SourceBlocks
	case passing(err) == SourceUnreachable, errors.Is(err, syscall.ECONNREFUSED):
		return SourceUnreachable
	case lane.gate.hold(time.Now(), probeTime) != nil:
		return ResponsesHeld
	}
	return ""
}

// Disconnect closes all connections, and keeps the target. It leaves suspended ones, which have a limit of their own.
func (f *Forwarder) Disconnect() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.open) > 0 && f.suspended.Load() == nil {
		f.log.Warn("closing connections of applications: nothing arrives from the source", "closed", len(f.open))
		f.noteCuts(SourceUnreachable)
		f.closeAll()
	}
}
