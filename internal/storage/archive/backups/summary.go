package backups

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// maxRanges limits the ranges of a Summary, which the leader sends to all nodes.
const maxRanges = 8

// Summary describes the backups of an archive.
type Summary struct {
	// Count is the number of finished backups, and Bytes is their size as stored.
	Count int    `json:"count"`
	Bytes uint64 `json:"bytes"`
	// Damaged counts the backups with a missing object or a corrupt manifest. Locked counts those without a key.
	Damaged int `json:"damaged"`
	Locked  int `json:"locked"`
	// Ranges are the newest ranges that the backups restore, oldest first.
	Ranges []Range `json:"ranges,omitempty"`
	// Limit says why no backup reaches the end of the archive. It is missing if one does.
	Limit string `json:"limit,omitempty"`
	// Newest is when the newest intact backup began. For a copy of a lagging replica, it is the time of its data.
	Newest time.Time `json:"newest,omitzero"`
	// Method and Donor say how, and from which server, the last intact backup was copied.
	Method string `json:"method,omitempty"`
	Donor  string `json:"donor,omitempty"`
	// Noted is when the cluster last found a change at the source that ends the ranges of earlier backups.
	Noted time.Time `json:"noted,omitzero"`
	// Test is the last test, and Proven is the end of the last one that has passed.
	Test   *Result   `json:"test,omitempty"`
	Proven time.Time `json:"proven,omitzero"`
	// Old and Untested report that a new backup, or a test that passes, is overdue: see the setting backup-overdue.
	Old      bool `json:"old"`
	Untested bool `json:"untested"`
	// ProvenBinlog is the newest unbroken range whose binlog tests have replayed with the right result.
	ProvenBinlog Range `json:"proven_binlog,omitzero"`
	// UntestedBackups counts the backups with a range that no test has opened, even if their binlog is proven.
	UntestedBackups int `json:"untested_backups,omitempty"`
	// FailedBackups counts the backups with a range that have failed their last test.
	FailedBackups int `json:"failed_backups,omitempty"`
	// DoubtedBackups counts the backups with a range whose restore may have wrong rows because of a server. Doubt is
	// that of the newest one, if each backup that reaches the present has a doubt.
	DoubtedBackups int    `json:"doubted_backups,omitempty"`
	Doubt          string `json:"doubt,omitempty"`
	// Failures are the recent attempts to make a backup that have failed, newest first.
	Failures []Failure `json:"failures,omitempty"`
	// Suspects has the last corrupt copy of each server of which no backup has been made since.
	Suspects []Failure `json:"suspects,omitempty"`
	// Drifted has the servers whose rows have differed in a test, until a rebuild, a comparison or an acceptance.
	Drifted []Drifted `json:"drifted,omitempty"`
	// Settled means that Test has failed because of a server that was rebuilt or accepted since.
	Settled bool `json:"settled,omitempty"`
	// Gone is when the leader found that all backups have vanished. It is set for the time of backup-overdue.
	Gone time.Time `json:"gone,omitzero"`
}

// Summary returns the summary at a time.
func (v Inventory) Summary(now time.Time) Summary {
	v = v.Replayable()
	s := Summary{Count: len(v.Backups) + len(v.Damaged), Damaged: len(v.Damaged), Ranges: v.ranges()}
	s.Noted = v.needs.Noted()
	for _, d := range v.Damaged {
		s.Limit = d.ID + ": its manifest is corrupt"
	}
	s.Failures, s.Suspects = v.openFailures(now)
	s.addProof(v)
	overdue := v.overdue()
	if s.Count == 0 && now.Sub(v.Gone) <= overdue {
		s.Gone = v.Gone
	}
	for _, r := range v.ownTests() {
		if r.Passed() && r.Restored == r.Backup && v.outdated(r.Backup) {
			continue
		}
		if !v.hides(r, s.Test) {
			s.Test = &r
		}
		if r.Passed() {
			s.Proven = r.Ended
		}
	}
	s.addDrifts(v)
	s.addDoubts(v)
	for _, b := range v.Backups {
		s.Bytes += b.Stored()
		s.Limit = fmt.Sprintf("%s: %.300s", b.ID, b.Limit)
		s.Untested = s.Untested || now.Sub(latest(b.Ended, s.Proven)) > overdue
		if b.Locked {
			s.Locked++
		}
		switch {
		case !b.intact():
			s.Damaged++
		case !b.Foreign() || s.Newest.IsZero(): // the job of a staging server must not hide that ours has stopped
			s.Newest = latest(s.Newest, b.Current())
			s.Method, s.Donor = fmt.Sprintf("%.40s", b.Method), fmt.Sprintf("%.300s", b.Server.Name)
		}
	}
	if s.Last().Present() {
		s.Limit = ""
	}
	s.Old = !s.Newest.IsZero() && now.Sub(s.Newest) > overdue
	return s
}

