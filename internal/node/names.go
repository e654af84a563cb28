package node

import "net"

// namesInUse returns HOST:PORT of all that this node would need in a failover, or for a forwarded read.
func (n *Node) namesInUse() []string {
	all := []string{n.variables.Values().ReadsFrom}
	if f := n.following.Load(); !f.Setting.Stopped {
		all = append(all, f.Source.Addr())
	}
	for _, m := range n.stream.Cluster().Members() {
		if !m.Self {
			all = append(all, m.Address)
		}
	}
	servers, _ := n.servers.Store.Servers() // the runner logs the error
	for _, s := range servers {
		all = append(all, s.Address())
	}
	if len(servers) > 0 {
		for _, node := range n.replicaNodes("") { // for fleet.NodeAddresses
			all = append(all, net.JoinHostPort(node.Host, "0"))
		}
	}
	return all
}

// avoidsLoopback implements lookup.Route.Avoid. A new cluster gets its first settings before its identity.
func (n *Node) avoidsLoopback() bool {
	return !n.stream.HasIdentity() || n.variables.AvoidsLoopback()
}
