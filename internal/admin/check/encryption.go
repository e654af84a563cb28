package check

import (
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/raftlog/cluster"
)

// Encryption describes a node that encrypts its data directory.
type Encryption struct {
	Node string `json:"node"`
	// Keys are the abbreviated public keys. The private key of each one opens the directory.
	Keys []string `json:"keys,omitempty"`
	// PlainBytes is the size of the data from before the encryption that is still there.
	PlainBytes int64 `json:"plain_bytes"`
	// PasswordFiles are the files of the node that have a password as plain text.
	PasswordFiles []string `json:"password_files,omitempty"`
	// MissingFiles are the password files that the node was started with, and that are gone.
	MissingFiles []string `json:"missing_files,omitempty"`
	// DerivedPassword means that a password for the MySQL servers follows from the peer secret.
	DerivedPassword bool `json:"derived_password,omitempty"`
	// KeyBesideData means that data-key-file is on the filesystem of the data directory.
	KeyBesideData bool `json:"key_beside_data,omitempty"`
	// ExposedArchiveKey is archive-identity-file, if it is on the filesystem of the data directory, or on the
	// root filesystem without the data key.
	ExposedArchiveKey string `json:"exposed_archive_key,omitempty"`
	// Error is why the node cannot read its key again, or cannot complete a rotation.
	Error string `json:"error,omitempty"`
}

// encryptionReason returns why all copies of the data should be encrypted, or "".
func (c Cluster) encryptionReason() string {
	switch what := c.Servers.Source.State.Encrypts(c.Servers.EncryptedTables); {
	case what != "":
		return "the source encrypts " + what
	case len(c.Encryption) > 0:
		return "node " + c.Encryption[0].Node + " encrypts its data"
	}
	return ""
}

// PlainNodes returns the nodes that are up, and do not encrypt their data.
func PlainNodes(members []cluster.MemberStatus, encrypting []Encryption) (names []string) {
	for _, m := range members {
		if (m.Self || m.Up) && !slices.ContainsFunc(encrypting, func(e Encryption) bool { return e.Node == m.Name }) {
			names = append(names, m.Name)
		}
	}
	return names
}

// encryption adds what is stored as plain text, if the site encrypts anything.
func (f *findings) encryption(c Cluster) {
	reason := c.encryptionReason()
	if reason == "" {
		return
	}
	if plain := PlainNodes(c.Members, c.Encryption); len(plain) > 0 {
		f.warn(health.Finding{
			ID: "node_not_encrypted", Text: reason + ", but the rows are plain text on " + strings.Join(plain, ", "),
			Next: "set data-key-file or data-key-command, and restart one node at a time: " +
				"see docs/security.md#encryption-at-rest",
		})
	}
	if a := c.Archive; a != nil && a.Node != "" && a.Error == "" && !a.Encrypted {
		f.warn(health.Finding{
			ID: "archive_not_encrypted", Text: reason + ", but the rows are plain text in the archive",
			Next: "set archive-identity-file on each node: see docs/archive.md",
		})
	}
	if slices.ContainsFunc(c.Encryption, func(e Encryption) bool { return e.DerivedPassword }) {
		f.warn(health.Finding{
			ID: "derived_password", Command: "kingbus server rotate-password", Next: prepareLogin,
			Text: "the password of the managing account follows from the peer secret, which is not encrypted",
		})
	}
	for _, e := range c.Encryption {
		f.encryptedNode(e)
	}
}

func (f *findings) encryptedNode(e Encryption) {
	if e.Error != "" {
		f.warn(health.Finding{
			ID: "data_key_fails", About: health.AboutNode, Name: e.Node, Brief: "may not start again",
			Text: "it cannot use its data key: " + e.Error, Next: "fix that before the node restarts",
		})
	}
	if e.KeyBesideData {
		f.warn(health.Finding{
			ID:   "data_key_beside_data",
			Text: "the key of node " + e.Node + " is on the filesystem of its data, so a copy of that disk has both",
			Next: "move data-key-file to another filesystem, or use data-key-command",
		})
	}
	if e.ExposedArchiveKey != "" {
		f.warn(health.Finding{
			ID: "archive_key_beside_data",
			Text: "node " + e.Node + " encrypts its data, but has the archive's key as plain text in " +
				e.ExposedArchiveKey + ". That key opens the same rows and passwords in the archive",
			Next: "move the file to a filesystem for secrets, change archive-identity-file, and restart the node",
		})
	}
	if e.PlainBytes > 0 {
		f.warn(health.Finding{
			ID:   "plain_data",
			Text: fmt.Sprintf("node %s still has %d MiB from before its encryption", e.Node, (e.PlainBytes-1)>>20+1),
			Next: "wait for the retention, or add a new node and remove this one: " +
				"see docs/security.md#encryption-at-rest",
		})
	}
	if len(e.PasswordFiles) > 0 {
		f.warn(health.Finding{
			ID: "password_file", Mild: true,
			Text: "node " + e.Node + " has passwords as plain text in " + strings.Join(e.PasswordFiles, ", "),
			Next: "let the cluster store the passwords. Remove the settings that name these files, restart the " +
				"node, and then remove the files: see docs/security.md#encryption-at-rest",
		})
	}
	if len(e.MissingFiles) > 0 {
		f.warn(health.Finding{
			ID: "password_file", About: health.AboutNode, Name: e.Node, Brief: "may not start again",
			Text: "it cannot start again while its settings name password files that are gone: " +
				strings.Join(e.MissingFiles, ", "),
			Next: "bring the files back. Or, if the cluster stores the passwords, remove these settings, and " +
				"restart the node: see docs/security.md#encryption-at-rest",
		})
	}
}
