package source

import (
	"fmt"
	"strconv"
	"time"

	"kingbus/internal/mysql/wire"
)

// A request for the binlog makes MariaDB end the earlier dump with the same server id. If that dump is a
// semi-sync replica that sends nothing, MariaDB deadlocks: kill_zombie_dump_threads waits in
// Ack_receiver::remove_slave for a thread that only data on the old connection can wake. The server then
// completes no commit and no login. A frozen leader, a lost machine or a hanging proxy leaves such a dump.
// Seen with 11.8.9.
//
// KILL closes the connection, which wakes that thread. A named lock shows which connection to kill.

// lockSeconds limits the wait for the end of the earlier link.
const lockSeconds = 2

// replaceLink ends the connection of the cluster's earlier link to a MariaDB, and marks this connection
// for the next link. It ignores refusals: the earlier link may have just ended, or belong to another account.
func (t *talk) replaceLink(serverID uint32) error {
	lock := fmt.Sprintf("'kingbus-link-%d'", serverID)
	holder, _, err := t.value("SELECT IS_USED_LOCK(" + lock + ")")
	if id, bad := strconv.ParseUint(holder, 10, 64); err == nil && bad == nil {
		err = t.set(fmt.Sprintf("KILL CONNECTION %d", id))
	}
	if err == nil || wire.Alive(err) {
		err = t.set(fmt.Sprintf("DO GET_LOCK(%s, %d)", lock, lockSeconds))
	}
	if wire.Alive(err) {
		return nil
	}
	return err
}

// silence returns hook.Link.Silence. Heartbeats come sooner, and EndSilent ends the link later.
func silence(f *facts, p plan, heartbeat time.Duration) time.Duration {
	_, kingbus := f.variables[kingbusVariable]
	if !f.maria || kingbus || p.byDomain || len(f.files) > 0 && f.files[len(f.files)-1].name == p.at.File {
		return 0
	}
	return min(heartbeat, signEvery) * 3 / 2
}
