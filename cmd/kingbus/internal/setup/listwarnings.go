package setup

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"net/url"
	"slices"
	"strconv"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/cmd/kingbus/internal/operate"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
)

// An access list can be valid, and still match nothing. These functions compare a new list with the running system.

// warnOfNetworks warns if a new value of primary-networks shuts out applications.
func warnOfNetworks(ctx context.Context, c *cli.Client, w io.Writer, value string) {
	networks, _ := input.ParseNetworks(value) // the change reports a wrong value
	if len(networks) == 0 {
		return
	}
	list, _, err := api.OpListConnections.Text(ctx, c.Client, url.Values{"limit": {strconv.Itoa(api.MaxConnections)}})
	if err == nil {
		err = operate.Unlisted(list)
	}
	for _, doubt := range networkDoubts(networks, list) {
		fmt.Fprintln(w, "warning:", doubt)
	}
	if err != nil {
		fmt.Fprintln(w, "warning: it is unknown whether primary-networks admits all connected applications:", err)
	}
}

// networkDoubts does not use Connection.Outside, because other nodes may not have applied the change yet.
func networkDoubts(networks input.Networks, list api.Connections) (doubts []string) {
	for _, n := range networks {
		if ip := n.Addr().AsSlice(); n.IsSingleIP() && ip[len(ip)-1] == 0 {
			doubts = append(doubts, n.Addr().String()+" is one address. For a network, add its prefix length, "+
				"as in 10.0.1.0/24")
		}
	}
	var hosts []string
	for _, node := range list.Nodes {
		for _, c := range node.Connections {
			if from, err := netip.ParseAddrPort(c.Client); err == nil && !networks.Contains(from.Addr()) {
				hosts = append(hosts, from.Addr().String())
			}
		}
	}
	if len(hosts) == 0 {
		return doubts
	}
	slices.Sort(hosts)
	return append(doubts, "connected applications are outside primary-networks: "+
		cli.Printable(input.Some(slices.Compact(hosts), 5))+
		". Their next connection gets error 1130. `kingbus source connections` lists them")
}
