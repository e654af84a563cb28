package enroll

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"kingbus/internal/base/input"
	"kingbus/internal/base/keys"
	"kingbus/internal/base/textfile"
	"kingbus/internal/raftlog/peer"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive/store"
)

// Bundle is what all nodes of a cluster have in common. It has all their secrets.
type Bundle struct {
	// Settings has the text of each common setting, by key.
	Settings map[string]string `json:"settings"`
	// Files has the content of each common file, by the key of the setting that names it.
	Files map[string][]byte `json:"files"`
	// Environment has the variables with the credentials for the archive's bucket.
	Environment map[string]string `json:"environment,omitempty"`
	// RetainSize is how much binlog the cluster keeps, in bytes. 0 means no limit.
	RetainSize uint64 `json:"retain_size,omitempty"`
	// Encrypted means that the node encrypts its data. Its key is never in the bundle.
	Encrypted bool `json:"encrypted,omitempty"`
	// ArchiveGID is the number of the group kingbus-archive, if the archive is a directory and the node has that group.
	ArchiveGID int `json:"archive_gid,omitempty"`
}

// ReadsUser is the account for forwarded reads in a new Bundle.
const ReadsUser = "kingbus_reads"

// NewBundle returns the bundle of a new cluster: the settings, and new secrets. With the setting archive,
// it has a key for it. With reads, it has a login for forwarded reads.
func NewBundle(settings map[string]string, reads bool, now time.Time) (Bundle, error) {
	cert, key, err := keys.NewAuthority(now)
	if err != nil {
		return Bundle{}, err
	}
	secret := func() []byte { return []byte(peer.NewSecret() + "\n") }
	b := Bundle{Settings: maps.Clone(settings), Files: map[string][]byte{
		"ca-cert": cert, "ca-key": key,
		"peer-secret-file": secret(), "admin-token-file": secret(), "admin-read-token-file": secret(),
	}}
	if settings["archive"] != "" {
		identity, err := age.GenerateHybridIdentity()
		if err != nil {
			return Bundle{}, fmt.Errorf("make a key for the archive: %w", err)
		}
		b.Files["archive-identity-file"] = fmt.Appendf(nil, "# public key: %s\n%s\n", identity.Recipient(), identity)
	}
	if reads {
		b.Settings["reads-user"] = cmp.Or(settings["reads-user"], ReadsUser)
		// The prefix has the kinds of characters that MySQL's validate_password demands.
		b.Files["reads-password-file"] = []byte("Kb1-" + peer.NewSecret()[:28] + "\n")
	}
	return b, nil
}

// isLocal reports whether a setting describes one machine, so that other nodes must not copy it.
func isLocal(key, value string) bool {
	if key == "primary-listen" { // applications expect it on all nodes
		host, _, _ := input.Address(value) // config has checked it
		ip, err := netip.ParseAddr(host)
		return host != "" && (err != nil || !ip.IsUnspecified())
	}
	return slices.Contains([]string{
		"data-dir", "node-name", "mysql-listen", "mysql-advertise", "admin-listen", "admin", "peer-listen",
		"peer-advertise", "initial-cluster", "join", "tls-cert", "tls-key", "admin-tls-cert", "admin-tls-key",
		"memory-limit", "data-key-file", "data-key-command",
	}, key)
}

// isFile reports whether the bundle has the content of the file that a setting names. Programs are not
// copied.
func isFile(s config.Setting) bool { return s.Value == "FILE" && s.Key != "switch-hook" }

// ErrPeerCertificates is returned for a node whose peers need certificates of the operator's CA.
var ErrPeerCertificates = errors.New("the nodes authenticate each other with --peer-cert, " +
	"and kingbus cannot issue such a certificate")

// BundleOf returns the bundle of a running node. It reads the files again, because they may have changed.
// getenv reads the node's environment.
func BundleOf(cfg *config.Config, getenv func(string) string) (Bundle, error) {
	if cfg.Peers.TLS.Cert != "" {
		return Bundle{}, ErrPeerCertificates
	}
	given := cfg.Texts()
	for key, name := range map[string]string{
		"admin-token-file": keys.TokenFile, "admin-read-token-file": keys.ReadTokenFile,
	} {
		if given[key] == "" {
			given[key] = filepath.Join(cfg.DataDir, "keys", name)
		}
	}
	b := Bundle{Settings: map[string]string{}, Files: map[string][]byte{}, Encrypted: cfg.DataKey.Given()}
	for _, s := range config.Settings() {
		value := given[s.Key]
		switch {
		case value == "" || isLocal(s.Key, value):
		case s.Secret:
			b.Files[s.Key+"-file"] = []byte(value + "\n")
		case isFile(s):
			content, err := textfile.Read(value, textfile.MaxSize)
			if err != nil {
				return Bundle{}, fmt.Errorf("--%s: %w", s.Key, err)
			}
			b.Files[s.Key] = []byte(content)
		default:
			b.Settings[s.Key] = value
		}
	}
	if store.Dir(cfg.Archive.URL) != "" { // the directory itself is not asked, because its mount may hang
		b.ArchiveGID = LocalGID()
	}
	b.Environment = BucketLogin(cfg.Archive.URL, getenv)
	return b, nil
}

// BucketLogin returns the variables with the credentials for an archive, or nil. A login with a session token ends
// soon, so a copy would not last.
func BucketLogin(address string, getenv func(string) string) map[string]string {
	if !strings.HasPrefix(address, "s3:") || getenv("AWS_SESSION_TOKEN") != "" {
		return nil
	}
	login := map[string]string{}
	for _, name := range bucketVariables() {
		if value := getenv(name); value != "" {
			login[name] = value
		}
	}
	return login
}

func bucketVariables() []string {
	return []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION"}
}

// check returns an error if this release does not know a key of the bundle. Keys become names of files.
func (b Bundle) check() error {
	known := map[string]config.Setting{}
	for _, s := range config.Settings() {
		known[s.Key] = s
	}
	const refusal = "the cluster has the setting %.64q, which this kingbus does not know: " +
		"install the version of the other nodes"
	for key := range b.Settings {
		if s, ok := known[key]; !ok || s.Secret || isFile(s) {
			return fmt.Errorf(refusal, key)
		}
	}
	for key := range b.Files {
		if !isFile(known[key]) {
			return fmt.Errorf(refusal, key)
		}
	}
	return nil
}

// Warnings returns what a machine lacks for the settings of the bundle. free is the space for its data
// directory, in bytes.
func (b Bundle) Warnings(free uint64) (out []string) {
	if b.RetainSize > free/4*3 {
		out = append(out, fmt.Sprintf("the cluster keeps %d MiB of binlog, but this machine has only %d MiB free. "+
			"Give it a larger disk, or run `kingbus config set retain-size=%s`",
			b.RetainSize>>20, free>>20, RetainSize(free)))
	}
	for _, key := range []string{"switch-hook", "source-password-command"} {
		if b.Settings[key] != "" {
			out = append(out, "the setting "+key+" names a program, which is not copied: install it on this machine")
		}
	}
	if dir := store.Dir(b.Settings["archive"]); dir != "" {
		if _, err := os.Stat(dir); err != nil {
			out = append(out, fmt.Sprintf("this machine lacks the archive's directory (%v): "+
				"mount it, and restart the node", err))
		}
	}
	return out
}
