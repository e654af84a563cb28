package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"kingbus/internal/base/machine"
	"kingbus/internal/node/encryption"
	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/settings/config"
)

// DataKeyFlags adds the flags that name the key of a data directory.
func DataKeyFlags(cmd *cobra.Command) {
	cmd.Flags().String("data-key-file", "", "`FILE` with the private key that encrypts the data directory")
	cmd.Flags().String("data-key-command", "", "`COMMAND` that prints that key")
}

// dataKeySettings loads the settings with the key: those of DataKeyFlags, or else those of the node. fallback
// is that of config.Input.
func dataKeySettings(cmd *cobra.Command, p Process, fallback string) (*config.Config, error) {
	flags := map[string]string{}
	for _, name := range []string{"data-key-file", "data-key-command"} {
		if f := cmd.Flags().Lookup(name); f.Changed {
			flags[name] = f.Value.String()
		}
	}
	if len(flags) > 0 {
		return config.Load(config.Input{Flags: flags})
	}
	file := cmd.Flags().Lookup("config").Value.String()
	return LoadSettings(cmd, p, config.Input{Environ: p.Environ, File: file, Fallback: fallback}, true)
}

// KeyToOpen returns the key for a data directory that exists. It reads no settings unless that is encrypted.
func KeyToOpen(cmd *cobra.Command, p Process, dir string) (key datakey.Identities, _ error) {
	if !datakey.Exists(vfs.OS{}, dir) {
		return nil, nil
	}
	cfg, err := dataKeySettings(cmd, p, p.Settings)
	if err == nil {
		key, _, err = encryption.ReadKey(cmd.Context(), cfg.DataKey)
	}
	if err != nil {
		return nil, UsageError("%s is encrypted, and needs --data-key-file or --data-key-command: %w", dir, err)
	}
	return key, nil
}

// KeyToCreate returns the key for a new data directory, or nil. Settings that the operator has not named count
// only if they have this directory, because they may belong to another node.
func KeyToCreate(cmd *cobra.Command, p Process, dir string) (datakey.Identities, error) {
	cfg, err := dataKeySettings(cmd, p, "")
	if err != nil {
		return nil, WithCode(ExitUsage, err)
	}
	own, err := dataKeySettings(cmd, p, p.Settings)
	if err == nil && machine.Resolve(own.DataDir) == machine.Resolve(dir) {
		cfg = own
	}
	key, _, err := encryption.ReadKey(cmd.Context(), cfg.DataKey)
	return key, WithCode(ExitUsage, err)
}

// FolderFailure gives the error of a command that reads a data directory its exit code.
func FolderFailure(err error) error {
	if errors.Is(err, datakey.ErrKey) {
		return WithCode(ExitUsage, err)
	}
	return WithCode(ExitFailed, err)
}
