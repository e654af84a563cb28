// Package removal remembers which secrets a removed node had, because its disk can still open the cluster, the archive
// and the servers. The settings get only a hash of each secret. The finding ends when no such hash fits at any node.
package removal

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"kingbus/internal/admin/check"
	"kingbus/internal/base/formats"
	"kingbus/internal/base/notify"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
)

// record is the value of formats.RemovedNodesKey, by the name of the node.
type record map[string]removed

type removed struct {
	ID     uint64                        `json:"id,string"`
	Hashes map[check.SecretKind][]string `json:"hashes"`
	// Valid has the kinds that still fit at each member, because some secrets are in the files of each node.
	Valid map[string][]check.SecretKind `json:"valid,omitempty"`
}

func recordIn(now meta.Settings) (r record) {
	if json.Unmarshal(now.Values[formats.RemovedNodesKey], &r) != nil || r == nil {
		return record{}
	}
	return r
}

// Book keeps the record in the settings of the cluster.
type Book struct {
	Settings meta.Keeper
	Members  func() []cluster.MemberStatus
	// Secrets returns those that are valid at this node now.
	Secrets func() map[check.SecretKind][]string
}

func (b Book) hashes() map[check.SecretKind][]string {
	all := map[check.SecretKind][]string{}
	for kind, secrets := range b.Secrets() {
		for _, secret := range secrets {
			if secret != "" {
				sum := sha256.Sum256([]byte("kingbus removal " + secret))
				all[kind] = append(all[kind], hex.EncodeToString(sum[:8]))
			}
		}
	}
	return all
}

// Note records that a node has the present secrets. It forgets the nodes whose secrets have all changed.
func (b Book) Note(ctx context.Context, node string, id uint64) error {
	present, members := b.hashes(), b.Members()
	return b.change(ctx, func(r record) {
		maps.DeleteFunc(r, func(_ string, n removed) bool { return len(n.exposed(members)) == 0 })
		r.add(node, id, present, members)
	})
}

// add assumes that all secrets fit at the other members until they report. A later member copies those of another one.
func (r record) add(node string, id uint64, present map[check.SecretKind][]string, members []cluster.MemberStatus) {
	r[node] = removed{id, present, map[string][]check.SecretKind{}}
	for _, m := range members {
		if m.Name != node {
			r[node].Valid[m.Name] = valid(present, present)
		}
	}
}

// Run keeps the record up to date until ctx ends. It returns nil.
func (b Book) Run(ctx context.Context) error {
	for notify.Pause(ctx, notify.Next(5*time.Second)) {
		if len(recordIn(b.Settings.Settings())) > 0 {
			present, members := b.hashes(), b.Members()
			// The next round tries again.
			_ = b.change(meta.Automatic(ctx), func(r record) { r.update(present, members) })
		}
	}
	return nil
}

// update records which secrets still fit at this node. A record stays even if none does, because an old secret can
// return, as with `token shared on`.
func (r record) update(present map[check.SecretKind][]string, members []cluster.MemberStatus) {
	i := slices.IndexFunc(members, func(m cluster.MemberStatus) bool { return m.Self })
	if i < 0 {
		return
	}
	self := members[i]
	for name, n := range r {
		if n.Valid == nil {
			n.Valid = map[string][]check.SecretKind{}
		}
		n.Valid[self.Name] = valid(n.Hashes, present)
		if self.Leader { // nodes with different addresses for notifications would overwrite each other without end
			n.learn(present, members)
			n.Valid[self.Name] = valid(n.Hashes, present)
		}
		r[name] = n
	}
}

// learn adds the secrets that a removed node can read from the cluster or the archive. So a password counts as changed
// only if the node had lost that access before.
func (n removed) learn(present map[check.SecretKind][]string, members []cluster.MemberStatus) {
	opens := func(k check.SecretKind) bool {
		return k == check.PeerSecret || k == check.Tokens || k == check.ArchiveKey
	}
	if !slices.ContainsFunc(n.exposed(members), opens) {
		return
	}
	for _, kind := range []check.SecretKind{check.Passwords, check.Notifications} {
		if len(present[kind]) > 0 {
			n.Hashes[kind] = present[kind]
		}
	}
}

// exposed returns the kinds that fit at some member.
func (n removed) exposed(members []cluster.MemberStatus) (kinds []check.SecretKind) {
	for _, m := range members {
		kinds = append(kinds, n.Valid[m.Name]...)
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

// Forget ends the finding about a node whose disk is wiped.
func (b Book) Forget(ctx context.Context, node string) error {
	return b.change(ctx, func(r record) { delete(r, node) })
}

func (b Book) change(ctx context.Context, change func(record)) error {
	return meta.Decide(ctx, b.Settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
		r := recordIn(now)
		change(r)
		var value json.RawMessage
		if len(r) > 0 {
			value = meta.Encode(r)
		}
		if bytes.Equal(value, now.Values[formats.RemovedNodesKey]) {
			return nil, nil
		}
		return map[string]json.RawMessage{formats.RemovedNodesKey: value}, nil
	})
}

func valid(had, present map[check.SecretKind][]string) (kinds []check.SecretKind) {
	for kind, hashes := range had {
		if slices.ContainsFunc(hashes, func(h string) bool { return slices.Contains(present[kind], h) }) {
			kinds = append(kinds, kind)
		}
	}
	slices.Sort(kinds)
	return kinds
}

// Exposed returns the removed nodes that have had secrets which are still valid.
func (b Book) Exposed() (all []check.RemovedNode) {
	r := recordIn(b.Settings.Settings())
	if len(r) == 0 { // the usual case reads no file
		return nil
	}
	members := b.Members()
	r.update(b.hashes(), members)
	for _, name := range slices.Sorted(maps.Keys(r)) {
		if kinds := r[name].exposed(members); len(kinds) > 0 {
			all = append(all, check.RemovedNode{Name: name, ID: r[name].ID, Secrets: kinds})
		}
	}
	return all
}
