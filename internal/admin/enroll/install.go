package enroll

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/base/keys"
	"kingbus/internal/base/machine"
	"kingbus/internal/settings/config"
)

// Local is what a node does not share with the others.
type Local struct {
	// Settings has at least data-dir. It overrides the settings of the bundle.
	Settings map[string]string
	// Hosts are the names and addresses for the node's certificate. There is at least one.
	Hosts []string
	// Join is false for the first node of a cluster.
	Join bool
}

// Files in the directory of the keys, beside those of the bundle.
const (
	stagedSettings = "settings.new"
	nodeKey        = "node-key.pem"
	// renewedDir is the only directory of the settings in which the service can write.
	renewedDir = "tls"
	nodeCert   = renewedDir + "/node.pem"
)

// fileName returns the name of the file for a setting.
func fileName(key string) string {
	return cmp.Or(map[string]string{
		"ca-cert": "ca.pem", "ca-key": "ca-key.pem", "archive-identity-file": "archive.key",
		"source-password-file": "source.pw", "reads-password-file": "reads.pw", "replica-password-file": "replica.pw",
	}[key], strings.TrimSuffix(key, "-file"))
}

// Install writes the files of a node. Call Inspect and Begin first.
//
// The directory of the keys appears with one rename, and has the settings in it. A second rename moves
// them to their place, which completes the installation. Before it, Install can be repeated.
func (m Machine) Install(b Bundle, l Local, now time.Time) (err error) {
	files, err := m.files(b, l, now)
	if err != nil {
		return err
	}
	tmp := m.Keys() + ".new"
	defer func() {
		if err != nil {
			err = errors.Join(err, m.removeUnused(tmp))
		}
	}()
	if err := m.removeUnused(tmp); err != nil {
		return err
	}
	if err := m.writeKeys(tmp, files); err != nil {
		return err
	}
	if err := os.Rename(tmp, m.Keys()); err != nil {
		return err
	}
	staged := filepath.Join(m.Keys(), stagedSettings)
	cfg, err := config.Load(config.Input{File: staged})
	if err != nil {
		return err
	}
	if _, err := cfg.CheckServe(); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(cfg.DataDir), 0o755); err != nil { // the service must pass through
		return err
	}
	if err := os.MkdirAll(cfg.DataDir, 0o750); err != nil {
		return err
	}
	parent := filepath.Dir(m.Settings)
	if err := errors.Join(m.give(cfg.DataDir), m.writeEnvironment(b.Environment), machine.SyncDir(parent)); err != nil {
		return err
	}
	if err := os.Rename(staged, m.Settings); err != nil {
		return err
	}
	return errors.Join(machine.SyncDir(m.Keys()), machine.SyncDir(parent))
}

// removeUnused removes the keys of an Install that has not completed. The rename keeps an interruption
// from leaving keys that seem to be in use.
func (m Machine) removeUnused(tmp string) error {
	if err := os.RemoveAll(tmp); err != nil || !m.keysUnused() {
		return err
	}
	return errors.Join(os.Rename(m.Keys(), tmp), os.RemoveAll(tmp))
}

// files returns the content of the directory of the keys, by name.
func (m Machine) files(b Bundle, l Local, now time.Time) (map[string][]byte, error) {
	if err := b.check(); err != nil {
		return nil, err
	}
	ca, err := keys.ParseAuthority(b.Files["ca-cert"], b.Files["ca-key"])
	if err != nil {
		return nil, err
	}
	cert, key, err := ca.Issue(l.Hosts, now)
	if err != nil {
		return nil, err
	}
	files, settings := map[string][]byte{nodeCert: cert, nodeKey: key}, map[string]string{}
	maps.Copy(settings, b.Settings)
	maps.Copy(settings, l.Settings)
	for key, content := range b.Files {
		files[fileName(key)], settings[key] = content, filepath.Join(m.Keys(), fileName(key))
	}
	for _, prefix := range []string{"tls-", "admin-tls-"} {
		settings[prefix+"cert"] = filepath.Join(m.Keys(), nodeCert)
		settings[prefix+"key"] = filepath.Join(m.Keys(), nodeKey)
	}
	files[stagedSettings] = render(settings, l.Join)
	return files, nil
}

// plainRE matches values that YAML reads as they are.
var plainRE = regexp.MustCompile(`^[A-Za-z0-9/]([A-Za-z0-9/:.,_=?&+@-]*[A-Za-z0-9/])?$`)

// render returns the YAML file with the settings, in the order of the help text.
func render(settings map[string]string, join bool) []byte {
	text := []byte("# Settings of kingbus. `kingbus serve --help` lists all of them.\n" +
		"# A machine that joins gets the common ones, and the files that they name, from a running node.\n\n")
	for _, s := range config.Settings() {
		value := settings[s.Key]
		if value == "" {
			continue
		}
		if !plainRE.MatchString(value) || strings.EqualFold(value, "null") {
			value = strconv.Quote(value)
		}
		text = fmt.Appendf(text, "%s: %s\n", s.Key, value)
	}
	if join {
		text = append(text, joinLines...)
	}
	return text
}

func (m Machine) writeKeys(dir string, files map[string][]byte) error {
	renewed := filepath.Join(dir, renewedDir)
	if err := os.MkdirAll(renewed, 0o700); err != nil {
		return err
	}
	for name, content := range files {
		if err := m.write(filepath.Join(dir, name), content); err != nil {
			return err
		}
	}
	return errors.Join(m.give(filepath.Join(dir, nodeCert)), m.give(renewed), m.share(renewed, 0o750),
		m.share(dir, 0o750), machine.SyncDir(renewed), machine.SyncDir(dir))
}

// writeEnvironment writes the file with the variables for the service, unless it exists. systemd reads it
// as root.
func (m Machine) writeEnvironment(variables map[string]string) error {
	var text []byte
	for _, name := range bucketVariables() {
		if value := variables[name]; value != "" {
			text = fmt.Appendln(text, machine.Assignment(name, value))
		}
	}
	path := m.Environment()
	if _, err := os.Lstat(path); text == nil || !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return Machine{}.write(path, text)
}
