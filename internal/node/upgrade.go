package node

import (
	"kingbus/internal/admin/api"
	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
)

// maxNewer limits the list that a node reports.
const maxNewer = 50

// newerSection tells the other nodes what an operator must remove here before a downgrade.
func (n *Node) newerSection() meta.Section[[]string] {
	return meta.NewSection[[]string](&n.reports, "newer")
}

// newer returns what is set for this node, and unknown to the release of the cluster's data format.
func (n *Node) newer() []string {
	list := n.cfg.Newer(n.stream.Cluster().Format())
	return list[:min(len(list), maxNewer)]
}

// upgradeStatus returns nil unless the cluster has an older format than this node.
func (n *Node) upgradeStatus(group api.Cluster) *api.Upgrade {
	if group.Format == 0 || group.Format >= formats.Newest {
		return nil
	}
	u := &api.Upgrade{
		Held: n.stream.Cluster().Held(), Format: formats.Newest, Waiting: formats.Waiting(group.Format),
		Remove: map[string][]string{},
	}
	for _, m := range group.Members {
		list, _ := n.newerSection().Of(m.Name)
		if m.Self {
			list = n.newer()
		}
		if len(list) > 0 {
			u.Remove[m.Name] = list
		}
	}
	return u
}
