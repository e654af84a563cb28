package operations

import (
	"slices"
	"testing"
	"time"

	"kingbus/test/kit/zones"
)

// layout says where the servers of a site run, and which faults it gets. Each node has the host of its name.
type layout struct {
	name        string
	serverHosts []string // in the order of serverNames
	hazards     []hazard
	needs       func(*testing.T) // declares what the faults need besides disks; optional
}

var (
	threeMachines = layout{"three", nodeNames[:2], sharedHazards, nil}
	fiveMachines  = layout{"five", serverNames, hazards, nil}
)

var anyServer = []role{source, replica}

// sharedHazards hit a server together with the node on its host, or one of them beside the other.
var sharedHazards = []hazard{
	{name: "power loss with the leader", roles: anyServer, setUp: (*trial).leadHere, hit: (*trial).cutPower},
	{name: "power loss with a follower", roles: anyServer, setUp: (*trial).leadApart, hit: (*trial).cutPower},
	{name: "power dip with the leader", roles: theSource, setUp: (*trial).leadHere, hit: dip(2 * time.Second)},
	{name: "power dip with a follower", roles: theSource, setUp: (*trial).leadApart, hit: dip(7 * time.Second)},
	{name: "cut off with the leader", roles: anyServer, setUp: (*trial).leadHere, hit: (*trial).cutOff},
	{name: "cut off with a follower", roles: anyServer, setUp: (*trial).leadApart, hit: (*trial).cutOff},
	{name: "link flaps with the leader", roles: theSource, setUp: (*trial).leadHere, hit: (*trial).flap},
	{name: "crash beside the leader", roles: theSource, setUp: (*trial).leadHere, hit: (*trial).crash},
	{name: "own disk hangs", roles: []role{leader}, hit: onDisk((*zones.Disk).Hang)},
	{
		name: "all disks hang with the leader", roles: theSource, pages: source,
		setUp: both((*trial).leadHere, (*trial).replaceStalled), hit: (*trial).hangAllDisks,
	},
}

// replaceStalled turns failover-stalled on, so that writes must go on. MariaDB only gets the alert.
func (r *trial) replaceStalled(m *machine) {
	if m.server.Server.Flavour.MariaDB() {
		return
	}
	n := r.machines[nodeNames[2]].node
	n.Insist("config", "set", "failover-stalled=15s")
	n.Insist("server", "rejoin", r.replica.name) // otherwise, the failover of an earlier case would prevent this one
	r.later(func() { n.Insist("config", "set", "failover-stalled=0") })
	r.pages = ""
}

// hangAllDisks is a storage controller that hangs.
func (r *trial) hangAllDisks(m *machine) {
	for _, each := range r.onHostsOf([]*machine{m}) {
		onDisk((*zones.Disk).Hang)(r, each)
	}
}

// leadHere makes the node on the host of a server the leader.
func (r *trial) leadHere(m *machine) { r.lead(m.host) }

// leadApart makes the node without a server the leader.
func (r *trial) leadApart(*machine) { r.lead(nodeNames[2]) }

func (r *trial) lead(name string) {
	if r.leader.name != name {
		r.leader.node.Insist("node", "transfer", name)
	}
}

// onHostsOf returns all that runs on the hosts of some nodes or servers.
func (x *site) onHostsOf(some []*machine) (all []*machine) {
	for _, m := range x.machines {
		if slices.ContainsFunc(some, func(other *machine) bool { return other.host == m.host }) {
			all = append(all, m)
		}
	}
	return all
}
