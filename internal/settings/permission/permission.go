// Package permission keeps the open defaults of an upgraded cluster in force. Before data format 12, kingbus
// trusted any source, wrote an archive without a key, and admitted all networks at primary-listen. Each of these
// is a door. A new cluster opens one only if a setting says so, and an upgrade must not close one that is in use.
//
// So the cluster stores the doors that may stay open. A new cluster begins with an empty list. An upgraded one has
// no list at first, which permits everything, and its leader stores the list once it knows the doors of all nodes.
// So it does not matter when the format rises, who leads, or which nodes are down.
//
// A permission only replaces a default. It never overrides a setting, and it ends when settings have taken its place.
package permission

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
)

// Key is the key of the permissions in the settings of the cluster. The value is a sorted list of doors.
const Key = formats.PermissionsKey

// The doors.
const (
	// Link is a connection to a MySQL server on another machine that does not prove who it is.
	Link = "link"
	// Port is primary-listen for all networks.
	Port = "port"
	// Archive is an archive without a key. The name of that door also has the address: see ArchiveAt.
	Archive = "archive"
)

// ArchiveAt returns the door of one archive, so that its permission does not apply to a new one.
func ArchiveAt(address string) string { return Archive + " " + address }

// None returns the value of Key for a new cluster.
func None() json.RawMessage { return meta.Encode([]string{}) }

// Report is what a node reports about its doors. A door that the node does not have is in neither list.
type Report struct {
	// Unset are the doors that depend on a permission, because no setting decides about them.
	Unset []string `json:"unset"`
	// Set are those about which a setting decides.
	Set []string `json:"set"`
}

// Add adds a door. set means that a setting decides about it, and used that the node needs it otherwise.
func (r *Report) Add(door string, set, used bool) {
	switch {
	case set:
		r.Set = append(r.Set, door)
	case used:
		r.Unset = append(r.Unset, door)
	}
}

// Stream has the settings of a cluster. *stream.Stream implements it.
type Stream interface {
	meta.Keeper
	// HasIdentity reports whether the first settings of a new cluster have arrived.
	HasIdentity() bool
}

// granted is the value of Key.
type granted struct {
	doors    []string
	recorded bool
}

func read(now meta.Settings) (g granted) {
	value, recorded := now.Values[Key]
	_ = json.Unmarshal(value, &g.doors) // a value that cannot be read permits nothing
	g.recorded = recorded
	return g
}

// next returns the permissions that follow from the reports of all nodes. A recorded list never grows. It keeps
// a door that no node has at the moment, as after the recovery of one node from the archive.
func (g granted) next(all []Report) []string {
	unset, set := []string{}, []string{}
	for _, r := range all {
		unset, set = append(unset, r.Unset...), append(set, r.Set...)
	}
	if !g.recorded {
		slices.Sort(unset)
		return slices.Compact(unset)
	}
	return slices.DeleteFunc(slices.Clone(g.doors), func(door string) bool {
		return slices.Contains(set, door) && !slices.Contains(unset, door)
	})
}

// Store reads and records the permissions. It is safe for concurrent use.
type Store struct {
	stream  Stream
	granted *meta.View[granted]
}

// NewStore returns a Store.
func NewStore(stream Stream) *Store { return &Store{stream, meta.NewView(stream, read)} }

// Allows reports whether a door is open without a setting. A node that does not know its cluster yet opens none.
func (s *Store) Allows(door string) bool {
	if !s.stream.HasIdentity() { // first, because the settings arrive before the identity
		return false
	}
	g := s.granted.Now()
	return !g.recorded || slices.Contains(g.doors, door)
}

// Record brings the permissions up to date. all must have a report of each member of the cluster.
func (s *Store) Record(ctx context.Context, all []Report) error {
	return meta.Decide(meta.Automatic(ctx), s.stream, func(now meta.Settings) (map[string]json.RawMessage, error) {
		g := read(now)
		next := g.next(all)
		if g.recorded && slices.Equal(next, g.doors) {
			return nil, nil
		}
		return map[string]json.RawMessage{Key: meta.Encode(next)}, nil
	})
}

// Default is a default that a node relies on, and that was open before data format 12.
type Default struct {
	Node string `json:"node"`
	// Kind is "link" for source-tls, "archive" for an archive without a key, or "port" for primary-networks.
	Kind string `json:"kind"`
	// Permitted means that the former default still applies, because the cluster has relied on it at its upgrade.
	Permitted bool `json:"permitted"`
}

// Defaults returns the defaults that a node relies on.
func (s *Store) Defaults(node string, r Report) (out []Default) {
	for _, door := range r.Unset {
		kind, _, _ := strings.Cut(door, " ")
		out = append(out, Default{Node: node, Kind: kind, Permitted: s.Allows(door)})
	}
	return out
}
