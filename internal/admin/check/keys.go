package check

import (
	"kingbus/internal/base/formats"
	"kingbus/internal/health"
)

// archivedKeys adds ArchiveLacksKeys in a check of a cluster with a managed source.
func (f *findings) archivedKeys(c Cluster) {
	if c.Format > 0 && c.Format < formats.ArchivedServers && c.Servers.Source.Managed {
		f.warn(ArchiveLacksKeys())
	}
}

// ArchiveLacksKeys returns the finding for an archive of a data format before formats.ArchivedServers.
func ArchiveLacksKeys() health.Finding {
	return health.Finding{
		ID: "archive_lacks_keys", Effects: health.Remark, Goals: goals(health.Recovery),
		Text: "the archive does not have the keys of the servers yet, so a backup verifies a server only with --ssl-ca",
		Next: "upgrade all nodes, and run `kingbus upgrade finish` if the upgrade is held",
	}
}
