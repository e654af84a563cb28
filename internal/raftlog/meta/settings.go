// Package meta holds what the nodes of a cluster share beside the binlog.
//
//   - Settings are entries of the same log as the binlog, so all nodes have them in the same order. Any
//     node accepts a change.
//   - Requests go from any node to the leader.
//   - Reports go from each node to all others, twice a second.
//
// Each setting, kind of request and section of the reports belongs to one other package or part,
// such as slot. This package does not interpret them. During an upgrade, nodes of two versions
// share them. So their names and the fields of their JSON must not change. Package formats declares
// the settings and the reports.
package meta

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"

	"kingbus/internal/base/formats"
)

// Settings are the settings of the whole cluster. Do not change them in place.
type Settings struct {
	// Revision is the index of the entry that last changed the settings, 0 if none did.
	Revision uint64
	Values   map[string]json.RawMessage

	stable uint64 // the revision since which only the late transactions have changed, or 0
}

// Unchanged reports whether a decision by the settings of a revision still holds. The record of late transactions does
// not count: it changes every few seconds, so work that takes longer would never finish.
func (s Settings) Unchanged(revision uint64) bool {
	return cmp.Or(s.stable, s.Revision) <= revision && revision <= s.Revision
}

// Limits of settings, in bytes.
const (
	maxKey = 512
	// maxSize limits keys and values together, because every checkpoint holds them all.
	maxSize = 4 << 20
)

// oldFormat is the code of ErrOldFormat.
const oldFormat = "old-format"

var (
	// ErrChanged is returned if the settings no longer have the revision that was to be changed.
	ErrChanged error = &Refusal{Code: "settings-changed", Text: "the settings of the cluster were changed by " +
		"another request at the same time: check them, and try again"}
	// ErrUncertain is returned if the leader was lost while a change was on its way. The change may
	// or may not have been made.
	ErrUncertain = errors.New("it is not known whether the change was made: check, and repeat it if it was not")
	// ErrOldFormat is returned for a change that the cluster's data format lacks: see TooEarly.
	ErrOldFormat error = &Refusal{Code: oldFormat, Text: "the cluster still writes an older data format"}
)

// Change is a change of settings, as the log has it. The value null removes a setting.
type Change struct {
	// Revision is the revision to be changed. If the settings have another one, the change is
	// refused, unless it was the last one applied.
	Revision uint64                     `json:"revision"`
	Number   uint64                     `json:"change,string"` // random; it identifies the change
	Values   map[string]json.RawMessage `json:"values"`
}

// Apply returns the settings after a change by the entry with the given index.
func (s Settings) Apply(index uint64, c Change) (Settings, error) {
	if c.Revision != s.Revision {
		return s, ErrChanged
	}
	values := maps.Clone(s.Values)
	if values == nil {
		values = map[string]json.RawMessage{}
	}
	stable := cmp.Or(s.stable, s.Revision)
	for key, value := range c.Values {
		if key != formats.LateKey && key != formats.LateReadKey {
			stable = 0
		}
		if removes(value) {
			delete(values, key)
			continue
		}
		values[key] = value
	}
	if err := check(values); err != nil {
		return s, err
	}
	return Settings{index, values, stable}, nil
}

// removes reports whether a value of a Change removes its setting.
func removes(value json.RawMessage) bool { return len(value) == 0 || string(value) == "null" }

func check(values map[string]json.RawMessage) error {
	size := 0
	for key, value := range values {
		if key == "" || len(key) > maxKey {
			return fmt.Errorf("the name of a setting has %d bytes; it needs 1 to %d", len(key), maxKey)
		}
		size += len(key) + len(value)
	}
	if size > maxSize {
		return fmt.Errorf("the settings of the cluster would have %d bytes, more than %d", size, maxSize)
	}
	return nil
}

// Keeper reads and changes the settings of the cluster. *stream.Stream implements it.
type Keeper interface {
	// Settings returns the settings as of the last entry that this node has applied.
	Settings() Settings
	// AwaitSettings waits until the settings have another revision than after, and returns them.
	AwaitSettings(ctx context.Context, after uint64) (Settings, error)
	// ChangeSettings changes the settings of a revision, all or none. The value null removes a
	// setting. It returns when this node has applied the change. If the settings have another
	// revision, nothing changes and the error is ErrChanged.
	ChangeSettings(ctx context.Context, revision uint64, values map[string]json.RawMessage) error
}

// View is what a package reads in the settings. It reads them once for each revision. Its methods may be
// called concurrently.
type View[T any] struct {
	keeper Keeper
	read   func(Settings) T

	mu       sync.Mutex
	known    bool
	revision uint64
	value    T
}

// NewView returns a View with the results of read.
func NewView[T any](keeper Keeper, read func(Settings) T) *View[T] {
	return &View[T]{keeper: keeper, read: read}
}

// Now returns what the present settings say. Do not change it.
func (v *View[T]) Now() T {
	now := v.keeper.Settings()
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.known || v.revision != now.Revision {
		v.known, v.revision, v.value = true, now.Revision, v.read(now)
	}
	return v.value
}

// Encode returns the value of a setting.
func Encode(v any) json.RawMessage {
	b, _ := json.Marshal(v) // cannot fail for the types of settings
	return b
}

// Decode reads the value of a setting. It refuses unknown fields, because a newer version may have given
// them a meaning that must not be ignored.
func Decode(value json.RawMessage, into any) error {
	d := json.NewDecoder(bytes.NewReader(value))
	d.DisallowUnknownFields()
	return d.Decode(into)
}
