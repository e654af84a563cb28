package node

import (
	"path/filepath"

	"kingbus/internal/admin/webhook"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/notifying"
)

// newNotifier returns the sender of notifications. status returns the View without the events.
func (n *Node) newNotifier(status func() webhook.View) *webhook.Notifier {
	events := meta.NewView(n.stream, journal.Stored)
	return webhook.New(webhook.Config{
		Address: n.addressFor, Settings: n.stream, Reports: &n.reports, Log: n.log.With("part", "notify"),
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

// addressFor returns an address for notifications. That in the node's own settings wins over the cluster's.
func (n *Node) addressFor(key string) (config.Secret, error) {
	if own, err := n.cfg.ReadURL(key); err != nil || !own.IsZero() {
		return own, err
	}
	return notifying.Address(n.stream.Settings(), key)
}
