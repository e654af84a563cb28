package roster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
)

// Store reads and changes the Roster of a cluster. It is safe for concurrent use.
type Store struct {
	settings meta.Keeper
	view     *meta.View[*Roster]
	// format returns the data format of the cluster.
	format func() uint16
}

// Change has new values by their keys. nil removes a key.
type Change = map[string]json.RawMessage

// ErrChanged is returned if the settings have changed since the leader decided.
var ErrChanged = errors.New("the settings of the cluster have changed in the meantime")

// NewStore returns a Store that uses the settings of a cluster.
func NewStore(settings meta.Keeper) *Store {
	format := func() uint16 { return formats.Oldest } // each cluster can store that
	if s, ok := settings.(interface{ Status() stream.Status }); ok {
		format = func() uint16 { return s.Status().Node.Format }
	}
	return &Store{settings, meta.NewView(settings, Read), format}
}

// Now returns the Roster that this node has applied last.
func (s *Store) Now() *Roster { return s.view.Now() }

// Await waits for another revision than after.
func (s *Store) Await(ctx context.Context, after uint64) (*Roster, error) {
	_, err := s.settings.AwaitSettings(ctx, after)
	return s.Now(), err
}

// read is Read, without the work for the present revision.
func (s *Store) read(settings meta.Settings) *Roster {
	if now := s.Now(); now.Revision == settings.Revision {
		return now
	}
	return Read(settings)
}

// Servers returns the managed servers, sorted by name.
func (s *Store) Servers() ([]mysqlctl.Server, error) { return s.Now().Servers() }

// Server returns the managed server with a name.
func (s *Store) Server(name string) (mysqlctl.Server, error) { return s.Now().Server(name) }

// Knows reports whether a managed server has a UUID.
func (s *Store) Knows(uuid string) bool { return len(s.Now().WithUUID(uuid)) > 0 }

// Switch returns the current or last switch, or nil if there was none.
func (s *Store) Switch() (*Switch, error) { return s.Now().Switch() }

// Update is meta.Decide for a Roster. If the change begins or ends a reason to distrust a server, Roster.Wrong changes
// with it.
func (s *Store) Update(ctx context.Context, decide func(*Roster) (Change, error)) error {
	return meta.Decide(ctx, s.settings, func(now meta.Settings) (Change, error) {
		r := s.read(now)
		values, err := decide(r)
		if err != nil {
			return nil, err
		}
		return r.withTable(values, s.format), nil
	})
}

// PutIf stores a value that kingbus itself has found, if it differs, and if allowed says so. nil removes the key.
func (s *Store) PutIf(ctx context.Context, key string, value json.RawMessage, allowed func(*Roster) bool) error {
	return s.Update(meta.Automatic(ctx), func(now *Roster) (Change, error) {
		if bytes.Equal(now.Values[key], value) || !allowed(now) {
			return nil, nil
		}
		return Change{key: value}, nil
	})
}

// Put is PutIf without a condition.
func (s *Store) Put(ctx context.Context, key string, value json.RawMessage) error {
	return s.PutIf(ctx, key, value, func(*Roster) bool { return true })
}

// Replace is Put, unless the key has changed since the caller has seen it.
func (s *Store) Replace(ctx context.Context, seen *Roster, key string, value json.RawMessage) error {
	return s.PutIf(ctx, key, value, func(now *Roster) bool { return now.Same(seen, key) })
}

// While returns a Store that refuses each change with the error of holds.
func (s *Store) While(holds func(*Roster) error) *Store {
	check := func(now meta.Settings, _ Change) error { return holds(s.read(now)) }
	return &Store{guarded{s.settings, check}, s.view, s.format}
}

// At returns a Store that refuses a change after a revision.
func (s *Store) At(revision uint64) *Store {
	return s.While(func(now *Roster) error {
		if !now.Unchanged(revision) {
			return ErrChanged
		}
		return nil
	})
}

// During returns a Store that changes only while a switch is in its present step.
func (s *Store) During(sw *Switch) *Store { return s.While(sw.Current) }

// Keeper returns all settings of the cluster, under the conditions of this Store.
func (s *Store) Keeper() meta.Keeper { return s.settings }

// guarded refuses changes of the settings for which check returns an error.
type guarded struct {
	meta.Keeper
	check func(meta.Settings, Change) error
}

func (g guarded) ChangeSettings(ctx context.Context, revision uint64, values Change) error {
	now := g.Settings()
	if now.Revision != revision {
		return meta.ErrChanged
	}
	if err := g.check(now, values); err != nil {
		return err
	}
	return g.Keeper.ChangeSettings(ctx, revision, values)
}

// MaxText limits a text in a report or a setting, in bytes.
const MaxText = 512

// Clip shortens a text for a report or a setting.
func Clip(text string) string { return strings.ToValidUTF8(text[:min(len(text), MaxText)], "") }
