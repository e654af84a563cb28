package health

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/dialer"
)

// This file has the rules that concern primary-listen.

// LowQuota is the code for an account that cannot spare the session with which a port checks responses.
const LowQuota = "max_user_connections"

// ProxyNetworks is the variable with the networks whose clients may tell a MariaDB their address.
const ProxyNetworks = "proxy_protocol_networks"

// NodeAddress has the IP addresses of a node's host. There are none if they are unknown.
type NodeAddress struct {
	Host string
	IPs  []netip.Addr
}

func lowQuota(c *Case) Findings {
	return when(c.Quota > 0 && c.Quota < dialer.Quota && c.Managing, Finding{
		Text:  fmt.Sprintf("max_user_connections of %s is %d, and kingbus needs %d", c.Account, c.Quota, dialer.Quota),
		SQL:   c.ofAccount(fmt.Sprintf("ALTER USER %s WITH MAX_USER_CONNECTIONS %d", c.Account, dialer.Quota)),
		Goals: []Goal{NoLoss, Failover},
	})
}

func trustsNodes(c *Case) Findings {
	value := c.Variables[ProxyNetworks]
	var trusted input.Networks
	for _, word := range strings.Fields(strings.ReplaceAll(value, ",", " ")) {
		if word == "*" {
			word = "0.0.0.0/0,::/0"
		}
		some, _ := input.ParseNetworks(word) // "localhost" is the Unix socket, which no node uses
		trusted = append(trusted, some...)
	}
	var included, unknown []string
	for _, node := range c.Nodes {
		if slices.ContainsFunc(node.IPs, trusted.Contains) {
			included = append(included, node.Host)
		} else if len(node.IPs) == 0 {
			unknown = append(unknown, node.Host)
		}
	}
	const harm = "a client of primary-listen can then choose its address, and log in to accounts of other hosts"
	f := Finding{
		Text: fmt.Sprintf("%s (%s) includes the nodes at %s: %s", ProxyNetworks, value,
			strings.Join(slices.Compact(included), ", "), harm),
		Next:   "remove the nodes from it, with SET GLOBAL and in the configuration",
		Detail: value, Goals: Goals(),
	}
	if f.Unknown = len(included) == 0; f.Unknown {
		f.Text = fmt.Sprintf("it is unknown whether %s (%s) includes the nodes at %s: %s", ProxyNetworks, value,
			strings.Join(unknown, ", "), harm)
	}
	return when(len(trusted) > 0 && len(included)+len(unknown) > 0, f)
}
