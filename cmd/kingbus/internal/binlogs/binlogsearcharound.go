package binlogs

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/recovery/search"
)

// aroundFlags adds the flags for the transactions around a match. The function applies them to a request.
func aroundFlags(cmd *cobra.Command) func(req *search.Request, asJSON bool) error {
	flags := cmd.Flags()
	around := flags.Bool("around", false, fmt.Sprintf("also show what the connection of each match did around it, "+
		"and the command that undoes all of that (default with up to %d matches, unless --json)", search.FewMatches))
	pause := cli.DurationFlag(flags, "pause", search.DefaultPause, "the longest time between two commits of a "+
		"connection that belong together; implies --around")
	return func(req *search.Request, asJSON bool) error {
		switch {
		case flags.Changed("pause") && flags.Changed("around") && !*around:
			return cli.UsageError("--pause cannot be used with --around=false")
		case *pause < search.MinPause || *pause > search.MaxPause:
			return cli.UsageError("--pause must be from %s to %s", search.MinPause, search.MaxPause)
		case flags.Changed("pause"):
			req.Around, req.PauseSeconds = search.AroundAll, pause.Seconds()
		case *around:
			req.Around = search.AroundAll
		case !flags.Changed("around") && !asJSON:
			req.Around = search.AroundFew
		}
		return nil
	}
}

// printBursts prints what the connections did around the matches. Unless the user has asked for that, it goes to
// standard error, so that a pipe gets only the matches.
func (o *searchOutput) printBursts() error {
	out := o.Stderr
	if o.around {
		out = o.Stdout
	}
	var text strings.Builder
	for _, b := range o.bursts {
		writeBurst(&text, b, o.undo)
	}
	_, err := io.WriteString(out, text.String())
	return err
}

func writeBurst(out io.Writer, b *search.Burst, undo func(...string) string) {
	fmt.Fprintf(out, "\n%s\n", cli.Printable(b.Heading(time.RFC3339).String()))
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	if len(b.Tables) > 0 {
		fmt.Fprint(w, "  TABLE\tINSERTED\tUPDATED\tDELETED\n")
	}
	for _, t := range b.Tables {
		fmt.Fprintf(w, "  %s\t%d\t%d\t%d\n", cli.Printable(t.Schema+"."+t.Name), t.Inserted, t.Updated, t.Deleted)
	}
	_ = w.Flush() // the caller writes to a builder
	for _, caveat := range b.Caveats() {
		fmt.Fprintln(out, cli.Printable(caveat.String()))
	}
	if args := b.Undo(); args != nil {
		fmt.Fprintf(out, "If that is the mistake, this writes a script to undo all of it:\n  %s\n", undo(args...))
	}
}