func (v Inventory) overdue() time.Duration { return cmp.Or(v.Overdue, 48*time.Hour) }

// hides reports whether a test would hide the failure of a skipped backup. The command goes on after that failure,
// so it counts until the same backup passes, or one that was made afterwards.
func (v Inventory) hides(r Result, last *Result) bool {
	return last != nil && last.CatchUp && !last.Passed() && r.Passed() && r.Backup != last.Backup &&
		slices.ContainsFunc(v.Backups, func(b Judged) bool { return b.ID == r.Backup && b.Ended.Before(last.Ended) })
}

// outdated reports whether a backup is without its binlog, and not the newest one. Its test says nothing about a range.
func (v Inventory) outdated(id string) bool {
	i := slices.IndexFunc(v.Backups, func(b Judged) bool { return b.ID == id })
	return i >= 0 && i < len(v.Backups)-1 && v.Backups[i].Alone
}

// Any reports whether the archive is known to have backups. s may be nil.
func (s *Summary) Any() bool { return s != nil && s.Count > 0 }

// Last returns the newest range. It is zero if there is none.
func (s *Summary) Last() Range {
	if len(s.Ranges) == 0 {
		return Range{}
	}
	return s.Ranges[len(s.Ranges)-1]
}

// Failed reports whether the last test has failed, unless that is settled, or whether a drift is open.
func (s *Summary) Failed() bool {
	return len(s.Drifted) > 0 || s.Test != nil && !s.Test.Passed() && !s.Settled
}

// Tested returns a sentence about the last test, without a full stop.
func (s *Summary) Tested() string {
	var doubted string
	if s.DoubtedBackups > 0 {
		doubted = fmt.Sprintf(". Backups with a DOUBT: %d", s.DoubtedBackups)
	}
	if s.Test == nil {
		return "No backup was tested yet" + doubted
	}
	text := "The test of " + s.Test.Ended.UTC().Format(time.DateTime) + " UTC " + s.Test.Outcome()
	if s.UntestedBackups > 0 {
		text += fmt.Sprintf(". Untested backups: %d", s.UntestedBackups)
	}
	if s.FailedBackups > 0 && s.Test.Passed() {
		text += fmt.Sprintf(". Backups that have FAILED an earlier test: %d", s.FailedBackups)
	}
	text += doubted
	for _, d := range s.Drifted {
		text += ". The backups of " + d.Server + " MAY HAVE WRONG ROWS"
	}
	if s.Settled {
		text += ". That server was rebuilt or accepted since, so make a new backup"
	}
	return text
}

// withoutFailed returns the backups without the moments between the two backups of a failed test. A later test
// proves only later moments. Retention ignores this, because such a backup may still be the best one.
func (v Inventory) withoutFailed() []Judged {
	all := slices.Clone(v.Backups)
	for i, r := range lastTests(v.listed()) {
		b := all[i].Backup
		if b.FoundCorrupt() && i < len(all)-1 && !v.restoredSince(b) { // the next test may pass without it
			all[i].Range = Range{}
		}
		if r != nil && !r.Passed() {
			for k := range i {
				all[k].limit(all[i-1].Committed, "")
			}
		}
	}
	return all
}

// restoredSince reports whether a test that has passed has restored a backup after the backup's own last test.
func (v Inventory) restoredSince(b Backup) bool {
	return slices.ContainsFunc(v.tests(), func(r Result) bool {
		return r.Passed() && r.Restored == b.ID && r.Ended.After(b.Tests[len(b.Tests)-1].Ended)
	})
}

// ranges joins the ranges of the backups where they overlap.
func (v Inventory) ranges() (joined []Range) {
	byTime := func(a, b Judged) int { return a.Range.From.Compare(b.Range.From) }
	for _, b := range slices.SortedFunc(slices.Values(v.withoutFailed()), byTime) {
		switch r, last := b.Range, len(joined)-1; {
		case r.From.IsZero():
		case last < 0 || !joined[last].has(r.From):
			joined = append(joined, r)
		case r.Present() || !joined[last].has(r.To):
			joined[last].To = r.To
		}
	}
	return joined[max(0, len(joined)-maxRanges):]
}
