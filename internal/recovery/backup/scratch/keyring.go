package scratch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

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

// keyringOptions returns the options that load the server's keyring plugin, and no other one. The table mysql.plugin
// of a copy may name one, whose default file is that of the installation.
func (s *Server) keyringOptions() (args []string) {
	off := []string{"file", "encrypted-file", "okv", "aws", "hashicorp", "oci", "vault"}
	switch path := s.keyring(); filepath.Base(path) {
	case PluginKeyring:
		args, off = []string{"--early-plugin-load=keyring_file.so", "--keyring-file-data=" + path}, off[1:]
	case MariaKeyring:
		args = append(args, "--plugin-load-add=file_key_management.so", "--file-key-management=FORCE",
			"--file-key-management-filename="+path)
		if password := filepath.Join(s.cfg.DataDir, MariaPassword); exists(password) {
			args = append(args, "--file-key-management-filekey=FILE:"+password)
		}
	}
	if !s.cfg.Program.MariaDB() {
		for _, name := range off {
			args = append(args, "--loose-keyring-"+name+"=OFF")
		}
	}
	return args
}

// hasManifest reports whether the installation may load components by itself. --no-defaults does not prevent that.
func (i installation) hasManifest() bool {
	found, _ := fs.Glob(os.DirFS(filepath.Dir(i.binary)), "*.my") // the pattern is valid
	return i.binary != "" && len(found) > 0
}

// isolate returns a function that gives a command of the server its arguments. MySQL loads the keyring component
// that a manifest beside its binary names. If the installation has a manifest, or the server needs one, the server
// starts through a link in its own directory.
func (s *Server) isolate(here installation) (with func(Command, []string) Command, err error) {
	binary, plugins := filepath.Join(s.run.Path, "mysqld"), here.pluginDir
	if filepath.Base(s.keyring()) == ComponentKeyring {
		plugins = filepath.Join(s.run.Path, "plugin")
		if err := s.addComponent(here, binary, plugins); err != nil {
			return nil, err
		}
	} else if !here.hasManifest() {
		return func(c Command, args []string) Command {
			c.Args = args
			return c
		}, nil
	}
	return func(c Command, args []string) Command {
		c.Args = args
		c = here.through(binary, c)
		c.Args = append(c.Args, "--basedir="+here.baseDir, "--plugin-dir="+plugins)
		return c
	}, os.Symlink(here.binary, binary)
}

// checkKeyring refuses a server that has loaded the keyring component of its installation, before a statement can
// change that. A script can hide the binary from isolate.
func (s *Server) checkKeyring(ctx context.Context, c instance.Querier) error {
	if s.cfg.Program.MariaDB() || filepath.Base(s.keyring()) == ComponentKeyring {
		return nil
	}
	loaded, err := instance.Column(ctx, c, "SELECT status_value FROM performance_schema.keyring_component_status "+
		"WHERE status_key = 'Component_name'")
	if len(loaded) > 0 {
		return fmt.Errorf("%s loads %s, and could overwrite the keys of this machine's server. Name the server's "+
			"binary with --mysqld, or a script that starts it with exec", s.cfg.Program.Path, loaded[0])
	}
	return err
}

// addComponent writes the manifest for component_keyring_file. The component reads its settings from the directory
// of the plugins, so the server gets a directory with links to them.
func (s *Server) addComponent(here installation, binary, plugins string) error {
	const component = "component_keyring_file"
	switch {
	case !here.has(component + ".so"):
		return fmt.Errorf("encrypted tablespaces need %s.so in %s. Install it", component, here.pluginDir)
	case here.binary == "":
		return fmt.Errorf("for encrypted tablespaces, the script %s must start the server with exec. Change it, or "+
			"name the server's binary with --mysqld", s.cfg.Program.Path)
	}
	entries, err := os.ReadDir(here.pluginDir)
	err = errors.Join(err, os.Mkdir(plugins, 0o700), s.cfg.Owner.Take(plugins))
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".so" {
			err = errors.Join(
				err,
				os.Symlink(filepath.Join(here.pluginDir, e.Name()), filepath.Join(plugins, e.Name())),
			)
		}
	}
	settings, _ := json.Marshal(map[string]any{"path": s.keyring(), "read_only": false})
	return errors.Join(err, s.cfg.Owner.WriteFile(filepath.Join(plugins, component+".cnf"), string(settings)),
		s.cfg.Owner.WriteFile(binary+".my", `{"components": "file://`+component+`"}`))
}
