package rejoin

import (
	"errors"
	"fmt"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/instance"
)

// checkRelayLog refuses to discard an unreadable relay log that kingbus cannot replace.
func (j *Rejoiner) checkRelayLog(name string, st instance.State) error {
	if !st.Channel.Own() || !st.Channel.RelayLogUnreadable() {
		return nil
	}
	if fleet.NeedsCopy(j.fleet.Stream.Status(), st.Executed) {
		return roster.CopyAdvice(name, st.MariaDB(), errors.New("the nodes refuse a replica with its GTIDs. "+
			"Its unreadable relay log can have transactions that kingbus lacks, so save those files"))
	}
	if err := j.fleet.CanRefetch(st); err != nil {
		return fmt.Errorf("it cannot read its relay log, and a rejoin would discard that log, but %w. Save the files, "+
			"and apply what mysqlbinlog can read of them, or copy the data to it again: "+
			"see docs/errant-transactions.md#rebuild-the-server. "+
			"To discard the log anyway, note its delay, run STOP REPLICA; RESET REPLICA ALL on it, and rejoin it", err)
	}
	return nil
}
