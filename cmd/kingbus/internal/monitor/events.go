package monitor

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/raftlog/journal"
)

func eventsCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "events",
		Short: "List what has happened in the cluster, when, and why",
		Long: `List the last 1,000 events of the cluster, the newest last: failovers, switchovers, losses of
the source, stops of semi-sync, and changes of the leader, of the nodes and of settings.

All nodes have the same list. A node without a leader prints the events that it has. An event
can take some seconds to appear.`,
		Example: `  kingbus events --since 12h
  kingbus events --kind failover,source --limit 20
  kingbus events --since 2026-03-01T03:00Z --json`,
		Args: cobra.NoArgs,
	}
	since := cmd.Flags().String("since", "", "only events within a duration such as 12h, or from a time on; "+
		"a time without a zone is UTC")
	kinds := cmd.Flags().StringSlice("kind", nil, "only these kinds, separated by commas: failover, switchover, "+
		"source, commits, semi_sync, leader, setting, server, node, or a full kind such as failover_done")
	limit := cmd.Flags().Int("limit", 0, "only this many events, the newest ones; 0 means all")
	asJSON := cmd.Flags().Bool("json", false, "print all details as JSON")
	var query url.Values
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		query, err = eventsQuery(*since, strings.Join(*kinds, ","), *limit, time.Now())
		return err
	}
	return cli.Asking(p, cmd, nil, func(ctx context.Context, c *cli.Client, _ []string) error {
		events, text, err := api.OpListEvents.Text(ctx, c.Client, query)
		switch {
		case err != nil:
		case *asJSON:
			_, err = p.Stdout.Write(text)
		case len(events) == 0:
			_, err = fmt.Fprintln(p.Stdout, "no events were found")
		default:
			err = writeEvents(p.Stdout, events)
		}
		return err
	})
}

// eventsQuery returns the query for the flags of `kingbus events`.
func eventsQuery(since, kind string, limit int, now time.Time) (url.Values, error) {
	q := url.Values{"kind": {kind}, "limit": {strconv.Itoa(limit)}}
	if since != "" {
		m, err := input.ParseSince(since, time.Local)
		if err != nil {
			return nil, cli.UsageError("--since: %v", err)
		}
		at := m.At
		if at.IsZero() {
			at = now.Add(-m.Ago)
		}
		q.Set("since", at.UTC().Format(time.RFC3339Nano))
	}
	if _, err := api.EventFilter(q); err != nil {
		return nil, cli.UsageError("--%v", err)
	}
	return q, nil
}

// writeEvents writes the table of the events. The details of an event have their own lines.
func writeEvents(out io.Writer, events []journal.Event) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "TIME (UTC)\tKIND\tNODE\tEVENT")
	for _, e := range events {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", e.Time.UTC().Format(time.DateTime), cli.Printable(string(e.Kind)),
			cli.Printable(e.Node), cli.Printable(e.What))
		repeated := ""
		if e.Count > 1 {
			repeated = fmt.Sprintf("%d times since %s", e.Count, e.First.UTC().Format(time.DateTime))
		}
		for _, detail := range [][2]string{
			{"cause", e.Cause}, {"loss", e.Loss}, {"advice at that time", e.Next}, {"by", e.By},
			{"repeated", repeated},
		} {
			if detail[1] != "" {
				fmt.Fprintf(w, "\t\t\t  %s: %s\n", detail[0], cli.Printable(detail[1]))
			}
		}
	}
	return w.Flush()
}
