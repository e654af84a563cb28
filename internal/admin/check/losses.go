package check

import (
	"slices"

	"kingbus/internal/health"
)

// Losses returns the findings of List with which a site has lost something that it relies on: a goal that it has turned
// on, its backups, a node, or its notifications. The findings of single servers count only through the verdict.
func Losses(c Cluster) []health.Finding {
	var f findings
	f.collect(c, func() {})
	on := goals(health.Recovery) // the nodes keep the binlog even without an archive
	if g := c.Facts.Guarantee; g != nil && g.SemiSync {
		on = append(on, health.NoLoss)
	}
	if c.Facts.Auto {
		on = append(on, health.Failover)
	}
	lost := slices.DeleteFunc(f.obstacles, func(o health.Finding) bool { return !slices.ContainsFunc(on, o.Concerns) })
	// These block no goal yet, because the other nodes or the older backups still work.
	reserves := []string{
		"node_down", "disk_hangs", "disk_full", "log_corrupt", "notify_fails",
		"backups_gone", "backup_old", "backup_untested",
	}
	for _, w := range slices.Concat(f.warnings, f.notes) {
		if slices.Contains(reserves, w.ID) {
			lost = append(lost, w)
		}
	}
	return lost
}
