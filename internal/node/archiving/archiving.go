// Package archiving connects a node to its archive. It runs the uploader, tells the other nodes what this node
// knows about the archive, and reads it for clients.
package archiving

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/enroll"
	"kingbus/internal/base/budget"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/archive/upload"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// Config has what an Archiver needs.
type Config struct {
	Settings  *config.Config
	Log       *slog.Logger
	Stream    *stream.Stream
	Variables *variable.Store
	Memory    *budget.Budget
	Requests  *meta.Requests
	Reports   *meta.Reports
	// Cluster returns this node's view of its cluster.
	Cluster func() api.Cluster
}

// Archiver has the archive of a node, if there is one. Call Open, OpenCatalogue and Prepare once, in this order.
// It implements the reads of the HTTP API.
type Archiver struct {
	Config
	archive      *archive.Archive // nil: there is none, or archiveError
	archiveError error            // why this node cannot use the archive in its settings
	archived     *catalogue.Archived
	uploader     *upload.Uploader // nil without archive

	archives meta.Section[*Report]
	// archiveSent is the last report about the archive, or nil if this node has none.
	archiveSent   atomic.Pointer[Report]
	archiveAccess atomic.Pointer[datedAccess] // see watchAccess
}

// New returns an Archiver.
func New(cfg Config) *Archiver {
	return &Archiver{Config: cfg, archives: meta.NewSection[*Report](cfg.Reports, "archive")}
}

// Archive returns the archive, or nil if this node has none that it can use.
func (a *Archiver) Archive() *archive.Archive { return a.archive }

// Progress has what the uploader must know of other parts. upload.Config describes the fields.
type Progress struct {
	CommitsWait  func() bool
	Received     func() time.Time
	CurrentUntil func(time.Time) time.Time
	Left         func() bool
	Servers      func() []archive.Server
	// Confirm returns nil once the stream has each commit that the source has confirmed so far.
	Confirm func(context.Context) error
}

// Prepare creates the uploader if there is an archive, and begins the exchange of reports.
func (a *Archiver) Prepare(p Progress) {
	a.archives.Report(a.archiveSent.Load)
	if a.Settings.Archive.URL == "" {
		return
	}
	if a.archive != nil {
		a.prepareUploads(p)
	}
	a.archiveSent.Store(a.ownArchive())
}

func (a *Archiver) prepareUploads(p Progress) {
	a.uploader = upload.New(upload.Config{
		Archive: a.archive, Stream: a.Stream, Node: a.Settings.Peers.Name, Lag: a.Settings.Archive.Lag,
		Retention:    func() archive.Retention { return a.Variables.Values().Archive },
		Overdue:      func() time.Duration { return a.Variables.Values().BackupOverdue },
		CommitsWait:  p.CommitsWait,
		Received:     p.Received,
		CurrentUntil: p.CurrentUntil,
		Left:         p.Left,
		Servers:      p.Servers,
		Addresses:    a.Stream.Cluster().Addresses,
		Peers:        a.Peers,
		AllowsPlain:  func() bool { return a.Variables.Values().ArchiveUnencrypted },
		Nodes:        enroll.Archived(a.Settings),
		Log:          a.Log.With("part", "archive"),
	})
	a.answerPreview()
	a.answerUpload(p.Confirm)
	a.archives.Watch(func(_ string, r *Report) {
		if r != nil && r.Status != nil && r.URL == store.Redacted(a.Settings.Archive.URL) {
			a.uploader.Learn(*r.Status)
		}
	})
}

// Refresh updates the report of this node. With many files in the archive, that takes some time, and the
// goroutine that sends reports also sends Raft messages.
func (a *Archiver) Refresh(context.Context) {
	a.archiveSent.Store(a.ownArchive())
}

// Run archives the binlog while this node leads, until ctx ends. It needs an Archive.
func (a *Archiver) Run(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() { a.watchAccess(ctx) })
	a.uploader.Run(ctx)
}

// forgetAfter is how long no node may have an archive until retention keeps nothing for it any more. The
// nodes may just restart with new settings.
const forgetAfter = 5 * time.Minute

// AbsenceEvery is the time between two calls of the result of WatchAbsence.
const AbsenceEvery = 10 * time.Second

// WatchAbsence returns the work that makes retention forget an archive that no node has any more.
func (a *Archiver) WatchAbsence() func(context.Context) {
	since := time.Now()
	return func(ctx context.Context) {
		group := a.Cluster()
		down := func(m cluster.MemberStatus) bool { return !m.Up }
		if group.Role != api.RoleLeader || len(a.archives.All()) > 0 || slices.ContainsFunc(group.Members, down) {
			since = time.Now()
		}
		if time.Since(since) < forgetAfter {
			return
		}
		if err := upload.Forget(ctx, a.Stream); err != nil && ctx.Err() == nil {
			a.Log.Warn("cannot release the binlog that is kept for a former archive; trying again", "error", err)
		}
	}
}
