package primaryproxy

import (
	"maps"
	"net"
	"slices"
	"time"
)

// TCP gives a connection up only minutes after its path has failed, and the session keeps its locks meanwhile.
// TCP_USER_TIMEOUT would also end a client that only reads slowly. So the node looks at the kernel's counters.
const (
	// DeadEvery is the time between two calls of CloseDead.
	DeadEvery = 2 * time.Second
	// A path is dead if it has acknowledged none of at least deadTries packets within deadTime.
	deadTime, deadTries = 9 * time.Second, 3
)

// keepAlive makes an idle connection send packets. The kernel itself gives up as late as with Go's defaults.
func (c *connection) keepAlive() {
	often := net.KeepAliveConfig{Enable: true, Idle: 8 * time.Second, Interval: time.Second, Count: 127}
	_ = c.client.SetKeepAliveConfig(often) // otherwise, the default probes find it later
	_ = c.server.SetKeepAliveConfig(often)
}

// outage measures how long the peer of a socket has acknowledged nothing that was sent again.
type outage struct{ since time.Time }

// dead takes the result of unacknowledged.
func (o *outage) dead(now time.Time, tries int, silence time.Duration) bool {
	switch {
	case tries == 0:
		o.since = time.Time{}
	case o.since.IsZero() || silence < now.Sub(o.since):
		o.since = now
	}
	return tries >= deadTries && now.Sub(o.since) >= deadTime
}

// CloseDead closes the connections whose path to the client or to the source has failed. One goroutine calls it.
func (f *Forwarder) CloseDead() {
	f.mu.Lock()
	open := slices.Collect(maps.Keys(f.open))
	f.mu.Unlock()
	now := time.Now()
	for _, c := range open {
		if !c.probed { // short connections save these system calls
			c.probed = true
			c.keepAlive()
		}
		for i, end := range []*net.TCPConn{c.client, c.server} {
			if tries, silence := unacknowledged(end); !c.outages[i].dead(now, tries, silence) {
				continue
			}
			_ = c.server.SetDeadline(now) // relay then drops the session
			_ = c.client.SetDeadline(now)
			c.resetIfStale()
			if end == c.server {
				f.counts.failed.Store(true)
			}
			if firstInMinute(&f.deadWarned) {
				f.log.Warn("closing connections of applications whose network path has failed",
					"address", end.RemoteAddr().String(), "next_step", "check the network to that address")
			}
		}
	}
}
