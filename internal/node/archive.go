package node

import (
	"context"
	"time"

	"kingbus/internal/node/archiving"
	"kingbus/internal/node/linkstatus"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/slot"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
)

// OpenArchive is archiving.FromSettings, for the commands that work without a node.
func OpenArchive(
	ctx context.Context, c config.Archive, guard func(store.Store) store.Store,
) (a *archive.Archive, warning string, err error) {
	return archiving.FromSettings(ctx, c, guard)
}

// buildBinlog opens the archive and the catalogue, which begins to list the archive.
func (n *Node) buildBinlog() {
	n.archiver = archiving.New(archiving.Config{
		Settings: n.cfg, Log: n.log, Stream: n.stream, Variables: n.variables, Memory: n.memory, Requests: &n.requests,
		Reports: &n.reports, Cluster: n.clusterStatus,
	})
	n.archiver.Open()
	n.binlog = n.archiver.OpenCatalogue()
	n.stops = append(n.stops, stage{"reader of the archive", n.archiver.CloseCatalogue})
	n.slots = slot.NewStore(n.stream, &n.reports, n.readers, n.binlog.Files, n.log.With("part", "slots"))
}

// buildArchive creates the parts that write into the archive.
func (n *Node) buildArchive() {
	n.archiver.Prepare(archiving.Progress{
		CommitsWait: n.semi.Awaited, Received: n.uplink.ReceivedUntil, CurrentUntil: n.witness.CurrentUntil,
		Servers: n.trust.Known,
		Left: func() bool {
			source, _, err := n.follow.Setting()
			return err == nil && source.Left
		},
	})
	n.needs = &archiving.Needs{Log: n.log, Stream: n.stream, Fleet: n.servers, Logins: n.logins, Archiver: n.archiver}
}

// runArchive archives the binlog while this node leads.
func (n *Node) runArchive() {
	if n.cfg.Archive.URL == "" {
		n.repeat("watch of the archive", archiving.AbsenceEvery, n.archiver.WatchAbsence())
		return
	}
	n.repeat("report about the archive", linkstatus.Every, n.archiver.Refresh)
	if n.archiver.Archive() == nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := n.run("archive", func() error {
		n.archiver.Run(ctx)
		return nil
	})
	n.atStop("archive", func() {
		cancel()
		select {
		case <-ended:
		case <-time.After(time.Second): // a folder on another machine may hang, and cannot be interrupted
		}
	})
}
