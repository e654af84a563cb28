package backups

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// Binlog describes what a restore can replay.
type Binlog struct {
	// Head and Open are the files of the archive: see archive.Archive.Split.
	Head, Open []archive.File
	// Unusable is the newest file that is before a gap or lacks its key, or "". A restore gets only
	// later files.
	Unusable string
	// Cold is archive.Audit.Cold.
	Cold      string
	Histories history.List
	// Imports and Imported are as in stream.Status. Executed is, too, but may be empty if it is unknown.
	Imports            stream.Imports
	Imported, Executed gtid.Set
	// Keys are the ids of the keys that can read. Without any, the keys of backups are not judged.
	Keys []string
	// Version is that of the present source. Needs may be nil.
	Version string
	Needs   *Needs
	Stops   Stops
	// Source is the present source. Drifts and Wrong are what the cluster has stored.
	Source archive.Source
	Drifts Drifts
	Wrong  distrust.Table
}

// Range is an unbroken range of moments that can be restored.
type Range struct {
	From time.Time `json:"from"`
	// To is missing if the range reaches the end of the archive.
	To time.Time `json:"to,omitzero"`
}

// Present reports whether the range reaches the end of the archive.
func (r Range) Present() bool { return !r.From.IsZero() && r.To.IsZero() }

func (r Range) has(t time.Time) bool {
	return !r.From.IsZero() && !t.Before(r.From) && (r.Present() || !t.After(r.To))
}

// Judged is a backup with the moments that it restores.
type Judged struct {
	Backup
	// Range is zero if it restores none.
	Range Range
	// Limit says why the range does not reach the end of the archive.
	Limit string
	// Locked reports that no key fits.
	Locked bool
	// Alone reports that it lacks only the binlog after it. It still restores its own data.
	Alone bool
}

// Inventory is a Listing whose backups were compared with the binlog.
type Inventory struct {
	// These four are for Replayable.
	writers []writer
	needs   *Needs
	stops   Stops
	cold    string

	failures []Failure

	Backups    []Judged
	Damaged    []Damage
	Unfinished []Unfinished
	// Drifts are the stored ones, with what the tests add.
	Drifts Drifts
	// Overdue is the time within which a new backup and a new test are expected. 0 means two days.
	Overdue time.Duration
	// Gone is when the leader found that all backups have vanished, or zero.
	Gone time.Time
}

// Judge finds the moments that each backup restores. It reads nothing.
func (l Listing) Judge(in Binlog) Inventory {
	out := Inventory{Damaged: l.Damaged, Unfinished: l.Unfinished, writers: in.writers(), needs: in.Needs}
	out.stops, out.cold, out.failures = in.Stops, in.Cold, l.Failures
	l.Backups, out.Drifts = in.Mark(l.Backups)
	first, end := in.ends()
	before := l.beforeImports(in)
	for _, b := range l.Backups {
		j := Judged{Backup: b, Locked: len(in.Keys) > 0 && !b.opensWith(in.Keys)}
		switch {
		case len(b.Missing) > 0:
			j.Limit = b.Missing[0] + " is missing or has a wrong size"
		case j.Locked:
			j.Limit = "it needs the key that ends with " + strings.Join(b.Keys, " or ")
		case first == nil || (binlog.Position{File: first.Name}).After(b.Position):
			j.Limit, j.Alone = "the binlog after it has a gap, or lacks its key", true
		case b.Position.After(end) || !in.knows(b.Manifest):
			j.Limit = "it has transactions that the archive lacks"
		default:
			j.Range.From = secondAfter(latest(b.Committed, first.Created))
			j.limitByHistories(in)
			for i, imported := range in.Imports {
				if in.lacks(b, imported) {
					j.limit(before[i], "it lacks the imported rows of "+history.Brief(imported.GTIDs))
				}
			}
		}
		j.Wrong = slices.DeleteFunc(j.Wrong, func(d distrust.CopyDoubt) bool {
			return !j.Range.Present() && !d.At(j.Range.To) // it restores no such moment
		})
		out.Backups = append(out.Backups, j)
	}
	return out
}

// limit ends the range at a time, unless it ends earlier.
func (j *Judged) limit(to time.Time, why string) {
	switch {
	case to.Before(j.Range.From):
		j.Range, j.Limit = Range{}, why
	case j.Range.has(to):
		j.Range.To, j.Limit = to, why
	}
}

// limitByHistories ends the range before the first history in which the backup cannot continue.
func (j *Judged) limitByHistories(in Binlog) {
	for _, h := range in.Histories[j.History-1:] {
		if h.Continues(j.GTIDs) {
			continue
		}
		to := j.Range.From
		if i, found := search(in.Head, h.End.File); found {
			to = latest(to, in.Head[i].Written)
		}
		j.limit(to, fmt.Sprintf("it does not fit history %d", h.Number))
		return
	}
}

// beforeImports returns for each import the last moment that a backup shows to be before it. The
// binlog does not have the time of an import.
func (l Listing) beforeImports(in Binlog) []time.Time {
	before := make([]time.Time, len(in.Imports))
	for i, imported := range in.Imports {
		for _, b := range l.Backups {
			if in.lacks(b, imported) && b.Began.Before(imported.Noticed) {
				before[i] = latest(before[i], secondAfter(b.Committed))
			}
		}
	}
	return before
}

// lacks reports whether a backup lacks an import that the present source has.
func (in Binlog) lacks(b Backup, i stream.Import) bool {
	return !i.GTIDs.Intersect(in.Imported).Subtract(b.GTIDs).IsEmpty()
}

// knows reports whether the cluster has the history and the transactions of a backup. A recovery
// from an old data directory can lose them.
func (in Binlog) knows(m Manifest) bool {
	if m.History > in.Histories.Current() {
		return false
	}
	if in.Executed.IsEmpty() || m.GTIDs.IsMaria() { // MariaDB's state loses deleted domains
		return true
	}
	return m.GTIDs.Subtract(in.Histories.Executed(m.History, in.Executed)).Subtract(in.Imports.GTIDs()).IsEmpty()
}

// ends returns the first file that a restore gets, or nil, and the end of the last one.
func (in Binlog) ends() (first *archive.File, end binlog.Position) {
	for _, files := range [][]archive.File{in.Head, in.Open} {
		i, found := search(files, in.Unusable)
		if found {
			i++
		}
		if i == len(files) {
			continue
		}
		if first == nil {
			first = &files[i]
		}
		end = binlog.Position{File: files[len(files)-1].Name, Pos: files[len(files)-1].Size}
	}
	return first, end
}

// search returns the index of the first file that is not before the named one.
func search(files []archive.File, name string) (i int, found bool) {
	return slices.BinarySearchFunc(files, binlog.Position{File: name}, func(f archive.File, at binlog.Position) int {
		return binlog.Position{File: f.Name}.Compare(at)
	})
}

// secondAfter returns the first whole second whose restore has a commit. A restore ends before its time.
func secondAfter(commit time.Time) time.Time { return commit.Truncate(time.Second).Add(time.Second) }

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
