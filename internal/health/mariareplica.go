package health

import (
	"strings"

	"kingbus/internal/mysql/instance"
)

// Each managed MariaDB starts with semi-sync, because it may have been the source. If it also starts its applier, that
// waits for an acknowledgement, and a shutdown waits for the applier. So its configuration has skip_slave_start, and
// the leader starts replication after it has turned semi-sync off.

// startMark is a comment in init_slave. Without it, skip_slave_start is an operator's way to keep a replica stopped.
const startMark = "/*kingbus-starts*/"

// StartsApplier is the code for a MariaDB replica without MariaStartOptions.
const StartsApplier = "skip_slave_start"

// MariaStartOptions returns the lines of a MariaDB's configuration that leave the start of replication to the leader.
func MariaStartOptions() []string {
	return []string{"skip_slave_start = ON", "init_slave = " + startMark}
}

// LeaderStarts reports whether the settings of a server ask the leader to start its replication.
func LeaderStarts(s instance.State) bool {
	return s.MariaDB() && strings.Contains(s.Variables["init_slave"], startMark)
}

func startsApplier(c *Case) Findings {
	semiSync := c.Source != nil && c.Source.SemiSync
	wouldStart := c.Managed && !c.LeftAlone && c.Channel.Own()
	return when(semiSync && wouldStart && c.MariaDB() && !LeaderStarts(c.State), StartAdvice(c.State))
}

// StartAdvice returns the finding for a MariaDB without MariaStartOptions.
func StartAdvice(s instance.State) Finding {
	next := "keep your own statements in init_slave after the comment"
	if len(s.Others) > 0 {
		next += ". Its named channels then need START ALL SLAVES after each start"
	}
	return Finding{
		ID: StartsApplier, Config: MariaStartOptions(), Next: next, Goals: []Goal{Failover},
		Text: "after each start as a replica, its shutdown can hang until the leader has turned semi-sync off",
	}
}
