package input

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// maxNetworks limits a list of networks.
const maxNetworks = 256

// Networks is a list of IP networks.
type Networks []netip.Prefix

// ParseNetworks reads addresses and networks in CIDR notation, separated by commas or spaces. The word "all" means
// 0.0.0.0/0,::/0.
func ParseNetworks(text string) (list Networks, err error) {
	for word := range strings.FieldsSeq(strings.ReplaceAll(Unquote(text), ",", " ")) {
		if strings.EqualFold(word, "all") {
			list, word = append(list, netip.PrefixFrom(netip.IPv4Unspecified(), 0)), "::/0"
		}
		network, err := netip.ParsePrefix(word)
		if ip, notIP := netip.ParseAddr(strings.Trim(word, "[]")); notIP == nil {
			if ip.IsUnspecified() { // as a network, it would have no client
				return nil, fmt.Errorf("no client has the address %s. For all clients, give 0.0.0.0/0,::/0", ip)
			}
			network, err = ip.Prefix(ip.BitLen())
		}
		if err != nil {
			return nil, fmt.Errorf("%.64q is no IP address, and no network such as 10.0.1.0/24 or fd00::/8. "+
				"Host names and wildcards are not supported", word)
		}
		const mapping = 96 // the bits of ::ffff:0:0
		if ip := network.Addr(); ip.Is4In6() && network.Bits() >= mapping {
			network = netip.PrefixFrom(ip.Unmap(), network.Bits()-mapping)
		}
		if list = append(list, network.Masked()); len(list) > maxNetworks {
			return nil, fmt.Errorf("the list has more than %d networks: use wider ones", maxNetworks)
		}
	}
	return list, nil
}

// Contains reports whether one of the networks has an address.
func (l Networks) Contains(ip netip.Addr) bool {
	ip = ip.Unmap().WithZone("") // a listener for both protocols shows IPv4 clients as ::ffff:a.b.c.d
	return slices.ContainsFunc(l, func(network netip.Prefix) bool { return network.Contains(ip) })
}

// String returns the list as ParseNetworks reads it.
func (l Networks) String() string {
	words := make([]string, len(l))
	for i, network := range l {
		words[i] = network.String()
	}
	return strings.Join(words, ",")
}
