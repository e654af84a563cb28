package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"kingbus/internal/admin/check"
	"kingbus/internal/base/keys"
	"kingbus/internal/base/notify"
	"kingbus/internal/base/textfile"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/prepare"
	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
)

const (
	// keyEvery is the time between two attempts to get the key at a start, and between two looks at its file.
	keyEvery = 2 * time.Second
	// keyCommandEvery is how often a running node asks --data-key-command whether the key has changed.
	keyCommandEvery = time.Minute
)

// encryption is the state of the encryption at rest.
type encryption struct {
	key     datakey.Identities               // at the start
	own     atomic.Pointer[check.Encryption] // nil without a key
	section meta.Section[*check.Encryption]
}

// ReadDataKey returns the key for a data directory, or nil if there is none. No error contains a key.
func ReadDataKey(ctx context.Context, from config.DataKey) (key datakey.Identities, warning string, err error) {
	flag, text := "--data-key-file", ""
	switch err = from.Check(); {
	case err != nil || !from.Given():
		return nil, "", err
	case from.File != "":
		text, warning, err = from.ReadFile()
	default:
		var out []byte
		if out, err = runSecretCommand(ctx, from.Command); err != nil {
			err = fmt.Errorf("--data-key-command, %w", err)
		}
		flag, text = "--data-key-command", string(out)
	}
	if err != nil && archive.HasPrivateKey(err.Error()) {
		err = fmt.Errorf("%s gives no key. The error is not shown, because it contains a private key", flag)
	}
	if err != nil {
		return nil, "", err
	}
	if key, err = archive.ParseIdentities(textfile.Trim(text)); err != nil {
		err = fmt.Errorf("%s: %w", flag, err)
	}
	return key, warning, err
}

// awaitDataKey gets the key for the start. It repeats a command that fails until ctx ends, because the key
// service may be starting, too.
func (n *Node) awaitDataKey(ctx context.Context) error {
	e := &n.encryption
	e.section.Report(e.own.Load)
	var logged time.Time
	for n.cfg.DataKey.Given() && ctx.Err() == nil {
		key, warning, err := ReadDataKey(ctx, n.cfg.DataKey)
		if warning != "" {
			n.log.Warn(warning)
		}
		if err == nil {
			e.key = key
			return nil
		}
		if n.cfg.DataKey.Command == "" {
			return settingsError(err)
		}
		if time.Since(logged) >= 30*time.Second {
			logged = time.Now()
			n.log.Error("waiting for the key of the data directory", "error", err,
				"next_step", "fix the command or its key service; the node then starts by itself")
		}
		notify.Pause(ctx, keyEvery)
	}
	return nil
}

// watchDataKey follows changes of the key. A failure is only reported, because the node has its data keys.
func (n *Node) watchDataKey() error {
	if !n.cfg.DataKey.Given() {
		return nil
	}
	n.describeEncryption(nil)
	asked := time.Now()
	var failure error
	n.repeat("watch of the data key", keyEvery, func(ctx context.Context) {
		if n.cfg.DataKey.Command == "" || time.Since(asked) >= keyCommandEvery {
			err := n.rotateDataKey(ctx)
			if err != nil && failure == nil && ctx.Err() == nil {
				n.log.Error("cannot use the key of the data directory; the node continues, but may not start again",
					"error", err)
			}
			asked, failure = time.Now(), err
		}
		n.describeEncryption(failure)
	})
	return nil
}

func (n *Node) rotateDataKey(ctx context.Context) error {
	key, _, err := ReadDataKey(ctx, n.cfg.DataKey)
	if err != nil {
		return err
	}
	ring := n.stream.Cluster().Keys()
	before := ring.Current()
	if err = ring.Rotate(key); err == nil && ring.Current() != before {
		n.log.Info("rotated the key of the data directory", "public_keys", strings.Join(ring.PublicKeys(), ","))
	}
	return err
}

// describeEncryption updates what this node reports. failure is that of the last look at the key.
func (n *Node) describeEncryption(failure error) {
	e := check.Encryption{
		Node: n.cfg.Peers.Name, Keys: n.stream.Cluster().Keys().PublicKeys(), PasswordFiles: n.passwordFiles(),
		KeyBesideData: sameFilesystem(n.cfg.DataKey.File, n.cfg.DataDir), DerivedPassword: n.derivedPassword(),
	}
	if key := n.cfg.Archive.IdentityFile; sameFilesystem(key, n.cfg.DataDir) ||
		sameFilesystem(key, "/") && !sameFilesystem(key, n.cfg.DataKey.File) {
		e.ExposedArchiveKey = key
	}
	for _, name := range n.cfg.PasswordFiles() {
		if !slices.Contains(e.PasswordFiles, name) {
			e.MissingFiles = append(e.MissingFiles, name)
		}
	}
	var err error
	e.PlainBytes, err = n.stream.Cluster().PlainBytes()
	if err = errors.Join(failure, err); err != nil {
		e.Error = err.Error()
	}
	n.encryption.own.Store(&e)
}

// encrypted returns the nodes that are up and have a key, by name.
func (n *Node) encrypted() (all []check.Encryption) {
	if own := n.encryption.own.Load(); own != nil {
		all = append(all, *own)
	}
	for name, e := range n.encryption.section.All() {
		if e != nil && name != n.cfg.Peers.Name {
			all = append(all, *e)
		}
	}
	slices.SortFunc(all, func(a, b check.Encryption) int { return strings.Compare(a.Node, b.Node) })
	return all
}

// passwordFiles returns the password files that the settings name, or that are among the node's keys.
func (n *Node) passwordFiles() []string {
	names := append(n.cfg.PasswordFiles(), filepath.Join(n.cfg.DataDir, "keys", keys.MySQLPasswordFile))
	if token := n.cfg.Admin.TokenFile; token != "" {
		for _, name := range []string{keys.MySQLPasswordFile, "source.pw", "reads.pw", "replica.pw"} {
			names = append(names, filepath.Join(filepath.Dir(token), name))
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		_, err := os.Stat(name)
		return err != nil
	})
}

// derivedPassword reports whether a stored password follows from the peer secret.
func (n *Node) derivedPassword() bool {
	// Other parts report these errors.
	secret, _ := n.cfg.ReadPeerSecret()
	logins, _ := n.roster.Servers()
	link, _, _ := n.follow.Setting()
	// The file has two secrets during its rotation.
	return slices.ContainsFunc(append(strings.Fields(secret.Reveal()), secret.Reveal()), func(secret string) bool {
		derived := prepare.NewPassword(secret)
		return link.Password == derived ||
			slices.ContainsFunc(logins, func(s mysqlctl.Server) bool { return s.Password == derived })
	})
}

func sameFilesystem(a, b string) bool {
	var first, second syscall.Stat_t
	return syscall.Stat(a, &first) == nil && syscall.Stat(b, &second) == nil && first.Dev == second.Dev
}
