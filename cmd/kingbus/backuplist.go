package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kingbus/internal/node"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/inspect"
)

func backupListCommand(p process) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List the backups, what each restores, and why it stays", Args: cobra.NoArgs,
		Long: `List the backups in the archive, oldest first: the moments that each restores, its last test,
and why retention keeps it. The command needs no key. With a key, it checks that the key fits.

The exit code is 1 if a backup lacks an object, if its manifest is corrupt, or if the archive
lacks its state.`,
		Example: "  kingbus backup list\n  kingbus backup list --archive file:///mnt/archive --json",
	}
	asJSON := cmd.Flags().Bool("json", false, "print all details as JSON")
	load := backupArchiveFlags(cmd, p)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		settings, err := load()
		if err != nil {
			return err
		}
		a, _, err := node.OpenArchive(cmd.Context(), settings, nil)
		if err != nil {
			return withCode(exitUsage, err)
		}
		l, err := listBackups(cmd.Context(), a)
		switch {
		case err != nil && !errors.Is(err, inspect.ErrUncertain):
		case *asJSON:
			err = errors.Join(err, writeJSON(p.stdout, l))
		default:
			err = errors.Join(err, l.print(p.stdout))
		}
		if err == nil && l.Summary.Damaged > 0 {
			err = fmt.Errorf("corrupt backups: %d. Copy their objects back, or remove their directories from the "+
				"archive and make a new backup", l.Summary.Damaged)
		}
		return withCode(exitFailed, err)
	}
	return cmd
}

// backupList is what `kingbus backup list --json` prints.
type backupList struct {
	URL     string          `json:"url"`
	Summary backups.Summary `json:"summary"`
	Backups []listedBackup  `json:"backups"`
	// Unfinished are being made, or were interrupted.
	Unfinished []listedBackup `json:"unfinished,omitempty"`
}

type listedBackup struct {
	ID       string           `json:"id"`
	Manifest backups.Manifest `json:"manifest,omitzero"`
	Stored   uint64           `json:"stored"`
	Restores backups.Range    `json:"restores,omitzero"`
	// Alone means that it restores only its own data, because the archive lacks the binlog after it.
	Alone bool `json:"alone,omitempty"`
	// Limit says why it does not reach the end of the archive.
	Limit string           `json:"limit,omitempty"`
	Tests []backups.Result `json:"tests,omitempty"`
	// Stays is missing if it has expired.
	Stays []backups.Reason `json:"stays,omitempty"`
}

func listBackups(ctx context.Context, a *archive.Archive) (backupList, error) {
	if err := checkArchive(ctx, a); err != nil {
		return backupList{}, err
	}
	now := time.Now()
	v, plan, err := inspect.Backups(ctx, a, now)
	l := backupList{URL: a.Store.String(), Summary: v.Summary(now), Backups: []listedBackup{}}
	for _, d := range v.Damaged {
		l.Backups = append(l.Backups,
			listedBackup{ID: d.ID, Limit: d.Err.Error(), Tests: d.Tests, Stays: plan.Stays[d.ID]})
	}
	for _, b := range v.Replayable().Backups {
		alone := b.Alone && !b.FoundCorrupt()
		l.Backups = append(l.Backups,
			listedBackup{b.ID, b.Manifest, b.Stored(), b.Range, alone, b.Limit, b.Tests, plan.Stays[b.ID]})
	}
	for _, u := range v.Unfinished {
		if !u.Cancelled {
			l.Unfinished = append(l.Unfinished, listedBackup{ID: u.ID, Stored: u.Stored, Stays: plan.Stays[u.ID]})
		}
	}
	return l, err
}

func (l backupList) print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	if len(l.Backups)+len(l.Unfinished) > 0 {
		fmt.Fprintln(w, "BACKUP\tVERSION\tSIZE\tSTORED\tRESTORES\tTEST\tWHY IT STAYS")
	}
	for _, b := range l.Backups {
		test := "-"
		if n := len(b.Tests); n > 0 && b.Tests[n-1].Passed() {
			test = "passed"
			if left := b.Tests[n-1].LeftOut; left > 0 {
				test += " without " + count(uint64(left), "table")
			}
		} else if n > 0 {
			test = "FAILED"
		}
		restores := restoresText(b.Restores)
		if b.Alone {
			restores = "only " + timeText(b.Manifest.Committed)
		}
		fmt.Fprintf(w, "%s\t%.16s\t%s\t%s\t%s\t%s\t%s\n", b.ID, printable(cmp.Or(b.Manifest.Server.Version, "-")),
			config.FormatSize(b.Manifest.Size), config.FormatSize(b.Stored), restores, test, staysText(b.Stays))
	}
	for _, u := range l.Unfinished {
		fmt.Fprintf(w, "%s\t-\t-\t%s\tnothing: unfinished\t-\t%s\n", u.ID, config.FormatSize(u.Stored),
			staysText(u.Stays))
	}
	for _, b := range l.Backups {
		if b.Limit != "" && (!b.Alone || !slices.ContainsFunc(b.Stays, backups.Reason.LongTerm)) {
			fmt.Fprintf(w, "%s: %s\n", b.ID, printable(b.Limit))
		}
	}
	if s := l.Summary; s.Any() {
		fmt.Fprintf(w, "%s, stored as %s in %s\n%s\n", count(s.Count, "backup"), config.FormatSize(s.Bytes),
			printable(l.URL), printable(s.Tested()))
	} else {
		fmt.Fprintf(w, "%s has no backups yet: `kingbus backup create` makes one\n", printable(l.URL))
	}
	return w.Flush()
}

func restoresText(r backups.Range) string {
	switch {
	case r.From.IsZero():
		return "NOTHING"
	case r.Present():
		return "from " + timeText(r.From)
	}
	return timeText(r.From) + " to " + timeText(r.To)
}

func staysText(reasons []backups.Reason) string {
	texts := map[backups.Reason]string{
		backups.NoLimit:        "no limit is reached",
		backups.InWindow:       "within the retention",
		backups.BeginsWindow:   "restores the oldest retained moment",
		backups.LastProven:     "last proven",
		backups.LastFailed:     "has the last test",
		backups.ReachesPresent: "newest usable",
		backups.InUse:          "used in the last hour",
		backups.Unreplaced:     "not replaced yet",
		backups.Recent:         "written in the last day",
		backups.Pinned:         "pinned",
		backups.Monthly:        "monthly",
		backups.Yearly:         "yearly",
	}
	var all []string
	for _, r := range reasons {
		all = append(all, texts[r])
	}
	return cmp.Or(strings.Join(all, ", "), "expired: the leader removes it")
}

// printBackups prints what `kingbus status` and `kingbus recover` show of the backups.
func printBackups(row printRow, name string, s *backups.Summary) {
	if !s.Any() {
		return
	}
	row(name, "%d, stored as %s", s.Count, config.FormatSize(s.Bytes))
	if !s.Newest.IsZero() {
		row("", "the newest intact one is from %s", timeText(s.Newest))
	}
	for _, r := range s.Ranges {
		row("", "restorable %s", restoresText(r))
	}
	if s.Limit != "" {
		row("", "NONE REACHES THE END OF THE ARCHIVE. The newest is %s", printable(s.Limit))
	}
	if s.Damaged+s.Locked > 0 {
		row("", "%d corrupt, %d locked without their key: `kingbus backup list` names them", s.Damaged, s.Locked)
	}
}
