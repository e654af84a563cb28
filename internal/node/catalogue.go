package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"kingbus/internal/storage/catalogue"
)

// openCatalogue creates n.binlog: what clients can have of the stream and of the archive.
func (n *Node) openCatalogue() {
	n.binlog = catalogue.Catalogue{Stream: n.stream, Elsewhere: n.archiveElsewhere}
	cache := filepath.Join(n.cfg.DataDir, "cache")
	if n.archive == nil {
		_ = os.RemoveAll(cache) // there may be one if the node had an archive before
		return
	}
	archived, err := catalogue.OpenArchive(catalogue.Config{
		Stream: n.stream, Archive: n.archive, Dir: cache, Reserve: n.cfg.DiskReserve,
		Log: n.log.With("part", "archive"), Encrypt: n.cfg.DataKey.Given(),
	})
	if err != nil {
		n.log.Error("replicas get nothing from the archive", "error", err, "next_step", "restart the node")
		return
	}
	n.binlog.Archived = archived
}

// readsArchive reports whether replicas of this node get what is only in the archive.
func (n *Node) readsArchive() bool { return n.binlog.Archived != nil && n.archive.Readable() }

// archiveElsewhere returns why replicas of this node get nothing from the archive, if those of another
// node do. Otherwise it returns nil.
func (n *Node) archiveElsewhere() error {
	if n.readsArchive() {
		return nil
	}
	for name, r := range n.archives.All() {
		if name == n.cfg.Peers.Name || r == nil || !r.Reads {
			continue
		}
		why := "has no usable --archive"
		if n.binlog.Archived != nil {
			why = "has no key for it (--archive-identity-file)"
		}
		return fmt.Errorf("%s %s, and %s has: connect to that node, or correct the settings",
			n.cfg.Peers.Name, why, name)
	}
	return nil
}

// closeCatalogue ends all reads from the archive.
func (n *Node) closeCatalogue(context.Context) error {
	if n.binlog.Archived == nil {
		return nil
	}
	closed := make(chan error, 1)
	go func() { closed <- n.binlog.Archived.Close() }()
	select {
	case err := <-closed:
		return err
	case <-time.After(time.Second): // a folder on another machine may hang, and cannot be interrupted
		return nil
	}
}
