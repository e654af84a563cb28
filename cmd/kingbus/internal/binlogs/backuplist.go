package binlogs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/inspect"
)

func backupListCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List the backups, what each restores, and why it stays", Args: cobra.NoArgs,
		Long: `List the backups in the archive, oldest first: the moments that each restores, its last test,
why retention keeps it, and which server was copied. The lines below the table name the backups
that may have wrong rows. The command needs no key. With a key, it checks that the key fits.

The exit code is 1 if a backup lacks an object, if its manifest is corrupt, or if the archive
lacks its state.`,
		Example: "  kingbus backup list\n  kingbus backup list --archive file:///mnt/archive --json",
	}
	asJSON := cmd.Flags().Bool("json", false, "print all details as JSON")
	load := backupArchiveFlags(cmd, p)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		settings, err := load()
		if err != nil {
			return err
		}
		a, _, err := p.OpenArchive(cmd.Context(), settings, nil)
		if err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		l, err := ListBackups(cmd.Context(), a)
		switch {
		case err != nil && !errors.Is(err, inspect.ErrUncertain):
		case *asJSON:
			err = errors.Join(err, cli.WriteJSON(p.Stdout, l))
		default:
			err = errors.Join(err, writeBackups(p.Stdout, l))
		}
		if err == nil && l.Summary.Damaged > 0 {
			err = fmt.Errorf("corrupt backups: %d. Copy their objects back, or remove their directories from the "+
				"archive and make a new backup", l.Summary.Damaged)
		}
		return cli.WithCode(cli.ExitFailed, err)
	}
	return cmd
}

// ListBackups checks that the archive is one of kingbus, and lists its backups.
func ListBackups(ctx context.Context, a *archive.Archive) (inspect.BackupList, error) {
	if err := CheckArchive(ctx, a); err != nil {
		return inspect.BackupList{}, err
	}
	a.OnlyNewest()
	return inspect.ListBackups(ctx, a, time.Now())
}

func writeBackups(out io.Writer, l inspect.BackupList) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	if len(l.Backups)+len(l.Unfinished) > 0 {
		fmt.Fprintln(w, "BACKUP\tVERSION\tSIZE\tSTORED\tRESTORES\tTEST\tWHY IT STAYS\tCOPIED FROM")
	}
	for _, b := range l.Backups {
		fmt.Fprintf(w, "%s\t%.16s\t%s\t%s\t%s\t%s\t%s\t%.100s\n", b.ID,
			cli.Printable(cmp.Or(b.Manifest.Server.Version, "-")), config.FormatSize(b.Manifest.Size),
			config.FormatSize(b.Stored), b.RestoresText(), cmp.Or(b.TestText(), string(b.Tested), "-"), b.StaysText(),
			cli.Printable(cmp.Or(b.Manifest.Server.Name, "-")))
	}
	for _, u := range l.Unfinished {
		fmt.Fprintf(w, "%s\t-\t-\t%s\tnothing: unfinished\t-\t%s\t-\n", u.ID, config.FormatSize(u.Stored),
			u.StaysText())
	}
	for _, b := range l.Backups {
		if b.Limited() {
			fmt.Fprintf(w, "%s: %s\n", b.ID, cli.Printable(b.Limit))
		}
		for _, doubt := range b.Doubts {
			fmt.Fprintln(w, cli.Printable(doubt))
		}
	}
	cli.PrintProof(func(_, format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }, &l.Summary)
	for _, f := range l.Summary.Failures {
		fmt.Fprintln(w, cli.Printable(f.String()))
	}
	for _, r := range l.Unproven {
		fmt.Fprintf(w, "the binlog of %s is untested\n", inspect.RangeText(r))
	}
	if s := l.Summary; s.Any() {
		fmt.Fprintf(w, "%s, stored as %s in %s\n%s\n", cli.Count(s.Count, "backup"), config.FormatSize(s.Bytes),
			cli.Printable(l.URL), cli.Printable(s.Tested()))
	} else {
		fmt.Fprintf(w, "%s has no backups yet: `kingbus backup create` makes one\n", cli.Printable(l.URL))
	}
	return w.Flush()
}
