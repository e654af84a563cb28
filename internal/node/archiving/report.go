package archiving

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/archive/upload"
	"kingbus/internal/storage/stream"
)

// Report is what a node reports about its archive.
type Report struct {
	URL string `json:"url"`
	// Reads says that replicas of the node get what is only in the archive.
	Reads bool `json:"reads,omitempty"`
	// Own is missing if the node cannot use its settings for the archive.
	Own *upload.Own `json:"own,omitempty"`
	// Access is missing if the node has no recent result.
	Access *upload.Access `json:"access,omitempty"`
	// Status is only there if the node leads.
	Status *upload.Status `json:"status,omitempty"`
	// End is the end of the binlog that Status describes.
	End binlog.Position `json:"end,omitzero"`
}

// statusAt returns Status for a stream that may have grown since the report. The archive is not known to have
// the new binlog.
func (r *Report) statusAt(st stream.Status) upload.Status {
	out := *r.Status
	grown := st.Files.After(r.End)
	out.BehindBytes += grown - min(grown, st.Files.After(st.End))
	return out
}

// ownArchive returns the report of this node, which has an archive.
func (a *Archiver) ownArchive() *Report {
	r := &Report{URL: store.Redacted(a.Settings.Archive.URL), Reads: a.readsArchive(), Access: a.ownAccess()}
	if a.uploader != nil {
		r.Own = new(a.uploader.Own())
		r.Own.Retention = a.Settings.Variables.Archive
	}
	if a.Stream.Cluster().Leading() != nil {
		st := upload.Status{URL: r.URL, Node: a.Settings.Peers.Name}
		if a.uploader != nil {
			r.End = a.Stream.End()
			st = a.uploader.Status()
			st.URL, st.HeldLimit = r.URL, a.Variables.Values().Retention.Unarchived
			st.Missing = st.Missing[max(0, len(st.Missing)-maxReportGaps):]
			st.Backups = a.withManagedNames(st.Backups)
		}
		if a.archiveError != nil {
			st.Error = a.archiveError.Error() + "; then restart " + st.Node
		}
		st.Error = roster.Clip(st.Error)
		r.Status = &st
	}
	return r
}

// withManagedNames returns a summary that says which managed servers have drifted. s may be nil.
func (a *Archiver) withManagedNames(s *backups.Summary) *backups.Summary {
	if s == nil || len(s.Drifted) == 0 {
		return s
	}
	named, servers := *s, roster.Read(a.Stream.Settings())
	named.Drifted = slices.Clone(s.Drifted)
	for i, d := range named.Drifted {
		named.Drifted[i].Source = d.UUID != "" && d.UUID == mysqlctl.UUIDOf(a.Stream.Status().Source)
		for _, server := range servers.WithUUID(d.UUID) {
			named.Drifted[i].Managed = server.Name
		}
	}
	return &named
}

// Peers returns the other nodes with their settings for the archive.
func (a *Archiver) Peers() (peers []upload.Peer) {
	reports := a.archives.All()
	for _, m := range a.Stream.Cluster().Members() {
		if m.Self {
			continue
		}
		peer := upload.Peer{Name: m.Name}
		if r := reports[m.Name]; r != nil && r.Own != nil && r.URL == store.Redacted(a.Settings.Archive.URL) {
			// The variables of the cluster override the node's own settings. Its log has any error.
			values, _ := variable.Effective(variable.Values{Archive: r.Own.Retention}, a.Stream.Settings())
			peer.Own = new(*r.Own)
			peer.Retention = values.Archive
		}
		peers = append(peers, peer)
	}
	return peers
}

// maxReportGaps limits the gaps in a report.
const maxReportGaps = 8

// Status returns the status of the archive, as the leader knows it, or nil if no node has one.
func (a *Archiver) Status(st stream.Status, group api.Cluster) *upload.Status {
	reports := a.archives.All()
	if own := a.archiveSent.Load(); own != nil {
		reports[group.Name] = own
	}
	if len(reports) == 0 {
		return nil
	}
	var out upload.Status
	switch leads := reports[group.Leader]; {
	case leads != nil && leads.Status != nil:
		out = leads.statusAt(st)
	case group.Leader == "":
		out.Error = "no leader is known, and only the leader archives"
	case leads == nil:
		out.Error = fmt.Sprintf("the leader, %s, has no --archive, so nothing is archived: give it the setting of the "+
			"other nodes, or make another node the leader (kingbus node transfer)", group.Leader)
	default:
		out.Error = "the leader has just changed"
	}
	if out.URL == "" {
		out.URL = reports[slices.Min(slices.Collect(maps.Keys(reports)))].URL
	}
	for _, m := range group.Members {
		if r := reports[m.Name]; m.Up && (r == nil || r.URL != out.URL) {
			out.Differs = append(out.Differs, m.Name)
		} else if m.Up && m.Name != group.Leader {
			out.Others = append(out.Others, upload.Other{Name: m.Name, Access: r.Access})
		}
	}
	return &out
}

// BackupSummary returns what the leader has reported about the backups, or nil.
func (a *Archiver) BackupSummary() *backups.Summary {
	if st := a.Status(a.Stream.Status(), a.Cluster()); st != nil {
		return st.Backups
	}
	return nil
}

// CheckLeader returns why the archive would suffer if a voter became the leader, or nil.
func (a *Archiver) CheckLeader(voter string) error {
	if a.archive == nil {
		return nil
	}
	switch r, _ := a.archives.Of(voter); {
	case r == nil || r.URL != store.Redacted(a.Settings.Archive.URL):
		return errors.New(voter + " does not have the archive of the leader")
	case r.Access == nil:
		return errors.New(voter + " has not shown that it can read the archive")
	case r.Access.Error != "":
		return fmt.Errorf("%s cannot use the archive: %s", voter, r.Access.Error)
	}
	return nil
}
