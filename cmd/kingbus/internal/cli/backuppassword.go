package cli

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"kingbus/internal/settings/config"
	"kingbus/internal/settings/password"
	"kingbus/internal/setup/schedule"
)

// StoredBackup returns the account for backups that the cluster stores, or nil.
func (c *Client) StoredBackup(ctx context.Context) (*password.StoredBackup, error) {
	ctx, cancel := context.WithTimeout(ctx, guardTime)
	defer cancel()
	all, err := c.Cluster().Passwords(ctx)
	return all.Backup, err
}

// ErrOtherArchive means that an archive is not that of the node on this machine.
var ErrOtherArchive = errors.New("this machine has no node with that archive")

// NodeOfArchive returns a client for the node of this machine, if that node has the archive at an address.
func NodeOfArchive(cmd *cobra.Command, p Process, address string) (*Client, error) {
	in := config.Input{Environ: p.Environ, File: cmd.Flag("config").Value.String(), Fallback: p.Settings}
	cfg, err := LoadSettings(cmd, p, in, true)
	if err != nil {
		return nil, err
	}
	if !sameArchive(cfg.Archive.URL, address) || cfg.DataDir == "" {
		return nil, ErrOtherArchive
	}
	return ClientOf(cfg)
}

// ReadBackupPassword is ReadPassword for the account for backups. Without a file, it asks the cluster at c, which may
// be nil. While that is down, it takes the password of this machine's timer. Only then does it ask the operator.
func ReadBackupPassword(ctx context.Context, p Process, c *Client, user, file string) (text, warning string, _ error) {
	if file != "" || c == nil {
		return ReadPassword(p, file)
	}
	stored, err := c.StoredBackup(ctx)
	if stored != nil && stored.User == user {
		return stored.Password, "", nil
	}
	if err != nil && user == BackupUser {
		if _, unreadable := os.ReadFile(schedule.OwnPasswordFile()); unreadable == nil {
			file = schedule.OwnPasswordFile()
		}
	}
	text, warning, unread := ReadPassword(p, file)
	if unread != nil && err != nil {
		unread = fmt.Errorf("%w. The cluster may have that password, but its node cannot be asked: %w", unread, err)
	}
	return text, warning, unread
}

// ReadBackupSecret is ReadBackupPassword that prints the warning.
func ReadBackupSecret(ctx context.Context, p Process, c *Client, user, file string) (string, error) {
	text, warning, err := ReadBackupPassword(ctx, p, c, user, file)
	if warning != "" {
		fmt.Fprintln(p.Stderr, "warning:", warning)
	}
	return text, err
}
