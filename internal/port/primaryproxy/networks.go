package primaryproxy

import (
	"net"
	"net/netip"
)

// admits reports whether Config.Allowed admits a client.
func (f *Forwarder) admits(client net.Conn) bool {
	return f.cfg.Allowed == nil || f.cfg.Allowed(addressOf(client.RemoteAddr()).Addr())
}

// addressOf returns a TCP address, with IPv4 in its short form.
func addressOf(a net.Addr) netip.AddrPort {
	tcp, _ := a.(*net.TCPAddr)
	at := tcp.AddrPort() // zero for nil
	return netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
}
