package api

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/port/primaryproxy"
)

// OpListConnections lists the connections of applications.
var OpListConnections = read[Connections]("GET /api/v1/source/connections", "listConnections", MayLook,
	"The connections that primary-listen of each node forwards to the source",
	query([]Parameter{
		{"address", "", false, "Only connections with this HOST, HOST:PORT or :PORT, as `client` or as `seen_as`"},
		{"limit", uint64(DefaultConnections), false, "At most so many connections of each node, up to 10,000"},
	}))

// The default and the maximum of ConnectionFilter.Limit.
const (
	DefaultConnections = 1000
	MaxConnections     = 10_000
)

// Connections lists the forwarded connections of a cluster.
type Connections struct {
	// Now is the clock of the node that answers.
	Now   time.Time         `json:"now"`
	Nodes []NodeConnections `json:"nodes"`
}

// NodeConnections lists the forwarded connections of one node.
type NodeConnections struct {
	Node string `json:"node"`
	// Error is why the connections of the node are unknown.
	Error string `json:"error,omitempty"`
	// Listens means that the node has primary-listen.
	Listens bool `json:"listens"`
	// Doubt is why the source's process list may show other addresses than `seen_as`.
	Doubt string `json:"doubt,omitempty"`
	// Matching counts the connections that match the filter. Connections has the oldest ones, up to the limit.
	Matching    int                       `json:"matching"`
	Connections []primaryproxy.Connection `json:"connections,omitempty"`
}

// ConnectionFilter selects connections. Nodes send it to each other, so the names in JSON must not change.
type ConnectionFilter struct {
	Host  string `json:"host,omitempty"`
	Port  string `json:"port,omitempty"`
	Limit int    `json:"limit"`
}

// ConnectionFilterOf reads the query of OpListConnections. An error begins with the name of the parameter.
func ConnectionFilterOf(q url.Values) (f ConnectionFilter, err error) {
	f.Limit = DefaultConnections
	if text := q.Get("limit"); text != "" {
		if f.Limit, err = strconv.Atoi(text); err != nil || f.Limit < 1 || f.Limit > MaxConnections {
			return f, fmt.Errorf("limit: %.32q is not a number from 1 to %d", text, MaxConnections)
		}
	}
	address := strings.TrimSpace(q.Get("address"))
	f.Host, f.Port = splitAddress(address)
	const longestName = 255
	_, err = strconv.ParseUint(f.Port, 10, 16)
	if f.Port != "" && err != nil || len(f.Host) > longestName || strings.ContainsAny(f.Host, "/*@, ") {
		return f, fmt.Errorf("address: %.64q is not HOST, HOST:PORT or :PORT", address)
	}
	return f, nil
}

// splitAddress also accepts an address without a port, and IPv6 without brackets, as in a process list.
func splitAddress(address string) (host, port string) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host = strings.Trim(address, "[]")
		if _, err := netip.ParseAddr(host); err != nil && strings.Contains(host, ":") {
			cut := strings.LastIndex(host, ":")
			host, port = host[:cut], host[cut+1:]
		}
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		host = ip.Unmap().String()
	}
	return host, port
}

// Apply returns the result for all connections of a node.
func (f ConnectionFilter) Apply(all []primaryproxy.Connection) (out NodeConnections) {
	matches := func(address string) bool {
		host, port := splitAddress(address)
		return (f.Host == "" || strings.EqualFold(f.Host, host)) && (f.Port == "" || f.Port == port) ||
			f.Port == "" && f.Host == address // ::1:4242 is also an address without a port
	}
	for _, c := range all {
		if !matches(c.Client) && !matches(c.SeenAs) {
			continue
		}
		out.Matching++
		if out.Matching <= f.Limit {
			out.Connections = append(out.Connections, c)
		}
	}
	return out
}
