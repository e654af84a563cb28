package node

import (
	"context"
	"time"

	"kingbus/internal/node/archiving"
	"kingbus/internal/node/linkstatus"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
)

// OpenArchive is archiving.FromSettings, for the commands that work without a node.
func OpenArchive(
	ctx context.Context, c config.Archive, guard func(store.Store) store.Store,
) (a *archive.Archive, warning string, err error) {
	return archiving.FromSettings(ctx, c, guard)
}

// startArchive archives the binlog while this node leads.
func (n *Node) startArchive() error {
	n.archiver.Prepare(archiving.Progress{
		CommitsWait: n.semi.Awaited, Received: n.uplink.ReceivedUntil, CurrentUntil: n.witness.CurrentUntil,
		Protecting: func() uint16 { return n.rehearsal.Load().Protecting() },
		Left: func() bool {
			source, _, err := n.follow.Setting()
			return err == nil && source.Left
		},
	})
	if n.cfg.Archive.URL == "" {
		n.repeat("watch of the archive", archiving.AbsenceEvery, n.archiver.WatchAbsence())
		return nil
	}
	n.repeat("report about the archive", linkstatus.Every, n.archiver.Refresh)
	if n.archiver.Archive() == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := n.run("archive", func() error {
		n.archiver.Run(ctx)
		return nil
	})
	n.stops = append(n.stops, stage{"archive", func(context.Context) error {
		cancel()
		select {
		case <-ended:
		case <-time.After(time.Second): // a folder on another machine may hang, and cannot be interrupted
		}
		return nil
	}})
	return nil
}

func (n *Node) startNeeds() error {
	n.needs = &archiving.Needs{Log: n.log, Stream: n.stream, Fleet: n.servers, Logins: n.logins, Archiver: n.archiver}
	if n.archiver.Archive() != nil {
		n.background("watch of tablespaces and plugins", n.needs.Run)
	}
	return nil
}
