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

// Finding lists the secrets in the order in which the operator must rotate them. The passwords come late, because an
// attacker could read new ones from the cluster with the peer secret or a token, and from the archive with its key.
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
		Text: "anyone with the disk of the removed node " + n.Name + " can read new rows, because these secrets on " +
			"it are still valid: " + strings.Join(names, ", "),
		Next: "rotate them in this order, as docs/security.md#after-the-removal-of-a-node describes. If that disk is " +
			"wiped, or stays in this cluster, run `kingbus node remove " + input.Shell(n.Name) + " --wiped` instead",
	}
}
