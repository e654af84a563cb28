package console

import (
	"cmp"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/port/primaryproxy"
)

const (
	// connectionsAge is how long the connections are cached. For a new list, each node logs in at the source.
	connectionsAge = 5 * time.Second
	// How many hosts and connections the page lists.
	pageHosts, pageConnections = 50, 100
)

// applicationsPage is what `kingbus source connections` lists, with sums.
type applicationsPage struct {
	freshness
	Address string               // as typed
	Invalid string               // what is wrong with it
	Port    *primaryproxy.Status // of this node
	Nodes   []api.NodeConnections
	// Listens means that some node has primary-listen. Partial means that some connections are unknown.
	Listens, Partial bool
	// Hosts and Connections are the first ones of AllHosts and Matching.
	Hosts              []clientHost
	Connections        []connection
	AllHosts, Matching int
	Command            string
}

type clientHost struct {
	Host        string
	Connections int
	IdleSeconds float64 // the least of its connections
	Outside     bool
}

type connection struct {
	primaryproxy.Connection
	Node        string
	OpenSeconds float64
}

// Applications shows the connections on primary-listen of all nodes, or those with ?address.
func (c *Console) Applications(w http.ResponseWriter, r *http.Request) error {
	v := view{Title: "Applications"}
	if c.api.Visitor(r).LoggedIn {
		st := c.api.Status()
		p := applicationsPage{Address: strings.TrimSpace(r.URL.Query().Get("address")), Port: st.Port}
		if filter, err := api.ConnectionFilterOf(url.Values{"address": {p.Address}}); err != nil {
			p.Invalid, v.status = err.Error(), http.StatusBadRequest
		} else {
			got := c.connections.get(r.Context())
			p.fill(got.value, filter)
			p.freshness, v.reload = got.freshness, got.Pending()
			p.Command = c.command(append([]string{"source", "connections"}, option("address", p.Address)...)...)
		}
		v.Node, v.Page = st.Cluster.Name, p
	}
	return c.html(w, r, "applications", v)
}

func (p *applicationsPage) fill(list api.Connections, filter api.ConnectionFilter) {
	filter.Limit = api.MaxConnections
	var all []connection
	for _, n := range list.Nodes {
		p.Listens = p.Listens || n.Listens
		p.Partial = p.Partial || n.Error != "" || n.Matching > len(n.Connections)
		for _, c := range filter.Apply(n.Connections).Connections {
			all = append(all, connection{c, n.Node, list.Now.Sub(c.Since).Seconds()})
		}
	}
	slices.SortStableFunc(all, func(a, b connection) int { return a.Since.Compare(b.Since) })
	hosts := hostsOf(all)
	p.Nodes, p.AllHosts, p.Matching = list.Nodes, len(hosts), len(all)
	p.Hosts, p.Connections = hosts[:min(len(hosts), pageHosts)], all[:min(len(all), pageConnections)]
}

// hostsOf returns the hosts of the clients, the one with the most connections first.
func hostsOf(all []connection) []clientHost {
	hosts := map[string]clientHost{}
	for _, c := range all {
		name, _, _ := net.SplitHostPort(c.Client) // it is the address of a socket
		h, seen := hosts[name]
		if !seen {
			h.IdleSeconds = c.IdleSeconds
		}
		hosts[name] = clientHost{name, h.Connections + 1, min(h.IdleSeconds, c.IdleSeconds), h.Outside || c.Outside}
	}
	return slices.SortedFunc(maps.Values(hosts), func(a, b clientHost) int {
		return cmp.Or(cmp.Compare(b.Connections, a.Connections), cmp.Compare(a.Host, b.Host))
	})
}
