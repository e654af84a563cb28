package detect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/vfs"
)

// If all machines are shut down in order, the nodes may stop before the source. The source then confirms the
// commits that wait, and no watchdog sees that. So a node that stops cleanly records that its watch has ended.
// The record is a file, because the last nodes have no majority for a setting.
//
// After its start, the node reports the record as watchReport.Paused. No automatic failover begins then, unless
// some node reports watchReport.Watched, as the others do in a rolling restart. A power loss leaves no record.

// pausedFile is the name of the record in the data directory. The file is empty, so it needs no free block.
const pausedFile = "watch-ended"

// pauseRecord is the record that the watch of this node has ended.
type pauseRecord struct {
	fs  vfs.FS
	dir string

	mu    sync.Mutex
	final bool // the node is stopping, so the record must stay
}

// exists also returns true if the directory cannot be read.
func (p *pauseRecord) exists() bool {
	f, err := p.fs.Open(filepath.Join(p.dir, pausedFile))
	if err == nil {
		_ = f.Close()
	}
	return !errors.Is(err, fs.ErrNotExist)
}

func (p *pauseRecord) write() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.final = true
	return vfs.WriteFile(p.fs, filepath.Join(p.dir, pausedFile), nil)
}

func (p *pauseRecord) remove() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.final {
		return nil
	}
	if err := p.fs.Remove(filepath.Join(p.dir, pausedFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return p.fs.SyncDir(p.dir)
}

// EndWatch records that this node no longer watches the source. A node calls it when it stops, before the
// context of Run ends. A MySQL server that has crashed needs no watch. At MariaDB, that may have been a shutdown.
func (m *Monitor) EndWatch() error {
	_, wanted := m.watched()
	if f := m.Facts(); !wanted || f.Ending == verdict.EndCrash && !f.MariaDB && !f.Unwatched {
		return nil
	}
	return m.record.write()
}

// resumeWatch sets watchReport.Watched for each new watchdog, and removes the record of the last stop. Both need
// evidence that the source has confirmed nothing unseen: another node has watched, or kingbus has caught up.
func (m *Monitor) resumeWatch(ctx context.Context) {
	var next time.Time
	var tried uint64
	for wait := time.Second; notify.Pause(ctx, notify.Next(m.cfg.Every)); {
		m.mu.Lock()
		own, opened := m.own, m.opened
		m.mu.Unlock()
		if !own.Paused && (own.Watched || !own.Open) {
			continue
		}
		source, wanted := m.watched()
		if !wanted {
			continue
		}
		followed := m.fleet.Host.Link().Followed
		if !followed || opened != tried {
			next, wait, tried = time.Time{}, time.Second, opened
		}
		switch seen := m.seen(source.UUID); {
		case seen.Watched && seen.Crash && !own.Open, m.othersWatch(source.UUID):
			m.resume(source, opened)
		case followed && !time.Now().Before(next):
			if err := m.hasAllOf(ctx, source); err != nil {
				m.cfg.Log.Debug("cannot compare the binlog with the source", "server", source.Name, "error", err)
				next, wait = time.Now().Add(wait), min(2*wait, watchdogRetry)
				continue
			}
			m.resume(source, opened)
		}
	}
}

// othersWatch reports whether another node has watched a source up to now.
func (m *Monitor) othersWatch(uuid string) bool {
	for _, r := range m.others.All() {
		if r != nil && r.UUID == uuid && r.Watched && r.Open {
			return true
		}
	}
	return false
}

// hasAllOf is caughtUp for a node whose settings may be old, and may name a former source.
func (m *Monitor) hasAllOf(ctx context.Context, source mysqlctl.Server) error {
	ctx, cancel := context.WithTimeout(ctx, fleet.SlowTime)
	defer cancel()
	if err := m.fleet.Stream.CatchUp(ctx); err != nil {
		return err
	}
	if now, _ := m.fleet.LastSource(); now != source {
		return fmt.Errorf("%s is no longer the source", source.Name)
	}
	return caughtUp(ctx, m.fleet, source)
}

// resume ends the pause of the watch. opened is Monitor.opened from before the evidence.
func (m *Monitor) resume(source mysqlctl.Server, opened uint64) {
	if own := m.report(); own != nil && own.Paused {
		if err := m.record.remove(); err != nil {
			m.cfg.Log.Warn("cannot remove the record of the last stop; after a power loss, kingbus waits for "+
				"the source", "error", err)
		}
	}
	m.update(source.UUID, func(r *watchReport) { r.Paused, r.Watched = false, r.Open && m.opened == opened })
}

func unwatchedDoubt(f verdict.Facts, _ roster.Guarantee) string {
	if f.Unwatched {
		return "no node has watched it while kingbus was stopped"
	}
	return ""
}
