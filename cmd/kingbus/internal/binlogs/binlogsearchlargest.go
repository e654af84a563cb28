package binlogs

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/search"
)

const (
	largestShown = 5
	// largestTime limits the search for the largest changes.
	largestTime = 10 * time.Second
	// largestPage is the number of matches after which that search raises its minimum of rows.
	largestPage = 10_000
)

// largest finds the transactions with the most rows in the range of a search that has reached its limit. On a busy
// server, the newest matches cover only seconds.
type largest struct {
	out   *searchOutput
	began time.Time // the first search

	top       []search.Match  // the largest first
	reached   binlog.Position // all later transactions were seen
	done      uint64          // bytes that finished requests have read
	progress  search.Progress // of the present request
	uncounted bool            // the range has statements that change rows
	warnings  []string
}

func rowsOf(m search.Match) (n uint64) {
	for _, t := range m.Tables {
		n += t.Count()
	}
	return n
}

// least returns how many rows a transaction needs to enter the list.
func (l *largest) least() uint64 {
	if len(l.top) < largestShown {
		return 2
	}
	return rowsOf(l.top[largestShown-1]) + 1
}

// add takes a match of any request. m may be nil.
func (l *largest) add(m *search.Match) {
	if m == nil {
		return
	}
	l.reached = m.Position
	if !m.Abandoned && rowsOf(*m) >= l.least() {
		l.top = append(l.top, *m)
		slices.SortStableFunc(l.top, func(a, b search.Match) int { return cmp.Compare(rowsOf(b), rowsOf(a)) })
		l.top = l.top[:min(len(l.top), largestShown)]
	}
}

func (l *largest) line(line search.Line) error {
	l.add(line.Match)
	switch n := line.Note; {
	case line.Progress != nil:
		l.progress = *line.Progress
		l.out.shown.Show("looking for the largest changes", l.done+l.progress.Done, l.done+l.progress.Total)
	case n == nil:
	case n.Code == search.NoteNoRows:
		l.uncounted = true
	case n.Incomplete && !slices.Contains(l.warnings, n.Text):
		l.warnings = append(l.warnings, n.Text)
	}
	return nil
}

// search reads the rest of the range after a search that has ended with last.
func (l *largest) search(find searchFunc, filter search.Filter, last search.Summary) (err error) {
	for last.Next != nil && err == nil {
		l.reached, l.done, l.progress = *last.Next, l.done+last.Bytes, search.Progress{}
		req := search.Request{Filter: filter, Limit: largestPage, Before: last.Next}
		req.MinRows = max(filter.MinRows, l.least())
		if age := filter.SinceSecondsAgo; age != nil { // the range keeps its beginning
			req.SinceSecondsAgo = new(*age + time.Since(l.began).Seconds())
		}
		last, err = find(req, l.line)
	}
	return err
}

// show searches, and prints the result on standard error. stop ends find. undo returns the command for a transaction.
func (l *largest) show(
	find searchFunc, stop func(), filter search.Filter, first search.Summary, undo func(...string) string,
) {
	timer := time.AfterFunc(largestTime, stop)
	err := l.search(find, filter, first)
	late := !timer.Stop()
	l.out.shown.End()
	out, scope := l.out.Stderr, "the whole range"
	fmt.Fprintln(out)
	if err != nil {
		scope = "that part"
		why := "failed: " + err.Error()
		if late {
			why = fmt.Sprint("stopped after ", largestTime)
		}
		if p := l.progress; p.Total > 0 {
			why += fmt.Sprintf(", at about %d%% of the range", min(99, 100*(l.done+p.Done)/(l.done+p.Total)))
		}
		fmt.Fprintf(out, "The search for the largest changes %s.\nIt is complete back to %s. "+
			"For the rest, add --min-rows %d --before %[2]s\n", cli.Printable(why), cli.Printable(l.reached.String()),
			max(filter.MinRows, l.least()))
	}
	for _, text := range l.warnings {
		fmt.Fprintf(out, "note: %s\n", cli.Printable(text))
	}
	if l.uncounted {
		fmt.Fprintln(out, "note: some statements have no number of rows, and are left out. "+
			"--kind ddl,truncate finds a DROP or a TRUNCATE")
	}
	if len(l.top) == 0 {
		fmt.Fprintf(out, "No transaction in %s has several matching rows. "+
			"Narrow the search with --table, --kind or --where\n", scope)
		return
	}
	fmt.Fprintf(out, "The largest changes in %s:\n", scope)
	var table searchOutput
	for i := range l.top {
		table.width = max(table.width, len(matchName(&l.top[i])))
	}
	for i := range l.top {
		fmt.Fprint(out, table.match(&l.top[i]))
	}
	fmt.Fprintf(out, "If the first one is the mistake, this shows its rows and writes a script to undo it:\n  %s\n",
		undo(matchName(&l.top[0])))
	fmt.Fprintln(out, "A click in an application is often many small transactions instead. To find them all, search "+
		"for one of its rows with --table, --kind and --where")
}
