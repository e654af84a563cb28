package primaryproxy

import (
	"net"
	"slices"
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
