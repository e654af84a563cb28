package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/node/archiving"
	"kingbus/internal/node/linkstatus"
	"kingbus/internal/recovery/search"
	"kingbus/internal/settings/slot"
)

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
		Servers: n.trust.Known, Confirm: n.hasConfirmed,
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

// hasConfirmed implements archiving.Progress.Confirm. A source that is down cannot be asked, but it has confirmed
// nothing else if its commits have waited for kingbus.
func (n *Node) hasConfirmed(ctx context.Context) error {
	if u := n.witness.Upstream(); u.Stale != "" {
		return errors.New(u.Text())
	}
	err := n.catchUp(ctx)
	if err == nil || errors.Is(err, search.ErrBehind) {
		return err
	}
	bypasses := func(code string) bool { return code != roster.DoubtUnseen } // that one is about unconfirmed commits
	if slices.ContainsFunc(n.monitor.Former().Doubts, bypasses) {
		return fmt.Errorf("the source cannot be asked for its newest transactions: %w", err)
	}
	return nil
}
