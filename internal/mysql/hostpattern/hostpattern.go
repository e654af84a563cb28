// Package hostpattern matches clients against the host part of an account, as MySQL does.
package hostpattern

import (
	"cmp"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// Pattern is a parsed host pattern.
type Pattern struct {
	text    string
	network netip.Prefix // a network
	like    bool         // a text that may have wildcards
}

// Parse parses a host pattern. A network has a mask, or a prefix length as in MySQL 8.0.23 and
// later.
func Parse(s string) (Pattern, error) {
	h := Pattern{text: strings.ToLower(s), like: strings.ContainsAny(s, "%_")}
	address, mask, ok := strings.Cut(s, "/")
	if !ok {
		return h, nil
	}
	bad := fmt.Errorf("%.64q is not a network like 192.0.2.0/255.255.255.0 or 192.0.2.0/24", s)
	addr, err := netip.ParseAddr(address)
	if err != nil {
		return h, bad
	}
	bits, err := strconv.Atoi(mask)
	if m, merr := netip.ParseAddr(mask); merr == nil && m.Is4() && addr.Is4() {
		b := m.As4()
		n := uint32(b[0])<<24 | uint32(b[1])<<16 | uint32(b[2])<<8 | uint32(b[3])
		for bits, err = 0, nil; bits < 32 && n&(1<<31) != 0; bits++ {
			n <<= 1
		}
		if n != 0 {
			return h, bad
		}
	}
	if err != nil {
		return h, bad
	}
	h.network = netip.PrefixFrom(addr, bits)
	if !h.network.IsValid() || h.network.Masked() != h.network {
		return h, bad
	}
	h.like = false
	return h, nil
}

// Matches reports whether the pattern admits a client with an IP address or a host name.
func (h Pattern) Matches(address string) bool {
	addr, _ := netip.ParseAddr(address) // invalid for a name
	addr = addr.Unmap().WithZone("")
	switch {
	case h.network.IsValid():
		return h.network.Contains(addr)
	case h.text == "localhost":
		return addr.IsLoopback() || address == h.text
	case h.like:
		return like(h.text, strings.ToLower(address)) || addr.Is4() && like(h.text, addr.String())
	}
	if own, err := netip.ParseAddr(h.text); err == nil {
		return own.Unmap() == addr
	}
	return h.text == strings.ToLower(address)
}

// like matches text against a pattern with % and _. Its time is proportional to the product of both
// lengths.
func like(pattern, s string) bool {
	star, from := -1, 0
	p := 0
	for i := 0; i < len(s); {
		switch {
		case p < len(pattern) && pattern[p] == '%':
			star, from = p, i
			p++
		case p < len(pattern) && (pattern[p] == '_' || pattern[p] == s[i]):
			p++
			i++
		case star >= 0:
			from++
			p, i = star+1, from
		default:
			return false
		}
	}
	return strings.Trim(pattern[p:], "%") == ""
}

// Compare orders hosts, the most specific first (ACL_compare in sql/auth/sql_auth_cache.cc):
// addresses, then networks by size, then patterns by the position of the first wildcard.
func (h Pattern) Compare(o Pattern) int {
	rank := func(h Pattern) (int, int) {
		switch {
		case h.network.IsValid():
			return 1, -h.network.Bits()
		case h.like:
			return 2, -strings.IndexAny(h.text, "%_")
		}
		return 0, 0
	}
	a, n := rank(h)
	b, m := rank(o)
	return cmp.Or(
		cmp.Compare(a, b),
		cmp.Compare(n, m),
		cmp.Compare(len(o.text), len(h.text)),
		cmp.Compare(h.text, o.text),
	)
}

// Numeric reports whether the pattern is about IP addresses, as opposed to host names.
func (h Pattern) Numeric() bool {
	return strings.Contains(h.text, ":") || strings.Trim(h.text, "0123456789./%_") == ""
}
