package detect

import (
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
)

// failoverRetry is the pause after a failover for which no server was ready.
const failoverRetry = 10 * time.Second

// Evidence is what the leader knows about the source when it decides whether the source is lost.
type Evidence struct {
	Linked bool          // the source still sends something
	Since  time.Duration // time since its last sign of life
	// Closed means that the source's side has closed the link without a word, and that it refuses new
	// connections of the leader.
	Closed bool
	// locked means that the source replies to the standby session of a voter that cannot log in.
	locked bool
	// silent is the number of voters without a sign of life from the source. It refuses the connections
	// of some of them.
	voters, silent, refused int
}

// Lost reports whether the source is lost. That takes less time if it was probably killed: its side has
// closed the link without a word, and refuses a majority. Neither is enough. A MySQL server that is being
// stopped refuses new connections at once. Yet it lives for seconds, and when kingbus ends the link, it
// confirms all commits that wait. A firewall or a proxy can refuse connections to a server that works.
func (e Evidence) Lost() bool {
	grace := fleet.MaxSilence
	if e.Closed && 2*e.refused > e.voters {
		grace = closedAfter
	}
	return !e.Linked && !e.locked && e.Since >= grace && 2*e.silent > e.voters
}

// resultTime is how long a command needs to see the result of its switch.
const resultTime = time.Second

// MayFailOver reports whether the leader may begin an automatic failover because the source is lost. last
// is the last switch. now is the leader's clock, which may be wrong. The verdict has the other conditions.
func MayFailOver(last *roster.Switch, now time.Time) bool {
	switch {
	case last == nil || last.Lost():
		return true
	case !last.Ended():
		return false
	case !last.Automatic: // an operator's command must first read why its failover has failed
		return !last.Failover || last.Step != roster.StepFailed || now.Sub(last.Started).Abs() >= resultTime
	}
	return last.Step == roster.StepDone || now.Sub(last.Started).Abs() >= failoverRetry
}
