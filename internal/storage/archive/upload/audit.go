package upload

import (
	"context"
	"errors"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
)

const (
	// auditEvery is the pause between two audits. It grows by as much for each auditFiles files, so that
	// the listings cost the same in an archive of any size.
	auditEvery = 10 * time.Minute
	auditFiles = 5000
	// auditAgain is the first pause after an audit that has found a lack. It doubles.
	auditAgain = 5 * time.Second
)

// auditTask is the memory of audit.
type auditTask struct {
	at    time.Time     // of the last one
	pause time.Duration // while the archive lacks something
}

// audit looks for missing objects now and then. The other tasks then store again what the nodes have.
func (t *term) audit(ctx context.Context) error {
	head, _ := t.Archive.Split()
	pause := auditEvery * time.Duration(1+len(head)/auditFiles)
	if len(t.Archive.Audited().Lacks) == 0 {
		t.audits.pause = auditAgain
	} else {
		pause = min(pause, max(auditAgain, t.audits.pause))
	}
	if !t.listed.Load() || t.state.covered.Load() == nil || time.Since(t.audits.at) < pause {
		return nil
	}
	found, err := t.Archive.Audit(ctx)
	if err != nil && !errors.Is(err, archive.ErrTooMany) && !errors.Is(err, store.ErrCold) { // see list
		return err
	}
	t.audits.at, t.audits.pause = time.Now(), min(2*max(auditAgain, t.audits.pause), 2*pause)
	if len(found.Lacks) > 0 {
		t.state.lost.Store(true)
	}
	return t.keepMark(ctx)
}

// Incomplete describes the objects that the archive had, and has lost.
type Incomplete struct {
	Objects int `json:"objects"`
	// Last says what the last of them is.
	Last string `json:"last"`
}

// leaveOutLacking limits the restorable time to the files after the last one whose contents are lost or cold.
func (s *Status) leaveOutLacking(found archive.Audit, head, open []archive.File, files stream.Files) {
	if n := len(found.Lacks); n > 0 {
		s.Incomplete = &Incomplete{n, found.Lacks[n-1].Text}
	}
	unusable := inspect.Unusable(nil, found.Cold, found.Lacks)
	if unusable == "" {
		return
	}
	follows := func(f archive.File) bool {
		return binlog.Position{File: f.Name}.After(binlog.Position{File: unusable})
	}
	for _, archived := range [][]archive.File{head, open} {
		if i := slices.IndexFunc(archived, follows); i >= 0 {
			s.Oldest = latest(s.Oldest, created(archived[i], files))
			return
		}
	}
	s.Oldest, s.Newest = time.Time{}, time.Time{}
}
