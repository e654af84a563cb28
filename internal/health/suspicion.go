package health

import (
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/health/distrust"
)

// SuspectedCorruption is the code for a server whose last copy for a backup was corrupt. It forbids nothing, because
// the disk or the memory of the backup machine can be the cause too.
const SuspectedCorruption = "suspected_corruption"

// suspectedCorruption returns nothing once an operator has accepted the finding. The next corrupt copy has another
// ID, so it counts again.
func suspectedCorruption(c *Case) Findings {
	var s distrust.Record // its Server is the name under which the backup machine reaches the server
	for _, r := range c.Records {
		if r.Reason == distrust.Corrupt && r.Found.After(s.Found) {
			s = r
		}
	}
	if s.Origin == "" {
		return nil
	}
	f := Finding{
		ID: SuspectedCorruption, Server: c.Name, Detail: s.Origin, Acceptable: true,
		Text: "its files may be corrupt, because a backup found corrupt data in its copy at " +
			s.Found.UTC().Format(time.DateTime) + " UTC. Failovers and rebuilds prefer other servers",
	}
	repair := "replace its data with `" + c.rejoin() + " --rebuild --force-copy`"
	if c.MariaDB() {
		repair = "replace its data with a backup, as in docs/errant-transactions.md"
	}
	if c.Source == nil {
		repair = "switch over to another server, and then " + repair
	}
	f.Next = repair + ". The finding ends when `kingbus backup create --from " + input.Shell(s.Server) +
		"` succeeds on the backup machine. If that machine was the cause, run `" + f.AcceptCommand() + "`"
	return when(!c.Accepted.Covers(f), f)
}
