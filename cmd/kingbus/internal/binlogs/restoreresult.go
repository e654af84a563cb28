package binlogs

import (
	"fmt"
	"io"
	"slices"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/recovery/restore"
)

// All kinds of restore end alike. Missing rows or objects give the exit code 1. Doubts follow the rule of
// cli.Despite, with their kinds as the codes. They are the last lines, also if they are accepted.

// reasonsOf returns doubts as reasons for --despite.
func reasonsOf(doubts restore.Doubts) (reasons []cli.Reason) {
	for _, d := range doubts {
		reasons = append(reasons, cli.Reason{Code: d.Kind, Text: d.Text})
	}
	return reasons
}

// pinAge lets a printed command end where a plan does. An age names a later moment by then.
func pinAge(p cli.Process, ask api.PlanRestore, plan restore.Plan) {
	if ask.SecondsAgo != nil && plan.Next != nil && plan.Next.GTID != "" {
		p.Pin("to", "--before-gtid", plan.Next.GTID)
	}
}

// printWarnings prints the warnings that printDoubts will not print.
func printWarnings(out io.Writer, warnings []string, doubts restore.Doubts) {
	later := doubts.Texts()
	for _, warning := range warnings {
		if !slices.Contains(later, warning) {
			fmt.Fprintln(out, "WARNING:", cli.Printable(warning))
		}
	}
}

// printDoubts prints the last lines of a restore.
func printDoubts(out io.Writer, doubts restore.Doubts) {
	if len(doubts) > 0 {
		fmt.Fprintf(out, "the result may not be exact, because of %s:\n", cli.Count(uint64(len(doubts)), "doubt"))
	}
	for _, doubt := range doubts {
		fmt.Fprintln(out, "WARNING:", cli.Printable(doubt.Text))
	}
}
