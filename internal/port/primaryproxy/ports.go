package primaryproxy

import (
	"maps"
	"net"
	"slices"
	"time"
)

// Ports returns the local ports of the open connections, in ascending order. The source shows them in its process
// list. The port of the listener is among them, which no other connection can have.
func (f *Forwarder) Ports() (ports []uint16) {
	f.mu.Lock()
	for c := range f.open {
		for _, end := range []net.Conn{c.client, c.server} {
			if local, ok := end.LocalAddr().(*net.TCPAddr); ok {
				ports = append(ports, local.AddrPort().Port())
			}
		}
	}
	f.mu.Unlock()
	slices.Sort(ports)
	return slices.Compact(ports)
}

// Connection is a forwarded connection. Nodes send it to each other, so the names in JSON must not change.
type Connection struct {
	// Client is the address of the application, as host:port.
	Client string `json:"client"`
	// SeenAs is the address of the connection in the source's process list.
	SeenAs string `json:"seen_as"`
	// Since is when the node connected to the source. IdleSeconds is the time since either side sent data.
	Since       time.Time `json:"since"`
	IdleSeconds float64   `json:"idle_seconds"`
	// Outside means that primary-networks no longer admits the client.
	Outside bool `json:"outside,omitempty"`
}

// Connections returns the connections that have a session at the source, the oldest first. SeenAs is the node's end
// of the connection to the source.
func (f *Forwarder) Connections() []Connection {
	f.mu.Lock()
	open := slices.Collect(maps.Keys(f.open))
	f.mu.Unlock()
	open = slices.DeleteFunc(open, func(c *connection) bool { return c.sessionEnded.Load() })
	slices.SortFunc(open, func(a, b *connection) int { return a.since.Compare(b.since) })
	list := make([]Connection, len(open))
	for i, c := range open {
		list[i] = Connection{
			Client: addressOf(c.client.RemoteAddr()).String(), SeenAs: addressOf(c.server.LocalAddr()).String(),
			Since: c.since.UTC(), IdleSeconds: c.lane.idle().Seconds(), Outside: !f.admits(c.client),
		}
	}
	return list
}
