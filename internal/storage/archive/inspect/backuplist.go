package inspect

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
)

// BackupList is what `kingbus backup list --json` prints.
type BackupList struct {
	URL     string          `json:"url"`
	Summary backups.Summary `json:"summary"`
	Backups []ListedBackup  `json:"backups"`
	// Unfinished are being made, or were interrupted.
	Unfinished []ListedBackup `json:"unfinished,omitempty"`
	// Unproven are the times between backups whose replay no test has proven.
	Unproven []backups.Range `json:"unproven,omitempty"`
}

// ListedBackup is a backup with its tests, oldest first. It has no Manifest if that is corrupt or missing.
type ListedBackup struct {
	ID       string           `json:"id"`
	Manifest backups.Manifest `json:"manifest,omitzero"`
	Stored   uint64           `json:"stored"`
	Restores backups.Range    `json:"restores,omitzero"`
	// Alone means that it restores only its own data, because the archive lacks the binlog after it.
	Alone bool `json:"alone,omitempty"`
	// Limit says why it does not reach the end of the archive.
	Limit string           `json:"limit,omitempty"`
	Tests []backups.Result `json:"tests,omitempty"`
	// Tested is about the data of this backup, and not about the binlog around it.
	Tested backups.TestState `json:"tested,omitempty"`
	// Stays is missing if it has expired.
	Stays []backups.Reason `json:"stays,omitempty"`
	// Doubts say why it may have wrong rows because of its server.
	Doubts []string `json:"doubts,omitempty"`
}

// ListBackups returns the result of Backups as a list. It returns the list also with ErrUncertain.
func ListBackups(ctx context.Context, a *archive.Archive, now time.Time) (BackupList, error) {
	v, plan, err := Backups(ctx, a, now)
	l := BackupList{URL: a.Store.String(), Summary: v.Summary(now), Backups: []ListedBackup{}, Unproven: v.Unproven()}
	for _, d := range v.Damaged {
		l.Backups = append(l.Backups,
			ListedBackup{ID: d.ID, Limit: d.Err.Error(), Tests: d.Tests, Stays: plan.Stays[d.ID]})
	}
	states := v.TestStates()
	for _, b := range v.Replayable().Backups {
		alone := b.Alone && !b.FoundCorrupt()
		l.Backups = append(
			l.Backups,
			ListedBackup{
				b.ID,
				b.Manifest,
				b.Stored(),
				b.Range,
				alone,
				b.Limit,
				b.Tests,
				states[b.ID],
				plan.Stays[b.ID],
				b.Doubts(),
			},
		)
	}
	for _, u := range v.Unfinished {
		if !u.Cancelled {
			l.Unfinished = append(l.Unfinished, ListedBackup{ID: u.ID, Stored: u.Stored, Stays: plan.Stays[u.ID]})
		}
	}
	return l, err
}

// Skipped returns the IDs of the backups before the newest one that a restore can choose, but no test has opened.
func (l BackupList) Skipped() (ids []string) {
	for _, b := range l.Backups[:max(0, len(l.Backups)-1)] {
		if b.Tested == backups.NotTested && !b.Restores.From.IsZero() {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// Limited reports whether the Limit needs attention. A long-term backup is expected to lack its binlog.
func (b ListedBackup) Limited() bool {
	return b.Limit != "" && (!b.Alone || !slices.ContainsFunc(b.Stays, backups.Reason.LongTerm))
}

// TestText returns the result of the last test in a few words, or "" without a test.
func (b ListedBackup) TestText() string {
	if b.Tested == backups.TestDoubted {
		return "tested, but DOUBTED"
	}
	if len(b.Tests) == 0 && b.Tested == backups.TestPassed { // the test of a later backup has restored it
		return "tested"
	}
	if len(b.Tests) == 0 && len(b.Doubts) > 0 {
		return "untested, and DOUBTED"
	}
	if len(b.Tests) == 0 {
		return ""
	}
	last := b.Tests[len(b.Tests)-1]
	switch {
	case !last.Passed():
		return "FAILED"
	case last.LeftOut == 1:
		return "tested without 1 table"
	case last.LeftOut > 1:
		return fmt.Sprintf("tested without %d tables", last.LeftOut)
	}
	return "tested"
}

// RestoresText says which times the backup restores.
func (b ListedBackup) RestoresText() string {
	if b.Alone {
		return "only " + timeText(b.Manifest.Committed)
	}
	return RangeText(b.Restores)
}

func timeText(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format(time.RFC3339)
}

// RangeText describes a range for people.
func RangeText(r backups.Range) string {
	switch {
	case r.From.IsZero():
		return "NOTHING"
	case r.Present():
		return "from " + timeText(r.From)
	}
	return timeText(r.From) + " to " + timeText(r.To)
}

// StaysText says why retention keeps the backup.
func (b ListedBackup) StaysText() string {
	texts := map[backups.Reason]string{
		backups.NoLimit:        "no limit is reached",
		backups.InWindow:       "within the retention",
		backups.BeginsWindow:   "restores the oldest retained moment",
		backups.LastProven:     "last tested",
		backups.LastFailed:     "has the last test",
		backups.LastGood:       "last good",
		backups.ReachesPresent: "newest usable",
		backups.InUse:          "used in the last hour",
		backups.Unreplaced:     "not replaced yet",
		backups.Recent:         "written in the last day",
		backups.Pinned:         "pinned",
		backups.Monthly:        "monthly",
		backups.Yearly:         "yearly",
	}
	var all []string
	for _, r := range b.Stays {
		all = append(all, texts[r])
	}
	return cmp.Or(strings.Join(all, ", "), "expired: the leader removes it")
}
