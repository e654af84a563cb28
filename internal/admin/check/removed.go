package check

import (
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/health"
)

// SecretKind is a kind of secret that each node has.
type SecretKind string

// The kinds of secrets.
const (
	PeerSecret  SecretKind = "peer_secret"
	Tokens      SecretKind = "tokens"
	ArchiveKey  SecretKind = "archive_key"
	Passwords   SecretKind = "passwords"
	BucketLogin SecretKind = "bucket_login"
	// Notifications are the addresses of the webhook and of the heartbeat.
	Notifications SecretKind = "notifications"
)

// RemovedNode is a former node whose disk has secrets that are still valid.
type RemovedNode struct {
	Name    string
	ID      uint64
	Secrets []SecretKind
}

// Finding names the secrets in a safe order. Whoever has the peer secret or a token can read the new passwords from the
// cluster, and whoever has the archive's key can read them there. So the passwords come after those.
func (n RemovedNode) Finding() health.Finding {
	var names []string
	for _, s := range []struct {
		kind SecretKind
		name string
	}{
		{PeerSecret, "the peer secret"}, {Tokens, "the shared tokens"}, {ArchiveKey, "the archive's key"},
		{Passwords, "the passwords at the MySQL servers"}, {Notifications, "the addresses for notifications"},
		{BucketLogin, "the bucket's login"},
	} {
		if slices.Contains(n.Secrets, s.kind) {
			names = append(names, s.name)
		}
	}
	return health.Finding{
		ID: "removed_node", Name: n.Name,
		Text: "the disk of the removed node " + n.Name + " has secrets that are still valid, so whoever gets it can " +
			"read new rows: " + strings.Join(names, ", "),
		Next: "rotate them in this order, as docs/security.md#after-the-removal-of-a-node describes. If that disk is " +
			"wiped, or stays in this cluster, run `kingbus node remove " + input.Shell(n.Name) + " --wiped` instead",
	}
}
