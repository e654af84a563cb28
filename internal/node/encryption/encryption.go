// Package encryption gets the key of the data directory, follows its rotation, and reports what is still plain text.
package encryption

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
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
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/program"
	"kingbus/internal/setup/prepare"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/stream"
)

const (
	// Every is the time between two attempts to get the key at a start, and between two looks at its file.
	Every = 2 * time.Second
	// keyCommandEvery is how often a running node asks --data-key-command whether the key has changed.
	keyCommandEvery = time.Minute
)

// ReadKey returns the key for a data directory, or nil if there is none. No error contains a key.
func ReadKey(ctx context.Context, from config.DataKey) (key datakey.Identities, warning string, err error) {
	flag, text := "--data-key-file", ""
	switch err = from.Check(); {
	case err != nil || !from.Given():
		return nil, "", err
	case from.File != "":
		text, warning, err = from.ReadFile()
	default:
		var out []byte
		if out, err = program.Secret(ctx, from.Command); err != nil {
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

// AwaitKey gets the key for the start, or nil if there is none. It repeats a command that fails until ctx ends,
// because the key service may be starting, too.
func AwaitKey(ctx context.Context, from config.DataKey, log *slog.Logger) (datakey.Identities, error) {
	var logged time.Time
	for from.Given() && ctx.Err() == nil {
		key, warning, err := ReadKey(ctx, from)
		if warning != "" {
			log.Warn(warning)
		}
		if err == nil {
			return key, nil
		}
		if from.Command == "" {
			return nil, err
		}
		if time.Since(logged) >= 30*time.Second {
			logged = time.Now()
			log.Error("waiting for the key of the data directory", "error", err,
				"next_step", "fix the command or its key service; the node then starts by itself")
		}
		notify.Pause(ctx, Every)
	}
	return nil, nil
}

// Config has what a Watcher needs.
type Config struct {
	Settings *config.Config
	Log      *slog.Logger
	Stream   *stream.Stream
	Follow   *follow.Store
	Fleet    *fleet.Fleet
	Reports  *meta.Reports
}

// Watcher follows changes of the key. A failure is only reported, because the node has its data keys.
type Watcher struct {
	Config
	own     atomic.Pointer[check.Encryption] // nil without a key
	section meta.Section[*check.Encryption]

	asked   time.Time // when the key was last read
	failure error     // of that attempt
}

// NewWatcher returns a Watcher, and begins to report the encryption of this node.
func NewWatcher(cfg Config) *Watcher {
	w := &Watcher{Config: cfg, section: meta.NewSection[*check.Encryption](cfg.Reports, "encryption")}
	w.section.Report(w.own.Load)
	if cfg.Settings.DataKey.Given() {
		w.describeEncryption(nil)
		w.asked = time.Now()
	}
	return w
}

// Look reads the key if that is due, and updates the report. Only one goroutine may call it, and only with a key.
func (w *Watcher) Look(ctx context.Context) {
	if w.Settings.DataKey.Command == "" || time.Since(w.asked) >= keyCommandEvery {
		err := w.rotateDataKey(ctx)
		if err != nil && w.failure == nil && ctx.Err() == nil {
			w.Log.Error("cannot use the key of the data directory; the node continues, but may not start again",
				"error", err)
		}
		w.asked, w.failure = time.Now(), err
	}
	w.describeEncryption(w.failure)
}

func (w *Watcher) rotateDataKey(ctx context.Context) error {
	key, _, err := ReadKey(ctx, w.Settings.DataKey)
	if err != nil {
		return err
	}
	ring := w.Stream.Cluster().Keys()
	before := ring.Current()
	if err = ring.Rotate(key); err == nil && ring.Current() != before {
		w.Log.Info("rotated the key of the data directory", "public_keys", strings.Join(ring.PublicKeys(), ","))
	}
	return err
}

// describeEncryption updates what this node reports. failure is that of the last look at the key.
func (w *Watcher) describeEncryption(failure error) {
	e := check.Encryption{
		Node: w.Settings.Peers.Name, Keys: w.Stream.Cluster().Keys().PublicKeys(), PasswordFiles: w.passwordFiles(),
		KeyBesideData:   sameFilesystem(w.Settings.DataKey.File, w.Settings.DataDir),
		DerivedPassword: w.derivedPassword(),
	}
	if key := w.Settings.Archive.IdentityFile; sameFilesystem(key, w.Settings.DataDir) ||
		sameFilesystem(key, "/") && !sameFilesystem(key, w.Settings.DataKey.File) {
		e.ExposedArchiveKey = key
	}
	for _, name := range w.Settings.PasswordFiles() {
		if !slices.Contains(e.PasswordFiles, name) {
			e.MissingFiles = append(e.MissingFiles, name)
		}
	}
	var err error
	e.PlainBytes, err = w.Stream.Cluster().PlainBytes()
	if err = errors.Join(failure, err); err != nil {
		e.Error = err.Error()
	}
	w.own.Store(&e)
}

// All returns the nodes that are up and have a key, by name.
func (w *Watcher) All() (all []check.Encryption) {
	if own := w.own.Load(); own != nil {
		all = append(all, *own)
	}
	for name, e := range w.section.All() {
		if e != nil && name != w.Settings.Peers.Name {
			all = append(all, *e)
		}
	}
	slices.SortFunc(all, func(a, b check.Encryption) int { return strings.Compare(a.Node, b.Node) })
	return all
}

// passwordFiles returns the password files that the settings name, or that are among the node's keys.
func (w *Watcher) passwordFiles() []string {
	names := append(w.Settings.PasswordFiles(), filepath.Join(w.Settings.DataDir, "keys", keys.MySQLPasswordFile))
	if token := w.Settings.Admin.TokenFile; token != "" {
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
func (w *Watcher) derivedPassword() bool {
	// Other parts report these errors.
	secret, _ := w.Settings.ReadPeerSecret()
	logins, _ := w.Fleet.Store.Servers()
	link, _, _ := w.Follow.Setting()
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
