package operate

import (
	"fmt"
	"strings"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/mysql/compare"
)

// maxListedTables limits the tables of each kind in the text.
const maxListedTables = 50

// comparedText returns the result of a comparison for people. It only counts the equal tables.
func comparedText(c Compared, values bool) string {
	var lines []string
	add := func(format string, args ...any) { lines = append(lines, cli.Printable(fmt.Sprintf(format, args...))) }
	more := func(n int) {
		if n > maxListedTables {
			add("%-10s  and %s more, which --json lists", "", cli.Count(n-maxListedTables, "table"))
		}
	}
	for _, verdict := range []compare.Verdict{compare.Different, compare.Unverified} {
		listed := 0
		for _, t := range c.With(verdict) {
			if t.Verdict == compare.Unverified && t.Reason == compare.StoppedEarly {
				continue
			}
			listed++
			if listed > maxListedTables {
				continue
			}
			add("%-10s  %s: %s", verdict, compare.ShortName(t.TableName), tableText(t))
			for _, row := range t.First {
				add("%-10s    %s: %s", "", row.Key, c.rowText(row, values))
			}
		}
		more(listed)
	}
	for _, t := range c.Skipped[:min(len(c.Skipped), maxListedTables)] {
		add("%-10s  %s: %s", "skipped", compare.ShortName(t.TableName), t.Reason)
	}
	more(len(c.Skipped))
	if len(lines) > 0 {
		add("")
	}
	if c.Stopped != "" {
		add("The comparison has stopped: %s.", strings.TrimSuffix(c.Stopped, "."))
	}
	add("%s", c.summary())
	if c.Verdict == compare.Unverified && c.Stopped == "" {
		add("docs/compare.md#a-table-is-unverified says what to do about an unverified table.")
	}
	if c.Verdict == compare.Different {
		add("Nothing was repaired. Either server can be the wrong one, so look at these rows on both first.")
	}
	if c.Verdict == compare.Different && !c.Recorded { // otherwise, the notes have the way on
		add("docs/compare.md shows how to keep the right rows, and how to replace the data of %s.", c.Replica.Name)
	}
	for _, note := range c.Notes {
		add("%s", note)
	}
	return strings.Join(lines, "\n")
}

func tableText(t compare.Table) string {
	switch {
	case t.Different == 0:
		return t.Reason
	case t.AtLeast:
		return fmt.Sprintf("at least %s (%s)", cli.Count(t.Different, "row"), t.Reason)
	case t.Different > uint64(len(t.First)):
		return fmt.Sprintf("%d rows, of which these are the first", t.Different)
	}
	return cli.Count(t.Different, "row")
}

func (c Compared) rowText(row compare.Row, values bool) string {
	switch row.OnlyAt {
	case "source":
		return "only " + c.Source.Name + " has this row"
	case "replica":
		return "only " + c.Replica.Name + " has this row"
	}
	var parts []string
	for _, column := range row.Columns {
		text := column.Name
		if values {
			text += fmt.Sprintf(" (%s: %s, %s: %s)", c.Source.Name, column.Source, c.Replica.Name, column.Replica)
		}
		parts = append(parts, text)
	}
	if len(parts) == 0 {
		return "its history differs"
	}
	return "differs in " + strings.Join(parts, ", ")
}

func (c Compared) summary() string {
	var rows uint64
	for _, t := range c.Tables {
		rows += t.Rows
	}
	verdict := "%s has the same rows as %s"
	switch {
	case c.Verdict == compare.Different:
		verdict = "%s differs from %s"
	case c.Verdict == compare.Unverified:
		verdict = "It is unknown whether %s has the same rows as %s"
	case !c.Full:
		verdict += " in the selected tables"
	}
	return fmt.Sprintf(verdict+": %s equal, %d different, %d unverified (%s in %s).", c.Replica.Name, c.Source.Name,
		cli.Count(len(c.With(compare.Equal)), "table"), len(c.With(compare.Different)),
		len(c.With(compare.Unverified)), cli.Count(rows, "row"), cli.Span(c.Ended.Sub(c.Began)))
}
