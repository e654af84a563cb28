package roster

import (
	"context"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
)

// Relaxed is an element of the value of formats.RelaxedKey. It describes a server with relaxed syncs. Unlike with
// Unsynced, a normal restart does no harm. kingbus leaves the values alone, unless they are its Own.
type Relaxed struct {
	UUID string `json:"uuid"`
	// Started is the mysqlctl.Conn.StartTime of a process with relaxed syncs, and File one of its binlog files.
	// Both are zero if the server syncs again.
	Started int64  `json:"started,omitempty"`
	File    string `json:"file,omitempty"`
	// Own means that kingbus has set sync_binlog = 0 in that process, for kingbus_source_syncs.
	Own bool `json:"own,omitempty"`
	// Crash lasts until a rebuild, or until an operator accepts it.
	Crash health.RelaxedCrash `json:"crash,omitzero"`
	Rebuild
}

// maxRelaxed limits the records.
const maxRelaxed = 200

// Exists reports whether the record says anything.
func (x Relaxed) Exists() bool { return x.Started != 0 || x.Crash.ID != "" }

// ByKingbus reports whether the server skips a sync because of kingbus_source_syncs, or has crashed meanwhile.
func (x Relaxed) ByKingbus() bool { return x.Own || x.Crash.Own() }

func (x Relaxed) identity() (uuid, detail string) { return x.UUID, x.Crash.ID }

func (x Relaxed) withoutCrash() Relaxed {
	x.Crash = health.RelaxedCrash{}
	return x
}

// Relaxed returns the record of the server with a UUID. Without one, the result has only the UUID.
func (r *Roster) Relaxed(uuid string) Relaxed {
	if x, found := relaxed.of(r, uuid); found {
		return x
	}
	return Relaxed{UUID: uuid}
}

// SwapRelaxed replaces the record of a managed server. It returns ErrChanged if the server has a third one by now.
func (s *Store) SwapRelaxed(ctx context.Context, name string, old, with Relaxed) error {
	return s.Update(meta.Automatic(ctx), func(now *Roster) (Change, error) {
		if !now.Manages(name) && !old.Own {
			return nil, nil
		}
		return relaxed.swap(now, old.UUID, old, with)
	})
}

// AddOwnRelaxed stores the Own record of a server that has none. It returns ErrChanged after a revision, also if
// another leader has stored the same record: only one statement may rely on it.
func (s *Store) AddOwnRelaxed(ctx context.Context, revision uint64, x Relaxed) error {
	x.Own = true
	return s.Update(ctx, func(now *Roster) (Change, error) {
		if !now.Unchanged(revision) || now.Switching() || now.Relaxed(x.UUID).Exists() {
			return nil, ErrChanged
		}
		return Change{relaxed.key: relaxed.with(now, x.UUID, x)}, nil
	})
}

// RisksRelaxed reports whether a switch may promote a server with health.CrashedRelaxed.
func (r *Roster) RisksRelaxed(sw *Switch) bool {
	return sw.Failover && (sw.Overrules(health.CrashedRelaxed) || r.Accepted.Covers(health.RelaxedRisk()))
}

// RelaxedServers returns CrashedRelaxed and Relaxed of verdict.Facts. A source that has crashed with
// kingbus_source_syncs counts only while kingbus follows it. Otherwise, a failover takes its commits from the nodes.
func (r *Roster) RelaxedServers(source string, followed bool) (crashed, relaxed []string) {
	sw := &Switch{Failover: true}
	if r.Switching() {
		sw = r.last
	}
	for _, s := range r.servers {
		x := r.Relaxed(s.UUID)
		candidate := s.Name != source && s.Priority != mysqlctl.Never && r.RisksRelaxed(sw)
		if x.Crash.ID != "" && (candidate || s.Name == source && (followed || !x.Crash.Own())) {
			crashed = append(crashed, s.Name)
		} else if candidate && x.Exists() {
			relaxed = append(relaxed, s.Name)
		}
	}
	return crashed, relaxed
}

// Heard is the value of HeardKey. It is a sign of life of a source with kingbus_source_syncs = innodb.
type Heard struct {
	UUID string `json:"uuid"`
	// At is when the leader has heard the source, by the source's clock. A later commit is not recorded here.
	At time.Time `json:"at"`
	// After is the ID of its Relaxed.Crash if kingbus has followed it after that crash.
	After string `json:"after,omitempty"`
}

// Heard returns the record of the source with a UUID, or the zero value.
func (s Source) Heard(uuid string) Heard {
	if s.heard.UUID != uuid {
		return Heard{}
	}
	return s.heard
}
