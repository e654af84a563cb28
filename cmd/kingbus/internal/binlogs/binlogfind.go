package binlogs

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

func binlogFindCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "find --time TIME | --gtid GTID | --executed SET | --position FILE:POS",
		Short: "Find the position, the GTID set and the time of a point in the binlog",
		Long: `Find the point in the binlog that a time, a GTID or a position names, and print its
position, the transactions before it, and when the last of them was committed. No
transaction is open there, so a replica or a CDC client can begin there.

The time is that of the commit at the source. Times without an offset are UTC. An age counts
by kingbus's clock, also if the clock of the source is wrong.`,
		Example: `  kingbus binlog find --time 2026-01-31T14:00:00Z
  kingbus binlog find --time 2026-01-31T15:00:00+01:00
  kingbus binlog find --time 2h                          # two hours ago
  kingbus binlog find --gtid 3e11fa47-71ca-11e1-9e33-c80aa9429562:23
  kingbus binlog find --executed 3e11fa47-71ca-11e1-9e33-c80aa9429562:1-22
  kingbus binlog find --gtid 0-1-100                     # MariaDB
  kingbus binlog find --executed 0-1-100,1-1-7           # MariaDB: gtid_slave_pos of a replica
  kingbus binlog find --time now --field position        # only FILE:POS
  kingbus binlog find --position binlog.000042:1355 --json`,
		Args: cobra.NoArgs,
	}
	cmd.Flags().String("time", "", "before the first transaction that was committed at this time or later: "+
		"a time like 2026-01-31T00:00:00Z, or an age like 2h")
	cmd.Flags().String("gtid", "", "where this transaction begins")
	cmd.Flags().String("executed", "", "before the first transaction that is not in this GTID set: "+
		"the start position for a replica with this set")
	cmd.Flags().String("position", "", "the last position at or before this position, FILE:POS, "+
		"at which no transaction is open")
	cmd.MarkFlagsOneRequired("time", "gtid", "executed", "position")
	cmd.MarkFlagsMutuallyExclusive("time", "gtid", "executed", "position")
	number := cmd.Flags().Int("history", 0, "the history in which to search, if several have the time or the GTID")
	asJSON := cmd.Flags().Bool("json", false, "print the result as JSON")
	field := cmd.Flags().String("field", "", "print only this value, for scripts: "+
		"position, executed, gtid_pos or committed")
	cmd.MarkFlagsMutuallyExclusive("field", "json")
	ask := cli.AskFlags(cmd, p)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		request, err := findRequest(cmd)
		if err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		if _, known := placeFields(api.Place{})[*field]; !known && cmd.Flags().Changed("field") {
			return cli.UsageError("--field: %q is none of position, executed, gtid_pos and committed", *field)
		}
		request.History = *number
		c, err := ask()
		if err != nil {
			return err
		}
		ctx, end := showingSearch(cmd.Context(), p.Stderr)
		place, err := api.OpFindPosition.Call(ctx, c.Client, request)
		end()
		if err != nil {
			return cli.WithCode(cli.ExitFailed, err)
		}
		if *asJSON {
			return cli.WithCode(cli.ExitFailed, cli.WriteJSON(p.Stdout, place))
		}
		fields := placeFields(place)
		if *field != "" {
			_, err = fmt.Fprintln(p.Stdout, fields[*field])
			return cli.WithCode(cli.ExitFailed, err)
		}
		text := fmt.Sprintf("position   %s\nexecuted   %s\n", fields["position"], cli.OrNone(fields["executed"]))
		if !place.GTIDPosition.IsEmpty() {
			text += fmt.Sprintf("gtid_pos   %s\n", place.GTIDPosition)
		}
		_, err = fmt.Fprintf(p.Stdout, "%scommitted  %s\n", text, cli.TimeText(place.Committed))
		return cli.WithCode(cli.ExitFailed, err)
	}
	return cmd
}

// placeFields returns the values for --field by name. A value that does not exist is empty.
func placeFields(place api.Place) map[string]string {
	committed := ""
	if !place.Committed.IsZero() {
		committed = cli.TimeText(place.Committed)
	}
	return map[string]string{
		"position":  cli.Printable(place.Position.String()),
		"executed":  strings.ReplaceAll(place.Executed.String(), "\n", " "),
		"gtid_pos":  place.GTIDPosition.String(),
		"committed": committed,
	}
}

// findRequest returns the request for the one flag that is set.
func findRequest(cmd *cobra.Command) (f api.Find, err error) {
	flags := cmd.Flags()
	text := func(flag string) string { return flags.Lookup(flag).Value.String() }
	switch {
	case flags.Changed("time"):
		f.Time, f.SecondsAgo, err = parseTime("time", text("time"))
	case flags.Changed("gtid"):
		f.GTID = text("gtid")
		if _, err = gtid.ParseAnyGTID(f.GTID); err != nil {
			err = fmt.Errorf("--gtid: %w; for a GTID set, use --executed", err)
		}
	case flags.Changed("executed"):
		f.Executed = &gtid.Set{}
		if *f.Executed, err = gtid.ParseAnySet(text("executed")); err != nil {
			err = fmt.Errorf("--executed: %w", err)
		}
	default:
		f.Position = &binlog.Position{}
		if *f.Position, err = binlog.ParsePosition(text("position")); err != nil {
			err = fmt.Errorf("--position: %w", err)
		}
	}
	return f, err
}
