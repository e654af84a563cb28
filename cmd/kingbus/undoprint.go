package main

import (
	"fmt"
	"strings"
	"text/tabwriter"

	"kingbus/internal/admin"
	"kingbus/internal/input"
	"kingbus/internal/settings/config"
	"kingbus/internal/undo"
)

// defaultPacket is the lowest default of max_allowed_packet among the supported servers and clients.
const defaultPacket = 4 << 20

func showUndo(shown *progress, p undo.Progress) {
	switch p.Phase {
	case undo.PhaseSearch:
		shown.show("searching", p.Done, p.Total)
	case undo.PhaseRead:
		shown.show("reading the binlog", p.Done, p.Total)
	default:
		shown.unit = "rows"
		shown.show("writing the script", p.Done, p.Total)
	}
}

// undoText describes a plan for people.
func undoText(u undone) string {
	var b strings.Builder
	at := func(t undo.Transaction) string { return printable(t.Name) + ", committed " + timeText(t.Committed) }
	if u.Transactions == 1 {
		fmt.Fprintf(&b, "undo %s\n", at(u.First))
	} else {
		fmt.Fprintf(&b, "undo %d transactions\n  first  %s\n  last   %s\n", u.Transactions, at(u.First), at(u.Last))
	}
	w := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	if len(u.Tables) > 0 {
		fmt.Fprint(w, "\nTABLE\tINSERT\tUPDATE\tDELETE\n")
	}
	for _, t := range u.Tables {
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\n", printable(t.Schema+"."+t.Name), t.Insert, t.Update, t.Delete)
	}
	if u.Changed > 0 {
		fmt.Fprintf(w, "\nrow changes that cannot be undone: %d\nTABLE\tROW\tWHAT HAPPENED LATER\tBY\n", u.Changed)
	}
	for _, r := range u.ChangedRows {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", printable(r.Table), printable(r.Row), printable(r.Why), printable(r.By))
	}
	if more := u.Changed - uint64(len(u.ChangedRows)); more > 0 {
		fmt.Fprintf(w, "and %d more\n", more)
	}
	_ = w.Flush() // a builder never fails
	switch {
	case u.File != "":
		fmt.Fprintf(&b, "\nwrote %s (%s). Nothing is changed until you run it at the source:\n  %s",
			printable(u.File), config.FormatSize(uint64(u.Size)), runScript(u))
	case u.Complete:
		b.WriteString("\nno script was written: add --out FILE")
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// runScript returns the command that runs a script.
func runScript(u undone) string {
	file := printable(input.Shell(u.File))
	if u.Packet <= defaultPacket {
		return "mysql < " + file
	}
	return fmt.Sprintf("mysql --max-allowed-packet=1G < %s    # the server's max_allowed_packet must be at least %d",
		file, u.Packet)
}

// changedError returns the error for a plan that is not complete.
func changedError(plan undo.Plan) error {
	backup := "restore a backup on a spare server, and run `" + plan.Restore + "`"
	if len(plan.Tables) == 0 {
		return &answerError{admin.Failure{
			Error: "no script was written: all rows were changed later, or the mistake is undone already",
			Next:  "see what has happened to a row with `kingbus binlog search --where`. For the old rows, " + backup,
		}}
	}
	return &answerError{admin.Failure{
		Error: "no script was written: rows were changed later",
		Next:  "give --skip-changed to undo only the other rows, or undo the later transactions, too. Or " + backup,
	}}
}
