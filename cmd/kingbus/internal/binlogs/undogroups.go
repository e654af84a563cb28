package binlogs

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/recovery/search"
	"kingbus/internal/recovery/undo"
)

// printGroups prints the first groups of the transactions that the filters match.
func printGroups(w io.Writer, plan undo.Plan) {
	const shown = 10
	if len(plan.Groups) == 0 {
		return
	}
	fmt.Fprint(w, "\nthe filters match these groups:\nTRANSACTIONS\tROWS\tROWS IN EACH\tCONNECTION\tCHANGES\n")
	rest := plan.Transactions
	for _, g := range plan.Groups[:min(len(plan.Groups), shown)] {
		each, connection := strconv.FormatUint(g.MinRows, 10), "several or unknown"
		if g.MaxRows > g.MinRows {
			each += fmt.Sprintf(" to %d", g.MaxRows)
		}
		if g.Connection != 0 {
			connection = strconv.FormatUint(uint64(g.Connection), 10)
		}
		fmt.Fprintf(w, "%d\t%d\t%s\t%s\t%s\n", g.Transactions, g.Rows, each, connection, cli.Printable(groupChanges(g)))
		rest -= g.Transactions
	}
	if len(plan.Groups) > shown {
		fmt.Fprintf(w, "and %d more transactions\n", rest)
	}
}

func groupChanges(g undo.Group) string {
	if len(g.Changes) == 0 {
		return "various"
	}
	list := make([]string, len(g.Changes))
	for i, c := range g.Changes {
		list[i] = c.Kind + " " + c.Table
		if len(c.Columns) > 0 {
			list[i] += " (" + strings.Join(c.Columns, ", ") + ")"
		}
	}
	return strings.Join(list, ", ")
}

// pinRange gives printed commands the absolute times of an undo, so that they select the same transactions later.
// chosen is nil if the node has not named its range. The ages then count from began, by this machine's clock.
func pinRange(o *binlogOrigin, f search.Filter, chosen *undo.Range, began time.Time) {
	pin := func(flag string, at time.Time) {
		text := at.UTC().Format(time.RFC3339Nano)
		o.p.Pin(flag, "--"+flag, text)
		_ = o.cmd.Flags().Set(flag, text) // for undoWith; the flag takes any text
	}
	switch {
	case f.SinceSecondsAgo == nil:
	case chosen != nil:
		pin("since", chosen.Since)
	default:
		pin("since", timeBefore(began, *f.SinceSecondsAgo))
	}
	switch {
	case chosen != nil && (f.Until.IsZero() || f.Until.After(chosen.Until)):
		pin("until", chosen.Until)
	case f.UntilSecondsAgo != nil:
		pin("until", timeBefore(began, *f.UntilSecondsAgo))
	}
}

// refuseDoubts returns the error for a plan with doubts. It begins with a command that avoids them, if there is one.
func refuseDoubts(despite *cli.Despite, flags *pflag.FlagSet, plan undo.Plan) error {
	var reasons []cli.Reason
	for _, d := range plan.Doubts {
		reasons = append(reasons, cli.Reason(d))
	}
	has := func(code string) bool {
		return slices.ContainsFunc(reasons, func(r cli.Reason) bool { return r.Code == code })
	}
	better := ""
	switch {
	case has(undo.DoubtGroups) && len(plan.Groups) > 0:
		better = groupAdvice(flags, plan.Groups[0])
	case has(undo.DoubtSplit) && len(plan.Unsplit) > 0:
		command, _ := undoWith(flags, plan.Unsplit, slices.Concat(transactionFilters, rowFilters))
		better = "To undo the whole transactions, run this instead:\n  " + command
	case has(undo.DoubtSplit):
		better = "To undo the whole transactions, name them with @FILE, and give no filters."
	case has(undo.DoubtCheck):
		better = "To let the server check the rows, run this instead:\n  " + despite.Command(nil, "--plain-sql")
	}
	return despite.RefuseFor(better, reasons...)
}

// The flags that select whole transactions, and those that also select within one.
var (
	transactionFilters = []string{"since", "until", "min-rows", "connection"}
	rowFilters         = []string{"table", "kind", "statement", "where"}
)

// groupAdvice returns the user's command for only one group, after a line that introduces it. The command names
// the group's transactions. If these are too many, it has narrower filters.
func groupAdvice(flags *pflag.FlagSet, g undo.Group) string {
	text, words, replaced := "If only the first group is the mistake, run this instead:", g.Names, transactionFilters
	if len(words) == 0 {
		text = "If only the first group is the mistake, run this instead, and check its groups:"
		words, replaced = groupFilters(g)
	}
	command, differs := undoWith(flags, words, replaced)
	if !differs {
		return "If only some groups are the mistake, add --where or --until, or name the transactions with @FILE."
	}
	return text + "\n  " + command
}

// undoWith returns an undo with some arguments, and with the user's flags except the replaced ones. differs says that
// one of the arguments is new.
func undoWith(flags *pflag.FlagSet, args, replaced []string) (command string, differs bool) {
	words, same := append([]string{"undo"}, args...), 0
	flags.Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			switch word := "--" + f.Name + "=" + value; {
			case slices.Contains(args, word):
				same++
			case slices.Contains(replaced, f.Name):
			case f.Value.Type() == "bool" && value == "true":
				words = append(words, "--"+f.Name)
			default:
				words = append(words, word)
			}
		}
	})
	return cli.CommandLine(words), same < len(args)
}

// groupFilters returns filters that all rows of a group pass, and the names of the flags that they replace.
func groupFilters(g undo.Group) (words, replaced []string) {
	set := func(name string, value any) {
		words, replaced = append(words, fmt.Sprintf("--%s=%v", name, value)), append(replaced, name)
	}
	if g.MinRows > 1 {
		set("min-rows", g.MinRows)
	}
	if g.Connection != 0 {
		set("connection", g.Connection)
	}
	if len(g.Changes) != 1 {
		return words, replaced
	}
	c := g.Changes[0]
	set("table", c.Table)
	set("kind", c.Kind)
	if len(c.Columns) == 1 || g.MaxRows == 1 { // otherwise, a row may have changed only some of them
		for _, column := range c.Columns {
			words = append(words, "--where="+search.Changed(column))
		}
	}
	return words, replaced
}
