package verdict

import "fmt"

// LimitAdvice follows the advice to rejoin the old source after Facts.Replaced.
const LimitAdvice = "The command resets the count, also if that server is a replica already. " +
	"The setting failover-limit allows more failovers"

// LimitText describes Replaced.
func (f Facts) LimitText() string {
	if f.Limit <= 1 {
		return "kingbus has already replaced a source within the last hour"
	}
	return fmt.Sprintf("kingbus has reached its limit of %d failovers within the last hour", f.Limit)
}

// DelayText returns the end of a sentence that promises a failover, or "" if there is no delay.
func (f Facts) DelayText() string {
	if f.Stalled && f.Stall.Limit > 0 {
		return ", once a commit has hung for " + f.Stall.Limit.String()
	}
	if f.Delay == 0 || f.Short {
		return ""
	}
	return ", after a delay of " + f.Delay.String()
}

// paused is the obstacle for Facts.Pause. It has no time, because each new text of an obstacle is logged.
const paused = "automatic failover is paused"

// PauseText describes Pause.
func (f Facts) PauseText() string { return paused + " for another " + f.Pause.String() }

// withPause adds the rest of a pause to a failover.
func withPause(v Failover, f Facts) Failover {
	v.PauseSeconds = f.Pause.Seconds()
	switch {
	case v.Obstacle == paused:
		v.Text = blocked(f.PauseText(), "").Text
	case f.Pause > 0 && !f.Follow:
		v.Text += "; " + f.PauseText()
	}
	return v
}
