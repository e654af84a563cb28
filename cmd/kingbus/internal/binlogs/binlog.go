package binlogs

import (
	"context"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/settings/config"
)

func binlogCommand(p cli.Process) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "binlog",
		Short: "List, search, fetch and purge the binlog files",
		Long: `List, search, fetch and purge the binlog files that kingbus keeps. A purge applies to all nodes.
The settings retain-size and retain-age purge files automatically.`,
		Example: `  kingbus binlog list
  kingbus binlog find --time 2026-01-31T14:00:00Z
  kingbus binlog search --table shop.orders --since 30m --kind delete
  kingbus binlog purge --before 7d --dry-run`,
	}, binlogListCommand(p), binlogFindCommand(p), binlogSearchCommand(p), binlogGetCommand(p), binlogPurgeCommand(p))
}

func binlogListCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List the binlog files, with their sizes and times",
		Example: "  kingbus binlog list\n  kingbus binlog list --json\n  kingbus binlog list --finished",
	}
	finished := cmd.Flags().Bool("finished", false, "print only the names of the finished files, for scripts")
	cli.Listing(p, cmd, api.OpListBinlogs, func(_ context.Context, _ *cli.Client, b api.Binlogs) error {
		if *finished {
			_, err := fmt.Fprint(p.Stdout, finishedNames(b.Files))
			return err
		}
		if len(b.Files) == 0 {
			_, err := fmt.Fprintln(p.Stdout, "there are no binlog files yet")
			return err
		}
		w := tabwriter.NewWriter(p.Stdout, 0, 8, 2, ' ', 0)
		archived := 0
		fmt.Fprintln(w, "FILE\tSIZE\tFIRST EVENT\tLAST EVENT\tSTATE")
		for _, f := range b.Files {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", cli.Printable(f.Name), config.FormatSize(f.Size),
				cli.TimeText(f.FirstEvent), cli.TimeText(f.LastEvent), fileState(f))
			if f.Archived {
				archived++
			}
		}
		if err := w.Flush(); err != nil {
			return err
		}
		more := ""
		if archived > 0 {
			more = fmt.Sprintf("; %d more in the archive, %s", archived, config.FormatSize(b.ArchivedBytes))
		}
		_, err := fmt.Fprintf(p.Stdout, "%d files, %s%s\n", len(b.Files)-archived, config.FormatSize(b.Bytes), more)
		return err
	})
	cmd.MarkFlagsMutuallyExclusive("finished", "json")
	return cmd
}

// finishedNames returns a line with the name of each file that no longer grows.
func finishedNames(files []api.BinlogFile) string {
	var names strings.Builder
	for _, f := range files {
		if !f.Current {
			names.WriteString(cli.Printable(f.Name) + "\n")
		}
	}
	return names.String()
}

// fileState returns the state of a file for tables.
func fileState(f api.BinlogFile) string {
	switch {
	case f.Current:
		return "current"
	case f.Archived:
		return "archived"
	}
	return "finished"
}

func binlogPurgeCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "purge --to FILE | --before TIME",
		Short: "Remove old binlog files, on all nodes, as PURGE BINARY LOGS does",
		Long: `Remove the oldest binlog files on all nodes, as the statement PURGE BINARY LOGS does. The
current file stays, and so do the files that a connected replica, the archive or a slot
still needs. If a replica is not connected, and needs a removed file that no archive has, it
must be set up again.`,
		Example: `  kingbus binlog purge --to binlog.000042            # this file and later ones stay
  kingbus binlog purge --before 7d                   # files that ended more than a week ago
  kingbus binlog purge --before 2026-01-31T00:00:00Z --dry-run`,
		Args: cobra.NoArgs,
	}
	to := cmd.Flags().String("to", "", "remove the files before this one")
	before := cmd.Flags().String("before", "", "remove the files whose last event is older than this time, "+
		"like 2026-01-31T00:00:00Z, or that ended longer ago than this age, like 7d")
	dryRun := cmd.Flags().Bool("dry-run", false, "only show what would be removed")
	asJSON := cmd.Flags().Bool("json", false, "print the result as JSON")
	ask := cli.AskFlags(cmd, p)
	p.CompleteFlag(cmd, "to", cli.Names(cli.BinlogNames).Complete(ask))
	cli.StrictFlag(cmd, "files stay because they are still needed")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if (*to == "") == (*before == "") {
			return cli.UsageError("give either --to FILE or --before TIME; `kingbus binlog list` shows the files")
		}
		request := api.Purge{To: input.FileName(*to), DryRun: *dryRun}
		if *before != "" {
			var err error
			if request.Before, request.SecondsAgo, err = parseTime("before", *before); err != nil {
				return cli.WithCode(cli.ExitUsage, err)
			}
		}
		c, err := ask()
		if err != nil {
			return err
		}
		done, err := api.OpPurgeBinlogs.Call(cmd.Context(), c.Client, request)
		if err != nil {
			return cli.WithCode(cli.ExitFailed, err)
		}
		p.DoubtIf(done.HeldBack, "some files are still needed, and stay")
		if *asJSON {
			return cli.WithCode(cli.ExitFailed, cli.WriteJSON(p.Stdout, done))
		}
		_, err = fmt.Fprint(p.Stdout, purgedText(done, *dryRun))
		return cli.WithCode(cli.ExitFailed, err)
	}
	return cmd
}

// parseTime parses the value of a flag: a time, or an age like 7d in seconds. A time without an
// offset is UTC. The node subtracts the age, because this machine's clock may differ.
func parseTime(flag, s string) (at time.Time, secondsAgo *float64, err error) {
	parse := input.ParseMoment
	switch flag {
	case "since":
		parse = input.ParseSince
	case "until":
		parse = input.ParseUntil
	}
	m, err := parse(s, time.Local)
	switch {
	case err != nil:
		return at, nil, fmt.Errorf("--%s: %w", flag, err)
	case m.At.IsZero():
		return at, new(m.Ago.Seconds()), nil
	}
	return m.At, nil, nil
}

// timeAgo returns the time for an age by this machine's clock.
func timeAgo(seconds float64) time.Time { return timeBefore(time.Now(), seconds) }

func timeBefore(t time.Time, seconds float64) time.Time {
	return t.Add(-time.Duration(seconds * float64(time.Second))).Truncate(time.Microsecond)
}

// purgedText describes the removed files, or with dryRun the files that would be removed.
func purgedText(done api.Purged, dryRun bool) string {
	removed, nothing, is := "removed", "nothing was removed", "is"
	if dryRun {
		removed, nothing, is = "would remove", "nothing would be removed", "would be"
	}
	text := nothing
	switch n := len(done.Removed); n {
	case 0:
	case 1:
		text = fmt.Sprintf("%s 1 file, %s, %s", removed, cli.Printable(done.Removed[0]), config.FormatSize(done.Bytes))
	default:
		text = fmt.Sprintf("%s %d files, %s to %s, %s", removed, n, cli.Printable(done.Removed[0]),
			cli.Printable(done.Removed[n-1]), config.FormatSize(done.Bytes))
	}
	if done.HeldBack {
		text += fmt.Sprintf(
			"; a connected replica, the archive or a slot still needs %s, so it stays, with all later files",
			cli.Printable(done.Oldest),
		)
	} else if done.Oldest != "" {
		text += fmt.Sprintf("; the oldest file %s %s", is, cli.Printable(done.Oldest))
	}
	return text + "\n"
}
