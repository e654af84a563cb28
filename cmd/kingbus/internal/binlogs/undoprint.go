package binlogs

import (
	"fmt"
	"io"
	"net"
	"strings"
	"text/tabwriter"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/input"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/settings/config"
)

// defaultPacket is the lowest default of max_allowed_packet among the supported servers and clients.
const defaultPacket = 4 << 20

func showUndo(shown *cli.Progress, p undo.Progress) {
	switch p.Phase {
	case undo.PhaseSearch:
		shown.Show("searching", p.Done, p.Total)
	case undo.PhaseRead:
		shown.Show("reading the binlog", p.Done, p.Total)
	case undo.PhaseDefine:
		shown.Show(fmt.Sprintf("reading definitions and foreign keys from the source: table %d", p.Done+1), 0, 0)
	default:
		shown.Unit = "rows"
		shown.Show("writing the script", p.Done, p.Total)
	}
}

// undoText describes a plan for people.
func undoText(u Undone, origin *binlogOrigin) string {
	var b strings.Builder
	at := func(t undo.Transaction) string {
		return cli.Printable(t.Name) + ", committed " + cli.TimeText(t.Committed)
	}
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
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\n", cli.Printable(t.Schema+"."+t.Name), t.Insert, t.Update, t.Delete)
	}
	printCascades(w, u.Cascades)
	for _, t := range u.Tables {
		printSamples(w, t)
	}
	printLater(w, u.Later)
	if u.Changed > 0 {
		fmt.Fprintf(w, "\nrow changes that cannot be undone: %d\nTABLE\tROW\tWHAT HAPPENED LATER\tBY\n", u.Changed)
	}
	for _, r := range u.ChangedRows {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", cli.Printable(r.Table), cli.Printable(r.Row), cli.Printable(r.Why),
			cli.Printable(r.By))
	}
	if more := u.Changed - uint64(len(u.ChangedRows)); more > 0 {
		fmt.Fprintf(w, "and %d more\n", more)
	}
	if u.Complete && u.RowsOverwritten() && !origin.given("include-later") {
		fmt.Fprintf(w, "To also undo the later changes of the same rows, add %s. The plan then lists them.\n",
			undo.IncludeLater)
	}
	printGroups(w, u.Plan)
	_ = w.Flush() // a builder never fails
	switch {
	case u.File != "":
		fmt.Fprintf(&b, "\nwrote %s (%s). Nothing is changed until you run it at the source:\n  %s",
			cli.Printable(u.File), config.FormatSize(uint64(u.Size)), runScript(u, origin))
		if u.Skips {
			b.WriteString("\nIt prints each row that it skips, with its old and new values. " +
				"To keep them, add >> skipped.tsv")
		}
		if u.ProgressTable != "" {
			fmt.Fprintf(&b, "\nAfter an interruption, run it again. It repeats nothing, because it keeps its progress "+
				"in the table %s. You can drop that table when you delete the script.", cli.Printable(u.ProgressTable))
		}
	case u.Complete:
		b.WriteString("\nno script was written: add --out FILE")
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// printSamples prints the changed columns and the triggers of a table, and what the script does to some rows.
func printSamples(w io.Writer, t undo.TablePlan) {
	if len(t.Columns)+len(t.Samples)+len(t.Triggers) == 0 && !t.TriggersHidden {
		return
	}
	fmt.Fprintf(w, "\n%s\n", cli.Printable(t.Schema+"."+t.Name))
	var columns []string
	for _, c := range t.Columns {
		columns = append(columns, fmt.Sprintf("%s (%d)", cli.Printable(c.Name), c.Rows))
	}
	if columns != nil {
		fmt.Fprintf(w, "  changed columns: %s\n", strings.Join(columns, ", "))
	}
	if t.WrittenSince > 0 {
		fmt.Fprintf(w, "  rows with later writes to other columns: %d. These writes stay, and may have used the wrong "+
			"values\n", t.WrittenSince)
	}
	if len(t.Triggers) > 0 {
		fmt.Fprintf(w, "  triggers that will not fire: %s\n", cli.Printable(strings.Join(t.Triggers, ", ")))
	} else if t.TriggersHidden {
		fmt.Fprint(w, "  triggers that will not fire: unknown, because the account lacks TRIGGER\n")
	}
	for _, s := range t.Samples {
		fmt.Fprintf(w, "  %s\t%s\t%s\n", cli.Printable(s.Action), cli.Printable(s.Row), sampleValues(s))
	}
	if more := t.Insert + t.Update + t.Delete - uint64(len(t.Samples)); more > 0 && len(t.Samples) > 0 {
		fmt.Fprintf(w, "  and %d more\n", more)
	}
}

// printLater prints each later change that the script undoes.
func printLater(w io.Writer, list []undo.LaterChange) {
	if len(list) > 0 {
		fmt.Fprintf(w, "\nlater changes that are also undone: %d\n"+
			"COMMITTED\tTRANSACTION\tCONNECTION\tTABLE\tROW\tWHAT THE SCRIPT DOES\n", len(list))
	}
	for _, l := range list {
		name, values := cli.Printable(l.By.Name), sampleValues(l.Sample)
		if l.Partial {
			name += " (in part)"
		}
		if l.MoreValues > 0 {
			values += fmt.Sprintf(", and %d more", l.MoreValues)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s %s\n", cli.TimeText(l.By.Committed), name, connectionText(l.Connection),
			cli.Printable(l.Table), cli.Printable(l.Row), cli.Printable(l.Action), values)
	}
}

func sampleValues(s undo.Sample) string {
	values := make([]string, len(s.Values))
	for i, v := range s.Values {
		from, to := readableLiteral(v.From), readableLiteral(v.To)
		values[i] = v.Column + "=" + from + to
		if from != "" && to != "" {
			values[i] = v.Column + ": " + from + " -> " + to
		}
	}
	return cli.Printable(strings.Join(values, ", "))
}

// readableLiteral returns the literal of a binary string as text, if it is readable.
func readableLiteral(literal string) string {
	digits, isBinary := strings.CutPrefix(literal, "_binary X'")
	digits, cut := strings.CutSuffix(digits, "…")
	text, ok := rows.ReadableHex(strings.TrimSuffix(digits, "'"), cut)
	if !isBinary || !ok {
		return literal
	}
	text = "'" + strings.NewReplacer(`'`, `''`, `\`, `\\`).Replace(text)
	if cut {
		return text + "…"
	}
	return text + "'"
}

// runScript returns the command that runs a script, at the server if one is known.
func runScript(u Undone, origin *binlogOrigin) string {
	command, remark := "mysql", ""
	if origin.hasServer() {
		command += origin.mysqlOptions()
	}
	if u.Packet > defaultPacket {
		command += " --max-allowed-packet=1G"
		remark = fmt.Sprintf("    # the server's max_allowed_packet must be at least %d", u.Packet)
	}
	return cli.Printable(command + " < " + input.Shell(u.File) + remark)
}

// mysqlOptions returns the options with which the mysql client logs in to the server.
func (o *binlogOrigin) mysqlOptions() string {
	s := &o.server
	options := " --socket=" + input.Shell(s.Address)
	if s.Network != "unix" {
		host, port, _ := net.SplitHostPort(s.Address) // the command has connected to it
		options = " --host=" + input.Shell(host) + " --port=" + port
		if host == "localhost" { // the client would use its default socket
			options += " --protocol=tcp"
		}
	}
	if s.CA != "" {
		options += " --ssl-ca=" + input.Shell(s.CA)
	}
	options += " --user=" + input.Shell(s.User)
	if o.askedPassword && s.Password != "" {
		options += " --password"
	}
	for _, name := range []string{"login-path", "defaults-file"} { // the client needs them first
		if o.given(name) {
			options = " --" + name + "=" + input.Shell(o.cmd.Flag(name).Value.String()) + options
		}
	}
	return options
}
