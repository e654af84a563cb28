package enroll

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"kingbus/internal/base/machine"
	"kingbus/internal/base/textfile"
	"kingbus/internal/settings/config"
)

// Machine is the place of one node on this machine.
type Machine struct {
	// Settings is the absolute path of the node's YAML file. The other files are beside it.
	Settings string
	// Service is the account that runs the node. If it is nil, that is the account of this process.
	Service *machine.Owner
}

// Instance returns the name of the node among several on this machine, or "" for kingbus.yaml.
func (m Machine) Instance() string {
	name := strings.TrimSuffix(filepath.Base(m.Settings), filepath.Ext(m.Settings))
	if name == "kingbus" {
		return ""
	}
	return name
}

// beside returns the path of a file that belongs to the settings.
func (m Machine) beside(name string) string {
	if instance := m.Instance(); instance != "" {
		name = instance + "." + name
	}
	return filepath.Join(filepath.Dir(m.Settings), name)
}

// Keys returns the directory with the node's certificates and secrets.
func (m Machine) Keys() string { return m.beside("keys") }

// Environment returns the file with the variables that systemd gives to the node.
func (m Machine) Environment() string { return m.beside("environment") }

// progressFile returns the path of the file that exists while init or join has not finished.
func (m Machine) progressFile() string { return m.beside("unfinished") }

// Progress describes an init or a join that has not finished.
type Progress struct {
	Command string `json:"command"` // init, join or recover
	Claim   string `json:"claim"`   // see Request
	// Installed is true once the settings are in place. Then only the steps that need a running node
	// remain.
	Installed bool `json:"-"`
	stored    bool
}

// recovering is what an interrupted `kingbus recover` leaves in the data directory. Its next run removes that.
const recovering = "recovering"

// ErrInstalled is returned for a machine that is a node already.
var ErrInstalled = errors.New("this machine is a node already")

// Inspect returns where a command has to begin, and changes nothing. Its error is ErrInstalled if the
// command would overwrite something.
func (m Machine) Inspect(command, dataDir string) (Progress, error) {
	p := Progress{Command: command, Claim: rand.Text()}
	var old Progress
	text, err := os.ReadFile(m.progressFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return p, err
	}
	// A file that cannot be decoded was torn before its claim was sent anywhere.
	if json.Unmarshal(text, &old) == nil && old.Command == command {
		p.Claim, p.stored = old.Claim, true
	}
	switch configured, err := m.configured(); {
	case err != nil:
		return p, err
	case configured && p.stored:
		p.Installed = true
		return p, nil
	case configured && old.Command != "":
		return p, fmt.Errorf(
			"%w: `kingbus %s` has written %s, and has not finished",
			ErrInstalled,
			old.Command,
			m.Settings,
		)
	case configured:
		return p, fmt.Errorf("%w: %s has settings", ErrInstalled, m.Settings)
	}
	if _, err := os.Lstat(m.Keys()); err == nil && !m.keysUnused() {
		return p, fmt.Errorf("%w: %s exists", ErrInstalled, m.Keys())
	}
	found, err := os.ReadDir(dataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return p, err
	}
	for _, f := range found {
		if f.Name() != "lost+found" && (command != "recover" || f.Name() != recovering) {
			return p, fmt.Errorf("%w: the data directory %s is not empty", ErrInstalled, dataDir)
		}
	}
	return p, nil
}

// configured reports whether the settings exist, and differ from those that come with the package.
func (m Machine) configured() (bool, error) {
	if _, err := os.ReadFile(m.Settings); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		return false, err
	}
	cfg, err := config.Load(config.Input{File: m.Settings})
	if err != nil {
		return true, nil //nolint:nilerr // somebody has edited the file
	}
	packaged := map[string]string{"data-dir": "/var/lib/kingbus", "mysql-listen": "127.0.0.1:3307"}
	for key, value := range cfg.Texts() {
		if packaged[key] != value {
			return true, nil
		}
	}
	return false, nil
}

// keysUnused reports whether Install has created the keys, and was interrupted before any node could use
// them.
func (m Machine) keysUnused() bool {
	_, err := os.Stat(filepath.Join(m.Keys(), stagedSettings))
	return err == nil
}

// Begin records a command that is about to change something, so that it can be repeated. undo removes the
// record again, unless an earlier run has written it.
func (m Machine) Begin(p Progress) (undo func() error, err error) {
	if p.stored {
		return func() error { return nil }, nil
	}
	text, err := json.Marshal(p)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(m.Settings), 0o755); err != nil {
		return nil, err
	}
	return m.Finish, Machine{}.write(m.progressFile(), text)
}

// Finish records that the command has finished.
func (m Machine) Finish() error {
	if err := os.Remove(m.progressFile()); err != nil {
		return err
	}
	return machine.SyncDir(filepath.Dir(m.Settings))
}

// joinLines are in the settings of each node whose cluster exists.
const joinLines = "\n# With an empty data directory, wait for `kingbus node add`, and do not begin another cluster.\n" +
	"join: true\n"

// Founded changes the settings of the first node after it has begun the cluster.
func (m Machine) Founded() error {
	cfg, err := config.Load(config.Input{File: m.Settings})
	if err != nil || cfg.Peers.Join || cfg.Peers.Initial != nil {
		return err
	}
	text, err := textfile.Read(m.Settings, textfile.MaxSize)
	if err != nil {
		return err
	}
	return m.write(m.Settings, []byte(text+joinLines))
}

// write creates or replaces a file that the service can read, and that only this process's account can change.
func (m Machine) write(path string, content []byte) error {
	f := machine.File{Path: path, Text: string(content), Mode: 0o600}
	if m.Service != nil {
		f.Mode, f.Owner = 0o640, &machine.Owner{UID: -1, GID: m.Service.GID}
	}
	return f.Write()
}

// share gives the group of the service access to a file or a directory.
func (m Machine) share(path string, mode fs.FileMode) error {
	if m.Service == nil {
		return nil
	}
	return errors.Join(os.Chown(path, -1, m.Service.GID), os.Chmod(path, mode))
}

// give makes the service the owner of a file or a directory.
func (m Machine) give(path string) error {
	if m.Service == nil {
		return nil
	}
	return os.Chown(path, m.Service.UID, m.Service.GID)
}

// GiveAll makes the service the owner of a directory and of all that it has. It follows no link out of it.
func (m Machine) GiveAll(dir string) error {
	if m.Service == nil {
		return nil
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	return errors.Join(fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = root.Lchown(name, m.Service.UID, m.Service.GID)
		}
		if errors.Is(err, fs.ErrNotExist) { // the node may run already
			return nil
		}
		return err
	}), root.Close())
}
