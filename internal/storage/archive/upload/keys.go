package upload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/formats"
	agekeys "kingbus/internal/base/keys"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
)

// RecipientsKey is the key of Recipients in the settings of the cluster.
const RecipientsKey = "archive-recipients"

// Recipients are the public keys for which every leader encrypts, whatever its own settings say. A
// cluster that does not encrypt does not have them.
type Recipients struct {
	// Address is the archive to which they apply.
	Address string   `json:"address"`
	Keys    []string `json:"keys"`
}

// reportsWait is how long a leader waits for the keys of other nodes while the cluster has none.
const reportsWait = 2 * time.Second

// recipientsIn returns the cluster's public keys for this archive.
func (u *Uploader) recipientsIn(s meta.Settings) []string {
	var r Recipients
	if json.Unmarshal(s.Values[RecipientsKey], &r) != nil || r.Address != u.Archive.Store.String() {
		return nil
	}
	return r.Keys
}

// ErrNoKey is the refusal of an archive that would have the rows as plain text.
var ErrNoKey = errors.New("the archive needs a key, so nothing is archived: run " +
	"`(umask 077; set -C; kingbus archive key > archive.key)`, give that file to each node as " +
	"--archive-identity-file, and restart them. Or, to let everybody with access to the archive read all rows, run " +
	"`kingbus config set archive-unencrypted=true`")

var errMixedKeys = errors.New("the nodes have both post-quantum keys and older ones, for which the earlier release " +
	"cannot encrypt together: run `kingbus upgrade finish` first, or give all nodes keys of one kind")

// nextRecipients returns the public keys that follow the cluster's present ones. The arguments nodes
// and all are from Uploader.nodes.
//
// A cluster begins with the keys of all nodes, so that the key that the operator has saved is among
// them. It changes its keys only if all nodes have the same new ones, and if their settings show
// that the operator knows a present one. It never stops encrypting.
func nextRecipients(present []string, nodes []Peer, all bool) []string {
	if len(present) == 0 {
		var keys []string
		for _, n := range nodes {
			keys = append(keys, n.Recipients...)
		}
		slices.Sort(keys)
		return slices.Compact(keys)
	}
	wanted := nodes[0].Recipients
	differs := func(n Peer) bool {
		return !slices.Equal(n.Recipients, wanted) ||
			!archive.ShareKey(wanted, present) && !archive.ShareKey(n.Identities, archive.KeyIDs(present))
	}
	if !all || len(wanted) == 0 || slices.ContainsFunc(nodes, differs) {
		return present
	}
	return wanted
}

// beginKeys decides for whom a new leader encrypts. It refuses to add plain text to an archive that
// is encrypted, and to write plain text that nobody has asked for.
func (t *term) beginKeys(ctx context.Context) error {
	for end := time.Now().Add(reportsWait); t.recipientsIn(t.Stream.Settings()) == nil && time.Now().Before(end); {
		if _, all := t.nodes(); all || !sleep(ctx, poll) {
			break
		}
	}
	if err := t.updateKeys(ctx); err != nil {
		return err
	}
	files := t.Archive.Files()
	switch {
	case len(t.keys) > 0:
	case len(files) > 0 && files[len(files)-1].Encrypted():
		return errors.New("the archive is encrypted, but no node has a key: give all nodes --archive-identity-file " +
			"or --archive-recipient. To archive without encryption, give --archive another address")
	case t.AllowsPlain != nil && !t.AllowsPlain():
		return ErrNoKey
	}
	return nil
}

// updateKeys stores the cluster's public keys if they change, and encrypts for them. Until the
// change is stored, the former keys stay in use.
func (t *term) updateKeys(ctx context.Context) error {
	var keys []string
	err := meta.Decide(ctx, t.Stream, func(now meta.Settings) (map[string]json.RawMessage, error) {
		present := t.recipientsIn(now)
		nodes, all := t.nodes()
		if keys = nextRecipients(present, nodes, all); slices.Equal(keys, present) {
			return nil, nil
		}
		to, err := archive.ParseKeys(keys)
		if err != nil {
			return nil, err
		}
		if agekeys.MixedKinds(to) && t.Stream.Status().Node.Format < formats.MixedKeys {
			return nil, errMixedKeys
		}
		return map[string]json.RawMessage{RecipientsKey: meta.Encode(Recipients{t.Archive.Store.String(), keys})}, nil
	})
	if err != nil {
		return err
	}
	if slices.Equal(keys, t.keys) {
		return nil
	}
	to, err := archive.ParseKeys(keys)
	if err != nil {
		return err
	}
	t.Archive.EncryptFor(to)
	t.keys, t.revision = keys, 0 // the settings are archived again, for these keys
	t.Log.Info("encrypting the archive", "key_ids", archive.KeyIDs(keys))
	return nil
}

// keysProblem returns an error that names the nodes whose keys are not those of the cluster.
func keysProblem(keys []string, nodes []Peer) error {
	ids := archive.KeyIDs(keys)
	var other []string
	for _, n := range nodes {
		if !slices.Equal(n.Recipients, keys) {
			other = append(other, n.Name)
		}
	}
	if len(keys) == 0 || len(other) == 0 {
		return nil
	}
	slices.Sort(other)
	return fmt.Errorf("the keys of %s differ from those of the cluster, which encrypts for the public keys that end "+
		"with %s: give all nodes the same --archive-identity-file and --archive-recipient. To change the key, "+
		"keep the present one in the identity file", strings.Join(other, ", "), strings.Join(ids, ", "))
}

// readingKeys returns the ids of the keys with which the archive can be restored. These are the
// private keys of the nodes. If the nodes only write, the operator has those of the cluster's keys.
func readingKeys(keys []string, nodes []Peer) (ids []string) {
	for _, n := range nodes {
		ids = append(ids, n.Identities...)
	}
	if len(ids) == 0 {
		return archive.KeyIDs(keys)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
