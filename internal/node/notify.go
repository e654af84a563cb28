package node

import (
	"path/filepath"

	"kingbus/internal/admin/webhook"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
)

// newNotifier returns the sender of notifications. status returns the View without the events.
func (n *Node) newNotifier(status func() webhook.View) *webhook.Notifier {
	events := meta.NewView(n.stream, journal.Stored)
	return webhook.New(webhook.Config{
		Address: n.cfg.ReadURL, Settings: n.stream, Reports: &n.reports, Log: n.log.With("part", "notify"),
		Marker:  filepath.Join(n.cfg.DataDir, "notified"),
		Corrupt: func() bool { return n.stream.Cluster().Status().Damaged > 0 },
		View: func() webhook.View {
			past := events.Now() // first, so that the source is not older than the events
			v := status()
			v.Events, v.Names = past, map[string]string{}
			for _, s := range n.servers.Store.Now().Managed() {
				v.Names[s.Name], v.Names[s.Address()] = s.Name, s.Name
			}
			return v
		},
	})
}
