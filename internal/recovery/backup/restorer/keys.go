package restorer

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"kingbus/internal/recovery/backup/scratch"
)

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

// keysAdvice says how the server gets the keys in a restored directory.
func (s targetServer) keysAdvice(keyring string) string {
	how := map[string]string{
		scratch.ComponentKeyring: "the path of component_keyring_file",
		scratch.PluginKeyring:    "keyring_file_data",
		scratch.MariaKeyring:     scratch.KeyFileVariable,
	}[keyring]
	return fmt.Sprintf("the data are encrypted, and %s has their keys. Before you start the server, move that file "+
		"to a safe place, and name it as %s: "+
		"see docs/security.md#backups-of-encrypted-tablespaces", filepath.Join(s.Dir, keyring), how)
}

// checkStart refuses --start if the server would lack the keys of a keyring, which may be "". A MariaDB may have
// the key file of the original. No MySQL has the master key of a backup before its restore.
func (s targetServer) checkStart(keyring string) error {
	switch {
	case s.Unit == "" || keyring == "":
	case keyring == scratch.MariaKeyring && s.option(scratch.KeyFileVariable) != "":
	case keyring == scratch.PluginKeyring &&
		scratch.Resolve(s.option("keyring_file_data"), s.Dir) == scratch.Resolve(keyring, s.Dir):
	default:
		return errors.New("--start cannot start the server, because " + s.keysAdvice(keyring))
	}
	return nil
}
