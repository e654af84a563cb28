package health

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// proxyNetworks sets the variable, and the hosts of the nodes. A name has no address.
func proxyNetworks(value string, hosts ...string) func(*site) {
	return func(s *site) {
		s.it.Variables[ProxyNetworks] = value
		for _, host := range hosts {
			node := NodeAddress{Host: host}
			if ip, err := netip.ParseAddr(host); err == nil {
				node.IPs = append(node.IPs, ip)
			}
			s.Nodes = append(s.Nodes, node)
		}
	}
}

func TestProxyNetworks(t *testing.T) {
	for _, tc := range []struct{ value, nodes, want string }{
		{"10.0.0.0/24", "10.0.0.1 10.0.1.1 k3", ") includes the nodes at 10.0.0.1:"},
		{"localhost, ::1 10.0.1.1", "10.0.0.1 10.0.1.1", ") includes the nodes at 10.0.1.1:"},
		{"*", "fd00::1", ") includes the nodes at fd00::1:"},
		{"10.0.9.0/24", "10.0.0.1 k2", "it is unknown whether"},
		{"10.0.9.0/24", "10.0.0.1", ""},
		{"localhost", "127.0.0.1 k2", ""},
		{"", "k1", ""},
	} {
		s := newSite(false)
		proxyNetworks(tc.value, strings.Fields(tc.nodes)...)(s)
		got := slices.DeleteFunc(s.judge(t), func(f Finding) bool { return f.ID != ProxyNetworks }).Line()
		if !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%q with the nodes %s: got %q", tc.value, tc.nodes, got)
		}
	}
}
