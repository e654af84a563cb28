package rig

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"

	"kingbus/test/kit/zones"
)

// StartResolvers runs a DNS server on each of some hosts. Programs that start later ask them, in that order, for the
// names of all hosts.
func (h *Hosts) StartResolvers(on ...string) {
	h.t.Helper()
	var resolvers sync.WaitGroup
	h.t.Cleanup(resolvers.Wait)
	config := "search .\n"
	for _, name := range on {
		host := h.All[name]
		socket, err := inHost(host, func() (net.PacketConn, error) {
			return net.ListenPacket("udp", host.Address+":53")
		})
		if err != nil {
			h.t.Fatal(err)
		}
		h.t.Cleanup(func() { _ = socket.Close() }) // it has no data to lose
		resolvers.Go(func() { zones.Resolve(socket, h.resolve) })
		config += "nameserver " + host.Address + "\n"
	}
	file := filepath.Join(h.t.TempDir(), "resolv.conf")
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		h.t.Fatal(err)
	}
	for _, host := range h.All {
		host.resolvers = file
	}
}

// DenyNames makes the resolvers say that no name exists, as one does that belongs to another site.
func (h *Hosts) DenyNames() (repair func()) {
	h.denied.Store(true)
	return func() { h.denied.Store(false) }
}

func (h *Hosts) resolve(name string) netip.Addr {
	if h.denied.Load() {
		return netip.Addr{}
	}
	return h.LookUp(name)
}

// LookUp returns the present address of a host, or the zero value. It may be called from any goroutine.
func (h *Hosts) LookUp(name string) netip.Addr {
	host := h.All[name]
	if host == nil {
		return netip.Addr{}
	}
	address := netip.MustParseAddr(host.Address)
	if host.moved.Load() {
		return address.Next()
	}
	return address
}

// Move gives a host another address, which the resolvers know at once. Its connections go silent. The next call
// moves the host back.
func (h *Hosts) Move(name string) {
	h.t.Helper()
	host := h.All[name]
	host.moved.Store(!host.moved.Load())
	h.must(fmt.Sprintf("address flush dev eth0\naddress add %s/24 dev eth0\nroute replace default via %s\n",
		h.LookUp(name), netip.MustParseAddr(host.Address).Prev()), "ip", "-n", host.space, "-batch", "-")
}
