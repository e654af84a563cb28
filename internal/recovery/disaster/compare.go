package disaster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/archive/store/s3"
	"kingbus/internal/storage/archive/upload"
	"kingbus/internal/storage/stream"
)

// compareTime limits how long a recovery waits for the archive. It must also work while the store
// is away.
const compareTime = 20 * time.Second

// Comparison compares the cluster's archive with the binlog of a node.
type Comparison struct {
	URL string `json:"url"`
	// End is where the archive ends. Ahead reports whether that is after the node's end.
	End   binlog.Position `json:"end,omitzero"`
	Ahead bool            `json:"ahead"`
	// LaterFiles is the number of archived files after the node's last one.
	LaterFiles int `json:"later_files"`
	// Error says why the archive was not compared.
	Error string `json:"error,omitempty"`
}

// Compare reads the archive at url, or else the one that the node's log names. The result is
// zero if there is none.
func Compare(ctx context.Context, url string, plan stream.RecoverPlan) (e Comparison) {
	if url = cmp.Or(url, upload.Address(plan.Settings)); url == "" {
		return e
	}
	e.URL = store.Redacted(url)
	ctx, cancel := context.WithTimeout(ctx, compareTime)
	defer cancel()
	ends, err := archivedEnds(ctx, url, plan.Identity)
	if err != nil {
		e.Error = err.Error()
	}
	for _, e.End = range ends {
		if e.Ahead = plan.End.File == "" || e.End.After(plan.End); e.Ahead && e.End.File != plan.End.File {
			e.LaterFiles++
		}
	}
	return e
}

// archivedEnds returns where the files in the archive of a cluster end. After an error, it returns
// those that it could read. Damaged descriptions matter only after the last intact one: such a
// file counts with its beginning, and is an error.
func archivedEnds(ctx context.Context, url string, of stream.Identity) (ends []binlog.Position, err error) {
	in, err := store.Open(ctx, url, s3.Open)
	if err != nil {
		return nil, err
	}
	a := archive.New(archive.Config{Store: in})
	owner, err := a.Owner(ctx)
	if err != nil { // also for an empty folder, which may not be mounted
		return nil, err
	}
	if !strings.EqualFold(owner.ServerUUID, of.ServerUUID) {
		return nil, fmt.Errorf("it belongs to a cluster with another server_uuid, %s", owner.ServerUUID)
	}
	err = a.RefreshIntact(ctx)
	for _, f := range a.Files() {
		ends = append(ends, binlog.Position{File: f.Name, Pos: f.Size})
	}
	for _, d := range a.DamagedEnd() {
		ends, err = append(ends, binlog.Position{File: d.Name, Pos: binlog.MagicSize}), errors.Join(err, d.Err)
	}
	return ends, err
}
