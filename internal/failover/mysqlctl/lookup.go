package mysqlctl

import (
	"net/netip"
	"time"

	"kingbus/internal/mysql/instance"
)

// deadResolver is how long a server may take to look up the name of a node. Its system waits 5 s for a dead resolver.
const deadResolver = 6 * time.Second

// LookupTime returns how much longer a channel may take to connect, because it may still look up a name.
func LookupTime(channel instance.Channel) time.Duration {
	_, err := netip.ParseAddr(channel["Source_Host"])
	if err == nil || channel["Replica_IO_Running"] == "Yes" || channel["Last_IO_Error"] != "" {
		return 0
	}
	return deadResolver
}

// overdue reports whether a channel has had its time to connect. end does not include a look-up.
func overdue(channel instance.Channel, end time.Time) bool {
	return time.Since(end) > LookupTime(channel)
}
