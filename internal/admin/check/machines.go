package check

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"kingbus/internal/base/lookup"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/settings/variable"
)

// AsLocalhost is the code for a node whose clients reach a server from a loopback address.
const AsLocalhost = "clients_as_localhost"

// Machine is what a node has found out about its machine.
type Machine struct {
	// Boot identifies the running kernel, which containers share. It is "" if it is unknown.
	Boot string `json:"boot,omitempty"`
	// Shares names the servers that have files on the file system of the node's data directory.
	Shares []string `json:"shares,omitempty"`
	// Setup is nil if the node does not run under systemd, cannot ask it, or is older.
	Setup *Setup `json:"setup,omitempty"`
}

// loopback adds the servers that would take the clients of a node for local ones.
func (f *findings) loopback(v Voter) {
	if len(v.Loopback) == 0 {
		return
	}
	harm := "Forwarded reads there use accounts for localhost"
	if v.Forwards {
		harm = "While that server is the source, any client of this node can log in to accounts for localhost, " +
			"and accounts for the network are refused"
	}
	f.warn(health.Finding{
		ID: "clients_as_localhost", About: health.AboutNode, Name: v.Name, Brief: "makes clients localhost",
		Text:    "its clients reach " + strings.Join(v.Loopback, ", ") + " from a loopback address. " + harm,
		Command: "kingbus config set loopback-clients=" + variable.LoopbackAvoid,
		Next: "first let the accounts of applications and of kingbus log in from the " +
			"network address of this node. The command closes the forwarded connections that use loopback",
	})
}

// machines adds what the nodes share with each other, and with servers. If the source and all nodes have loopback
// addresses, the operator has chosen one machine, as for a trial. The findings are then only remarks.
func (f *findings) machines(c Cluster) {
	remote := func(address string) bool {
		host, _, _ := net.SplitHostPort(address) // a single node may have no address
		return host != "" && !lookup.IsLoopback(host)
	}
	effect := health.Remark
	if remote(c.Source) ||
		slices.ContainsFunc(c.Members, func(m cluster.MemberStatus) bool { return remote(m.Address) }) {
		effect = 0
	}
	voters, byBoot := 0, map[string][]string{}
	var shared []string
	for _, m := range c.Members {
		machine := c.Servers.Machines[m.Name]
		if !m.Learner {
			voters++
			byBoot[machine.Boot] = append(byBoot[machine.Boot], m.Name)
		}
		if len(machine.Shares) > 0 {
			shared = append(shared, "node "+m.Name+" with "+strings.Join(machine.Shares, " and "))
		}
	}
	for _, boot := range slices.Sorted(maps.Keys(byBoot)) {
		if names := byBoot[boot]; boot != "" && voters > 2 && 2*len(names) >= voters { // see also few_nodes
			f.warn(health.Finding{
				ID: "majority_on_one_machine", Effects: effect,
				Text: fmt.Sprintf("%d of %d voters run on one machine: %s. If it is lost, no failover happens, and "+
					"commits wait with semi-sync", len(names), voters, someOf(names)),
				Next: "give each voter its own machine: see docs/add-machine.md#replace-only-a-node",
			})
		}
	}
	if len(shared) > 0 {
		f.warn(health.Finding{
			ID: "shared_file_system", Effects: effect,
			Text: "a node shares its file system with a server, so either one can fill it for both: " + someOf(shared),
			Next: "mount a separate disk or volume at the node's data-dir: see docs/machines.md",
		})
	}
}

// closedPorts adds the nodes whose primary-listen lacks its networks.
func (f *findings) closedPorts(nodes []Voter) {
	for _, v := range nodes {
		if v.Closed {
			f.warn(health.Finding{
				ID: "port_closed", About: health.AboutNode, Name: v.Name, Brief: "admits no applications",
				Text:    "primary-listen refuses all connections, because primary-networks is not set",
				Command: "kingbus config set primary-networks=NETWORKS",
				Next: "NETWORKS are those of your applications, like 10.0.1.0/24. To admit everybody, " +
					"give 0.0.0.0/0,::/0",
			})
		}
	}
}
