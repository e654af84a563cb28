package verdict

import (
	"fmt"
	"math"
)

// Backlog is what the server that a failover would choose still has to apply.
type Backlog struct {
	Server       string `json:"server"`
	Transactions uint64 `json:"transactions"`
	// Rate is how many of them it has applied in a second. It is missing if it has applied none.
	Rate float64 `json:"rate,omitempty"`
	// Scan is how many bytes of its binlog it reads after the promotion, because of errant transactions.
	Scan uint64 `json:"-"`
}

// scanRate is how many bytes of small events MySQL skips in a second, if they are in the page cache.
const scanRate = 300e6

// Seconds returns the time that the server needs for the backlog. It is infinite if the server applies nothing.
func (b Backlog) Seconds() float64 {
	if b.Transactions == 0 {
		return 0
	}
	return float64(b.Transactions) / b.Rate
}

// Estimate says how long a failover would take if the source's process ended now.
type Estimate struct {
	// Seconds is the time for the detection, the backlog and a binlog scan. If it is missing, Text says why.
	Seconds *float64 `json:"seconds,omitempty"`
	Text    string   `json:"text"`
	// Backlog is missing if the leader has not measured it.
	Backlog *Backlog `json:"backlog,omitempty"`
}

// estimateOf returns nil if kingbus promotes no servers.
func estimateOf(f Facts, v Failover) *Estimate {
	b := f.Backlog
	switch {
	case !f.Managed || f.Follow:
		return nil
	case v.Code == FailoverUnknown:
		return &Estimate{Text: "unknown: this node cannot tell whether a failover would work"}
	case f.Switching || f.Waiting != nil && !f.Waiting.Failed:
		return &Estimate{Text: "unknown: a switchover or failover has begun"}
	case b == nil && f.NoCandidate != "":
		return &Estimate{Text: "unknown: no server is ready to replace the source"}
	case f.Waiting != nil:
		return &Estimate{Text: "unknown: the last failover has failed"}
	case b == nil:
		return &Estimate{Text: "unknown: the leader has not measured a replica yet"}
	case b.Transactions > 0 && b.Rate == 0:
		return &Estimate{Backlog: b, Text: fmt.Sprintf("unknown: %s has a backlog of %d, and has applied no "+
			"transaction within a second. It may apply a large one, or wait for a lock", b.Server, b.Transactions)}
	}
	seconds, after, backlog := 0.0, "your command", "no backlog"
	tried := f.Auto && f.Pause == 0 && f.NoCandidate != "" && v.Obstacle == f.NoCandidate
	if v.Code == FailoverReady || v.Code == FailoverAfterCrash || tried {
		seconds, after = max(f.Detection, f.Delay).Seconds(), "a crash of the source"
		if f.wouldSpareSuspect() {
			seconds = max(seconds, ReturnTime.Seconds())
		}
	}
	wait := b.Seconds()
	if b.Transactions > 0 {
		backlog = fmt.Sprint("a backlog of ", b.Transactions)
	}
	if wait >= 1 { // a shorter backlog ends before the measurement, so its rate is only a lower bound
		backlog = fmt.Sprintf("a backlog of %d, and applies %.0f transactions a second", b.Transactions, b.Rate)
	}
	if b.Scan >= 1e6 {
		wait += float64(b.Scan) / scanRate
		backlog += fmt.Sprintf(", and must read %d MB of binlog because of errant transactions", b.Scan/1e6)
	}
	seconds = math.Round((seconds+wait)*1000) / 1000
	text := fmt.Sprintf("about %.0f s after %s: %s has %s", max(1, seconds), after, b.Server, backlog)
	return &Estimate{Seconds: &seconds, Text: text, Backlog: b}
}
