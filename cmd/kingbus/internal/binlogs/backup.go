package binlogs

import (
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/settings/config"
)

func backupCommand(p cli.Process) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "backup",
		Short: "Create, schedule, test, list and pin the backups in the archive",
		Long: `Create, schedule, test, list and pin backups. A backup is a data directory of MySQL or MariaDB.
It is stored beside the binlog in the archive, compressed and encrypted.

The commands need no node. They take the archive and its key from the settings file, or from
--archive and --archive-identity-file.`,
		Example: "  kingbus backup list",
	},
		backupTestCommand(p),
		backupCreateCommand(p),
		backupScheduleCommand(p),
		backupListCommand(p),
		backupPinCommand(p),
		backupUnpinCommand(p),
	)
}

// backupArchiveFlags adds the flags that name an archive and its keys. The returned function reads
// them, the environment and the settings file.
func backupArchiveFlags(cmd *cobra.Command, p cli.Process) func() (config.Archive, error) {
	load := cli.SettingFlagsOr(cmd, p, p.Settings, "archive", "archive-identity-file", "archive-recipient")
	for name, usage := range map[string]string{
		"config":                "settings `FILE` that names the archive (default " + cli.Packaged + ")",
		"archive":               "the archive: s3://BUCKET/PREFIX?region=NAME or file:///DIR",
		"archive-identity-file": "file with the private key of the archive",
		"archive-recipient":     "public keys to encrypt for, as on the nodes (default: those of the private key)",
	} {
		cmd.Flags().Lookup(name).Usage = usage
	}
	return func() (config.Archive, error) { return namedArchive(load()) }
}

// namedArchive returns the archive of the settings that were just loaded.
func namedArchive(cfg *config.Config, err error) (config.Archive, error) {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return config.Archive{}, cli.UsageError("%w; give --archive and --archive-identity-file instead", err)
	case err != nil:
		return config.Archive{}, err
	case cfg.Archive.URL == "":
		return config.Archive{}, cli.UsageError("no archive is named: give --archive URL, or --config with the " +
			"settings of a node")
	}
	return cfg.Archive, nil
}
