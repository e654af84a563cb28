package main

import (
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"kingbus/internal/archive/backups"
	"kingbus/internal/node"
	"kingbus/internal/settings/config"
)

func backupListCommand(p process) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List the backups", Args: cobra.NoArgs,
		Example: "  kingbus backup list\n  kingbus backup list --json",
	}
	asJSON := cmd.Flags().Bool("json", false, "print all details as JSON")
	load := backupArchiveFlags(cmd, p)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		settings, err := load()
		if err != nil {
			return err
		}
		a, _, err := node.OpenArchive(cmd.Context(), settings, nil)
		if err != nil {
			return withCode(exitUsage, err)
		}
		l, err := backups.New(a).List(cmd.Context())
		if err != nil {
			return withCode(exitFailed, err)
		}
		if *asJSON {
			return withCode(exitFailed, writeJSON(p.stdout, map[string]any{"backups": l.Backups}))
		}
		w := tabwriter.NewWriter(p.stdout, 0, 8, 2, ' ', 0)
		fmt.Fprintln(w, "BACKUP\tSIZE\tRESTORES FROM")
		for _, b := range l.Backups {
			fmt.Fprintf(w, "%s\t%s\t%s\n", b.ID, config.FormatSize(b.Size), timeText(b.Committed))
		}
		return withCode(exitFailed, w.Flush())
	}
	return cmd
}
