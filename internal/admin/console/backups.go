package console

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/health"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/inspect"
)

const (
	// backupsAge is how long the backups are cached. A new list needs a listing of the whole store.
	backupsAge = 30 * time.Second
	// How many backups the page lists, and how many tests of each.
	pageBackups, pageTests = 100, 5
)

// backupsPage is what `kingbus backup list` lists, the newest first.
type backupsPage struct {
	freshness
	URL      string // "" if no node has an archive
	Problems []api.Problem
	// Failure is why the backups are unknown. Uncertain is why the list may be wrong.
	Failure   *api.Failure
	Uncertain string
	// Summary is that of the list, or else the leader's. It may be nil.
	Summary    *backups.Summary
	Ranges     []string
	Listed     bool
	Backups    []backup
	Unfinished []inspect.ListedBackup
	More       int // backups that the page leaves out
	Actions    []action
}

type backup struct {
	inspect.ListedBackup
	Level   level
	Results []backups.Result // the newest first
	Actions []action
}

// Backups shows the backups in the archive, and their tests.
func (c *Console) Backups(w http.ResponseWriter, r *http.Request) error {
	v := view{Title: "Backups"}
	if c.api.Visitor(r).LoggedIn {
		t := topology(c.api.QuickTopology())
		var p backupsPage
		if t.Archive != nil {
			p = t.backupsPage(c.backups.get(r.Context()))
		}
		v.Node, v.Page, v.reload = t.Node, p, p.Pending()
	}
	return c.html(w, r, "backups", v)
}

func (t topology) backupsPage(got cached[inspect.BackupList]) backupsPage {
	list := got.value
	p := backupsPage{freshness: got.freshness, URL: t.Archive.URL, Summary: t.Archive.Backups}
	for _, problem := range t.Problems {
		if problem.About == health.AboutArchive {
			p.Problems = append(p.Problems, problem)
		}
	}
	if errors.Is(got.err, inspect.ErrUncertain) {
		p.Uncertain = got.err.Error()
	} else if got.err != nil {
		_, f := admin.FailureOf(got.err)
		if f.Code != api.CodeConflict { // the node has an archive, so the error is one of its store
			_, away := admin.FailureOf(admin.ErrArchiveAway)
			f.Next = away.Next
		}
		p.Failure = &f
	}
	if p.Failure == nil && !got.Read.IsZero() {
		p.Listed, p.URL, p.Summary = true, list.URL, &list.Summary
		for _, b := range newest(list.Backups, pageBackups) {
			p.Backups = append(p.Backups, t.backup(b))
		}
		p.Unfinished = newest(list.Unfinished, pageBackups)
		p.More = len(list.Backups) + len(list.Unfinished) - len(p.Backups) - len(p.Unfinished)
	}
	if p.Summary.Any() {
		for _, r := range p.Summary.Ranges {
			p.Ranges = append(p.Ranges, inspect.RangeText(r))
		}
		p.Actions = []action{
			t.archiveAction("Restore a dropped table", "restore", "table", "DB.TABLE", "--user", "USER"),
			t.archiveAction("Restore a server", "restore", "into", "DIR", "--to", "TIME"),
		}
	}
	p.Actions = append(p.Actions, t.archiveAction("Make a backup", "backup", "create", "--from", t.donors()),
		t.archiveAction("List the backups", "backup", "list"))
	return p
}

// newest returns the last elements of a list, the last one first.
func newest[T any](list []T, most int) []T {
	out := slices.Clone(list[max(0, len(list)-most):])
	slices.Reverse(out)
	return out
}

// backup is green only after a test that has passed.
func (t topology) backup(listed inspect.ListedBackup) backup {
	b := backup{ListedBackup: listed, Results: newest(listed.Tests, pageTests)}
	switch tested := len(b.Results) > 0; {
	case tested && !b.Results[0].Passed(), b.Restores.From.IsZero() && !b.Alone:
		b.Level = bad
	case b.Limited(), len(b.Doubts) > 0:
		b.Level = warn
	case tested, b.Tested == backups.TestPassed:
		b.Level = good
	}
	if b.Manifest.ID != "" {
		b.Actions = []action{t.archiveAction("Test it", "backup", "test", "--backup", b.ID)}
	}
	return b
}

// donors returns the value for `backup create --from`.
func (t topology) donors() string {
	var all []string
	for _, s := range t.Servers {
		all = append(all, s.Address())
	}
	return cmp.Or(strings.Join(all, ","), t.Source.Address, "HOST")
}

// archiveAction returns a command that opens the archive itself. Such a command accepts the node's settings file,
// but not the flags for its API.
func (t topology) archiveAction(label string, words ...string) action {
	var flags []string
	for pair := range slices.Chunk(t.Flags[t.Node], 2) {
		if pair[0] == "--config" || pair[0] == "--instance" {
			flags = append(flags, pair...)
		}
	}
	if flags == nil && len(t.Flags[t.Node]) > 0 { // the node has its settings from flags
		flags = option("archive", t.Archive.URL)
	}
	return action{Label: label, Command: commandLine(slices.Concat(words, flags))}
}
