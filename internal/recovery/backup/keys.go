package backup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"kingbus/internal/recovery/backup/scratch"
)

// A backup with encrypted tablespaces has their keys at the top of its directory: see scratch.Keyring. So the
// archive and its key are enough for a restore. The keys wait in the work directory until the copy is complete.

// prepareKeys puts the keys for the copy of a donor into the work directory.
func (c *creation) prepareKeys(ctx context.Context, d *donor) error {
	needed := len(d.files.Encrypted) > 0
	if !d.state.MariaDB() {
		if !needed {
			return nil
		}
		// CLONE encrypts the keys of the tablespaces again, with a master key of the recipient.
		return c.copy.Server.Owner.WriteFile(filepath.Join(c.work.Path, scratch.KeyringFor(d.plugins)), "")
	}
	// Without encrypted data, the keys serve the replay of the first encrypted table.
	if d.state.Variables[scratch.KeyFileVariable] == "" || !c.to.Encrypted() {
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
			Owner: c.copy.Server.Owner, Writable: []string{c.work.Path},
		}.Run(ctx)
		if err != nil {
			return fmt.Errorf("the user %s cannot read %s, which has keys. Run the command as the server's user, or "+
				"as root, while that file exists: %w", c.copy.Server.Owner.Name, from, err)
		}
		return nil
	}
	if err := take(variables[scratch.KeyFileVariable], scratch.MariaKeyring); err != nil {
		return err
	}
	password := variables[scratch.KeyPasswordVariable]
	if file, isFile := strings.CutPrefix(password, "FILE:"); isFile {
		return take(file, scratch.MariaPassword)
	}
	if password == "" {
		return nil
	}
	return c.copy.Server.Owner.WriteFile(filepath.Join(c.work.Path, scratch.MariaPassword), password)
}

// placeKeys moves the keys from the work directory into the copy.
func (c *creation) placeKeys() error {
	for _, name := range []string{scratch.Keyring(c.work.Path), scratch.MariaPassword} {
		if name == "" || !scratch.HasFile(c.work.Path, name) {
			continue
		}
		if err := os.Rename(filepath.Join(c.work.Path, name), filepath.Join(c.copy.Server.DataDir, name)); err != nil {
			return err
		}
	}
	return nil
}
