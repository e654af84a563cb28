package binlogs

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/storage/archive/backups"
)

func backupPinCommand(p cli.Process) *cobra.Command {
	return pinning(p, &cobra.Command{
		Use: "pin ID", Short: "Keep a backup until it is unpinned",
		Long: `Keep a backup, whatever the retention says. Its binlog still expires. After that, restore it
with "kingbus restore into DIR --backup ID --to backup".`,
		Example: "  kingbus backup pin 20261201T030000Z-k3x7q2",
	}, func(ctx context.Context, s *backups.Store, id string) (string, error) {
		return fmt.Sprintf("%s stays until `kingbus backup unpin %[1]s`. Its binlog still expires", id), s.Pin(ctx, id)
	})
}

func backupUnpinCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use: "unpin ID", Short: "Let a pinned backup expire",
		Long: `End the pin of a backup. If the retention does not keep it, the leader removes it after an hour.
Until then, you can pin it again.`,
		Example: "  kingbus backup unpin 20261201T030000Z-k3x7q2",
	}
	dry := cli.DryRunFlag(cmd)
	return pinning(p, cmd, func(ctx context.Context, s *backups.Store, id string) (string, error) {
		if *dry {
			pinned, err := s.Pinned(ctx, id)
			if !pinned {
				return id + " is not pinned", err
			}
			return id + " would lose its pin. If the retention does not keep it, it would be removed after an hour", nil
		}
		was, err := s.Unpin(ctx, id)
		if !was {
			return id + " was not pinned", err
		}
		return id + " is no longer pinned. If the retention does not keep it, it is removed after an hour", err
	})
}

// pinning completes a command that changes one backup. change returns the text of its success.
func pinning(
	p cli.Process, cmd *cobra.Command, change func(context.Context, *backups.Store, string) (string, error),
) *cobra.Command {
	out, load := cli.JSONFlag(cmd, p), backupArchiveFlags(cmd, p)
	cmd.Args = cobra.ExactArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		settings, err := load()
		if err != nil {
			return err
		}
		a, _, err := p.OpenArchive(cmd.Context(), settings, nil)
		if err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		if err := CheckArchive(cmd.Context(), a); err != nil {
			return cli.WithCode(cli.ExitFailed, err)
		}
		text, err := change(cmd.Context(), backups.New(a), args[0])
		if err != nil {
			return cli.WithCode(cli.ExitFailed, err)
		}
		if dry, _ := cmd.Flags().GetBool("dry-run"); dry { // only unpin has the flag
			return out.Planned(text, nil)
		}
		return out.Done(text)
	}
	return cmd
}
