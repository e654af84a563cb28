package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/scratch"
)

// A backup with encrypted tablespaces has their keys at the top of its directory: see scratch.Keyring. So the
// archive and its key are enough for a restore. The keys wait in the work directory until the copy is complete.

// Variables of MariaDB's file_key_management.
const (
	keyFileVariable     = "file_key_management_filename"
	keyPasswordVariable = "file_key_management_filekey"
)

// prepareKeys puts the keys for the copy of a donor into the work directory.
func (c *creation) prepareKeys(ctx context.Context, d *donor) error {
	needed := len(d.files.Encrypted) > 0
	if !d.state.MariaDB() {
		if !needed {
			return nil
		}
		// CLONE encrypts the keys of the tablespaces again, with a master key of the recipient.
		return c.server.Owner.WriteFile(filepath.Join(c.work.Path, scratch.KeyringFor(d.plugins)), "")
	}
	// Without encrypted data, the keys serve the replay of the first encrypted table.
	if d.state.Variables[keyFileVariable] == "" || !c.to.Encrypted() {
		return nil
	}
	err := c.copyMariaKeys(ctx, d.state.Variables)
	if err == nil || needed {
		return err
	}
	c.Warn(fmt.Sprintf("the backup has no keys, so its replay would stop at the first encrypted table: %v", err))
	return scratch.RemoveFiles(c.work.Path, scratch.MariaKeyring, scratch.MariaPassword)
}

// copyMariaKeys copies the key file of a MariaDB, and its password.
func (c *creation) copyMariaKeys(ctx context.Context, variables map[string]string) error {
	// The server names these files, so root must not read them for it.
	take := func(from, name string) error {
		if !filepath.IsAbs(from) {
			from = filepath.Join(variables["datadir"], from)
		}
		err := scratch.Command{
			Path: "/bin/sh", Args: []string{"-c", `umask 077; head -c 2097152 "$1" >"$2"`, "sh", from, name},
			Owner: c.server.Owner, Writable: []string{c.work.Path},
		}.Run(ctx)
		if err != nil {
			return fmt.Errorf("the user %s cannot read %s, which has keys. Run the command as the server's user, or "+
				"as root, while that file exists: %w", c.server.Owner.Name, from, err)
		}
		return nil
	}
	if err := take(variables[keyFileVariable], scratch.MariaKeyring); err != nil {
		return err
	}
	password := variables[keyPasswordVariable]
	if file, isFile := strings.CutPrefix(password, "FILE:"); isFile {
		return take(file, scratch.MariaPassword)
	}
	if password == "" {
		return nil
	}
	return c.server.Owner.WriteFile(filepath.Join(c.work.Path, scratch.MariaPassword), password)
}

// placeKeys moves the keys from the work directory into the copy.
func (c *creation) placeKeys() error {
	for _, name := range []string{scratch.Keyring(c.work.Path), scratch.MariaPassword} {
		if name == "" || !hasFile(c.work.Path, name) {
			continue
		}
		if err := os.Rename(filepath.Join(c.work.Path, name), filepath.Join(c.server.DataDir, name)); err != nil {
			return err
		}
	}
	return nil
}

// addKeyring restarts the scratch server of a MySQL with a new keyring. The source has encrypted its first
// tablespace after the backup.
func (r *Restored) addKeyring(ctx context.Context) (err error) {
	if err := r.Stop(ctx); err != nil {
		return err
	}
	path := filepath.Join(r.data, scratch.KeyringFor(r.config.Plugins))
	if err := r.config.Owner.WriteFile(path, ""); err != nil {
		return err
	}
	r.Server, err = scratch.Start(ctx, r.config)
	return err
}

// neededKeyring returns the name of the keyring in a server's directory, or "" if no data need it.
func neededKeyring(ctx context.Context, c mysqlctl.Conn, dir string) (string, error) {
	name := scratch.Keyring(dir)
	if name != scratch.MariaKeyring {
		return name, nil
	}
	st, err := instance.Need(ctx, c, instance.Settings)
	if err != nil {
		return "", err
	}
	files, err := st.ReadStorage(ctx, c)
	if len(files.Encrypted) == 0 {
		name = ""
	}
	return name, err
}

// keysAdvice says how the server gets the keys in a restored directory.
func (f futureServer) keysAdvice(keyring string) string {
	how := map[string]string{
		scratch.ComponentKeyring: "the path of component_keyring_file",
		scratch.PluginKeyring:    "keyring_file_data",
		scratch.MariaKeyring:     keyFileVariable,
	}[keyring]
	return fmt.Sprintf("the data are encrypted, and %s has their keys. Before you start the server, move that file "+
		"to a safe place, and name it as %s: "+
		"see docs/security.md#backups-of-encrypted-tablespaces", filepath.Join(f.Dir, keyring), how)
}

// checkStart refuses --start if the server would lack the keys of a keyring, which may be "". A MariaDB may have
// the key file of the original. No MySQL has the master key of a backup before its restore.
func (f futureServer) checkStart(keyring string) error {
	switch {
	case f.Unit == "" || keyring == "":
	case keyring == scratch.MariaKeyring && f.option(keyFileVariable) != "":
	case keyring == scratch.PluginKeyring && f.resolve(f.option("keyring_file_data")) == f.resolve(keyring):
	default:
		return errors.New("--start cannot start the server, because " + f.keysAdvice(keyring))
	}
	return nil
}
