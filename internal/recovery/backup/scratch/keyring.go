package scratch

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"kingbus/internal/mysql/instance"
)

// A scratch server has the keys that are in one of these files at the top of its data directory. An empty file is
// an empty keyring of MySQL.
const (
	// ComponentKeyring is the data file of MySQL's component_keyring_file.
	ComponentKeyring = "kingbus-keyring.json"
	// PluginKeyring is the data file of the plugin keyring_file of MySQL 8.0.
	PluginKeyring = "kingbus-keyring.dat"
	// MariaKeyring is the key file of file_key_management. If it is encrypted, MariaPassword has its password.
	MariaKeyring  = "kingbus-keyring.txt"
	MariaPassword = "kingbus-keyring.password"
)

// Keyring returns the name of the keyring in a data directory, or "".
func Keyring(dir string) string {
	for _, name := range []string{ComponentKeyring, PluginKeyring, MariaKeyring} {
		if exists(filepath.Join(dir, name)) {
			return name
		}
	}
	return ""
}

// KeyringFor returns the name of a new keyring that a MySQL with these plugins can read.
func KeyringFor(original instance.Libraries) string {
	if original.Has("keyring_file") {
		return PluginKeyring
	}
	return ComponentKeyring
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// keyring returns the path of the server's keyring, or "".
func (s *Server) keyring() string {
	dir := s.cfg.DataDir
	if r := s.cfg.Recipient; r != nil {
		dir = r.Dir
	}
	if name := Keyring(dir); name != "" {
		return filepath.Join(dir, name)
	}
	return ""
}

// addKeyring changes the command of the server, so that it uses its keyring.
func (s *Server) addKeyring(c *Command, here installation) error {
	switch path := s.keyring(); filepath.Base(path) {
	case ComponentKeyring:
		return s.addComponent(c, here, path)
	case PluginKeyring:
		c.Args = append(c.Args, "--early-plugin-load=keyring_file.so", "--keyring-file-data="+path)
	case MariaKeyring:
		c.Args = append(c.Args, "--plugin-load-add=file_key_management.so", "--file-key-management=FORCE",
			"--file-key-management-filename="+path)
		if password := filepath.Join(s.cfg.DataDir, MariaPassword); exists(password) {
			c.Args = append(c.Args, "--file-key-management-filekey=FILE:"+password)
		}
	}
	return nil
}

// addComponent loads component_keyring_file. No option can do that: MySQL reads a manifest beside its binary, and
// the component reads its settings from the directory of the plugins. So the server starts through links in a
// directory of its own. The keyring of the installation then stays unread.
func (s *Server) addComponent(c *Command, here installation, keyring string) error {
	const component = "component_keyring_file"
	switch {
	case !here.has(component + ".so"):
		return fmt.Errorf("encrypted tablespaces need %s.so in %s. Install it", component, here.pluginDir)
	case here.binary == "":
		return fmt.Errorf("for encrypted tablespaces, the script %s must start the server with exec. Change it, or "+
			"name the server's binary with --mysqld", c.Path)
	}
	binary, plugins := filepath.Join(s.run.Path, "mysqld"), filepath.Join(s.run.Path, "plugin")
	entries, err := os.ReadDir(here.pluginDir)
	err = errors.Join(err, os.Mkdir(plugins, 0o700), s.cfg.Owner.Take(plugins), os.Symlink(here.binary, binary))
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".so" {
			err = errors.Join(
				err,
				os.Symlink(filepath.Join(here.pluginDir, e.Name()), filepath.Join(plugins, e.Name())),
			)
		}
	}
	settings, _ := json.Marshal(map[string]any{"path": keyring, "read_only": false})
	line := slices.Concat(here.loader, []string{binary}, c.Args, here.options,
		[]string{"--basedir=" + here.baseDir, "--plugin-dir=" + plugins})
	c.Path, c.Args, c.env = line[0], line[1:], here.env
	return errors.Join(err, s.cfg.Owner.WriteFile(filepath.Join(plugins, component+".cnf"), string(settings)),
		s.cfg.Owner.WriteFile(binary+".my", `{"components": "file://`+component+`"}`))
}
