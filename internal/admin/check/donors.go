package check

import (
	"net"
	"slices"

	"kingbus/internal/health"
	"kingbus/internal/storage/archive/backups"
)

// donor is a server, and why `kingbus backup create` would refuse it.
type donor struct {
	Server
	refusals health.Findings
}

// donors adds why no server can be backed up, with the method of the newest backup. One fit server is enough.
// Without a backup in the archive, these are warnings, because the cluster may have other backups.
func (f *findings) donors(c Cluster) {
	if c.Archive == nil || c.Archive.Backups == nil {
		return
	}
	stored := c.Archive.Backups
	method := health.Backup{Handed: stored.Method == backups.Handed, Plain: !c.Archive.Encrypted}
	var all []donor
	for _, s := range append([]Server{c.Servers.Source}, c.Servers.Replicas...) {
		if s.Findings.Contains(health.PartialReplica) {
			continue
		}
		d := donor{Server: s}
		if s.Error == "" {
			if d.refusals = health.OfDonor(health.Case{State: s.State, Name: s.Name}, method); len(d.refusals) == 0 {
				return
			}
		}
		all = append(all, d)
	}
	blocks := stored.Method != "" && noneFits(all, stored.Donor)
	var named health.Findings
	for _, d := range all {
		for _, found := range d.refusals {
			said := slices.ContainsFunc(named, func(other health.Finding) bool { return other.Text == found.Text })
			if said || f.blocksRecovery(found) || found.Unknown && !stored.Any() {
				continue
			}
			named = append(named, found)
			if found.Unknown { // the grants of earlier releases must keep their exit code
				f.warn(found)
				continue
			}
			found.Text = "`kingbus backup create` refuses it: " + found.Text
			if blocks {
				f.block(found)
			} else {
				f.warn(found)
			}
		}
	}
}

// blocksRecovery reports whether the report already has a finding as an obstacle to a recovery.
func (f *findings) blocksRecovery(found health.Finding) bool {
	return slices.ContainsFunc(f.obstacles, func(o health.Finding) bool {
		return o.ID == found.ID && o.Server == found.Server && o.Concerns(health.Recovery) &&
			!o.Has(health.BlocksBackup)
	})
}

// noneFits reports whether the refusals show that no server can be copied, not even one that is down or that the
// cluster does not know. The first donor is the source. last names the server of the newest backup.
func noneFits(all []donor, last string) bool {
	certain := func(f health.Finding) bool { return !f.Unknown }
	replicated := func(f health.Finding) bool { return !f.Unknown && !f.OnlyThere() }
	allRefused, lastKnown, soundData := true, false, false
	for _, d := range all {
		host, _, _ := net.SplitHostPort(d.Address)
		lastKnown = lastKnown || slices.Contains([]string{d.Name, d.Address, host}, last)
		allRefused = allRefused && slices.ContainsFunc(d.refusals, certain)
		soundData = soundData ||
			d.Error == "" && !slices.ContainsFunc(d.refusals, func(f health.Finding) bool { return !f.OnlyThere() })
	}
	return allRefused && lastKnown || slices.ContainsFunc(all[0].refusals, replicated) && !soundData
}
