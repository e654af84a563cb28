package primaryproxy

import (
	"cmp"
	"errors"
	"sync"
	"time"
)

// Cut describes connections that have ended while they waited for a response, or for the moment to send an expected
// clean-up. Their clients may repeat work that has committed.
type Cut struct {
	// Time is that of the first one.
	Time        time.Time
	Connections int
	Cause       string
}

// cutsEvery is how long a Cut collects connections, because each one notices its end by itself.
const cutsEvery = time.Second

var cutCauses = map[Reason]string{
	Draining:          "the node has stopped",
	NoSource:          "the source was being changed, as in a switchover or a failover",
	NoMajority:        "the node had no contact with a majority of the nodes",
	SourceUntrusted:   "the source has not shown its pinned key",
	SourceUnaccepted:  "the cluster has not accepted the server at the address of the source",
	ResponsesHeld:     "the node could not verify that kingbus has the commits of the source",
	SourceUnreachable: "the source has ended their sessions, or the network has failed",
}

// cuts has the Cuts that are not reported yet.
type cuts struct {
	mu      sync.Mutex
	pending map[Reason]Cut
}

// noteCut is called when the node or the source ends a connection. Only the first call counts.
func (f *Forwarder) noteCut(c *connection, why Reason) {
	c.mu.Lock()
	counts := !c.cut && c.dialogue.inDoubt(c.now())
	c.cut = true
	c.mu.Unlock()
	if !counts {
		return
	}
	f.cuts.mu.Lock()
	defer f.cuts.mu.Unlock()
	if f.cuts.pending == nil {
		f.cuts.pending = map[Reason]Cut{}
		time.AfterFunc(cutsEvery, f.reportCuts)
	}
	was := f.cuts.pending[why]
	f.cuts.pending[why] = Cut{cmp.Or(was.Time, time.Now()), was.Connections + 1, cmp.Or(cutCauses[why], string(why))}
}

// noteCuts is called before the node closes all connections. why is "" if they lose their target. The caller holds mu.
func (f *Forwarder) noteCuts(why Reason) {
	switch {
	case why != "":
	case f.draining.Err() != nil:
		why = Draining
	case f.cfg.NoTarget != nil:
		why = f.cfg.NoTarget()
	}
	for c := range f.open {
		f.noteCut(c, cmp.Or(why, NoSource))
	}
}

// noteLoss is called with the result of reading the responses of a connection.
func (f *Forwarder) noteLoss(c *connection, err error) {
	switch {
	case errors.Is(err, errUnproven):
		f.noteCut(c, ResponsesHeld)
	case !c.left.Load() || !c.endedBySource(err): // otherwise, the client has left first
		f.noteCut(c, SourceUnreachable)
	}
}

// reportCuts reports the pending Cuts.
func (f *Forwarder) reportCuts() {
	f.cuts.mu.Lock()
	defer f.cuts.mu.Unlock()
	for _, cut := range f.cuts.pending {
		f.log.Warn("connections of applications were cut while they waited for a response",
			"connections", cut.Connections, "cause", cut.Cause,
			"next_step", "look for rows that an application has stored twice")
		if f.cfg.Cut != nil {
			f.cfg.Cut(cut)
		}
	}
	f.cuts.pending = nil
}
