package backups

import (
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// Need is something at the source that a replay needs, and that the scratch server of an earlier backup lacks.
type Need string

// The needs without a name. No need names a table, because the archive has them without encryption.
const (
	NeedsOutside Need = "outside"
	NeedsKeys    Need = "keys"
)

const pluginPrefix = "plugin:"

// NeedsPlugin returns the need for a plugin.
func NeedsPlugin(name string) Need { return Need(pluginPrefix + name) }

// String returns the need in words.
func (n Need) String() string {
	switch name, plugin := strings.CutPrefix(string(n), pluginPrefix); {
	case plugin:
		return "the plugin " + name
	case n == NeedsOutside:
		return "a tablespace outside of its data directory"
	case n == NeedsKeys:
		return "encrypted data"
	}
	return "a plugin or a tablespace"
}

// Needs is the value of formats.NeedsKey. The binlog does not show them, so the cluster looks at the source.
type Needs struct {
	// Present are those of the last look.
	Present []Need `json:"present,omitempty"`
	// Changes are oldest first.
	Changes []Change `json:"changes,omitempty"`
}

// Change says when the source has got a need.
type Change struct {
	// Need is "" for several old changes.
	Need Need `json:"need"`
	// After is the last time at which the source is known to have lacked it, if there is one. Seen is the first
	// time at which it is known to have had it.
	After time.Time `json:"after,omitzero"`
	Seen  time.Time `json:"seen"`
	// First means that the cluster had never looked before.
	First bool `json:"first,omitempty"`
}

// maxChanges limits Needs.Changes.
const maxChanges = 32

// Look has the needs of the source at some moment between two times.
type Look struct {
	Needs        []Need
	Began, Ended time.Time
}

// ParseNeeds returns nil if the cluster has never looked, or if the value cannot be read.
func ParseNeeds(value json.RawMessage) (n *Needs) {
	if json.Unmarshal(value, &n) != nil {
		return nil
	}
	return n
}

// With returns the record after a look. previous is the look before it by the same node, or zero. It narrows the
// time of each change, also if another node has found that. n may be nil.
func (n *Needs) With(previous, now Look) Needs {
	var old Needs
	if n != nil {
		old = *n
	}
	changes := slices.Clone(old.Changes)
	for _, need := range now.Needs {
		if !slices.Contains(old.Present, need) {
			changes = append(changes, Change{Need: need, Seen: now.Ended.UTC(), First: n == nil})
		}
	}
	for i, c := range changes {
		if c.Need != "" && previous.Ended.Before(c.Seen) && !slices.Contains(previous.Needs, c.Need) {
			changes[i].After = latest(c.After, previous.Began.UTC())
		}
	}
	if over := len(changes) - maxChanges; over > 0 {
		earliest := slices.MinFunc(changes[:over+1], func(a, b Change) int { return a.After.Compare(b.After) })
		changes[over] = Change{After: earliest.After, Seen: changes[over].Seen}
		changes = changes[over:]
	}
	return Needs{now.Needs, changes}
}

// Noted returns when the last change was seen, or zero. n may be nil.
func (n *Needs) Noted() time.Time {
	if n == nil || len(n.Changes) == 0 {
		return time.Time{}
	}
	return n.Changes[len(n.Changes)-1].Seen
}

// stops reports whether the replay of a backup may stop at the change.
func (c Change) stops(m Manifest) bool {
	if !m.Current().Before(c.Seen) {
		return false
	}
	if name, plugin := strings.CutPrefix(string(c.Need), pluginPrefix); plugin {
		recorded := m.Pages > 0 // otherwise, only a plugin that has appeared is known to be missing
		return m.Plugins[name] == "" && (recorded || !c.First)
	}
	return c.Need != NeedsKeys || m.Keyring == ""
}
