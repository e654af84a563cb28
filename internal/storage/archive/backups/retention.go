package backups

import (
	"slices"
	"time"

	"kingbus/internal/storage/archive"
)

// abandoned is the time without a new object after which an unfinished backup is removed.
const abandoned = 24 * time.Hour

// Reason says why a backup stays.
type Reason string

// The reasons.
const (
	// NoLimit: the retention removes nothing.
	NoLimit Reason = "no_limit"
	// InWindow: its data were current within the time that the retention keeps.
	InWindow Reason = "in_window"
	// BeginsWindow: the oldest moment of that time needs it.
	BeginsWindow Reason = "begins_window"
	// LastProven: it belongs to the last test that has passed.
	LastProven Reason = "last_proven"
	// LastFailed: it has failed the last test, or the test of an open Drift.
	LastFailed Reason = "last_failed"
	// LastGood: it is the last backup before a Drift, and no later one without a doubt has passed a test.
	LastGood Reason = "last_good"
	// ReachesPresent: it is the newest backup that reaches the end of the archive.
	ReachesPresent Reason = "reaches_present"
	// InUse: a command has held it within the last hour.
	InUse Reason = "in_use"
	// Unreplaced: it is damaged, and no intact backup has taken its place.
	Unreplaced Reason = "unreplaced"
	// Recent: it is unfinished, and its upload may still continue.
	Recent Reason = "recent"
	// Pinned: an operator keeps it.
	Pinned Reason = "pinned"
	// Monthly and Yearly: it is the first backup of a month or a year that the retention keeps.
	Monthly Reason = "monthly"
	Yearly  Reason = "yearly"
)

// Policy says what an archive keeps at one moment.
type Policy struct {
	archive.Retention
	// Now is by the clock of kingbus, and StoreNow by that of the store.
	Now, StoreNow time.Time
}

// Plan says what stays in an archive, and what goes.
type Plan struct {
	// Stays has the reasons for each backup that stays, by its id.
	Stays map[string][]Reason
	// Backups have expired, oldest first. Remains are unfinished ones that nobody continues.
	Backups, Remains []string
	// Failures are the records that have ended. They must go first, because they would count again without the
	// backup that has ended them.
	Failures []string
	// Files are the binlog files that can go after these backups, oldest first.
	Files []archive.File
}

// Plan applies a policy to the backups and to the whole files of an archive. Backups only ever keep
// binlog longer than the retention alone.
func (v Inventory) Plan(p Policy, files []archive.File) Plan {
	plan := Plan{Stays: map[string][]Reason{}, Files: p.Expired(files, p.Now), Failures: v.endedFailures(p.Now)}
	var window time.Time // the oldest moment that must stay restorable; zero: all
	if p.Age > 0 {
		window = p.Now.Add(-p.Age)
	}
	if n := len(plan.Files); n > 0 {
		window = latest(window, plan.Files[n-1].Ended)
	}
	v.keepBackups(plan, window, p.StoreNow)
	v.keepForDrifts(plan)
	oldest := "" // the lowest id of the intact backups that stay
	for _, b := range v.Backups {
		if plan.Stays[b.ID] == nil {
			plan.Backups = append(plan.Backups, b.ID)
			continue
		}
		needed, _ := search(plan.Files, b.firstNeeded(files))
		plan.Files = plan.Files[:needed]
		if b.intact() && (oldest == "" || b.ID < oldest) {
			oldest = b.ID
		}
	}
	// The others have no known position. They keep all binlog, unless an older backup keeps theirs.
	unplaced := func(id string, why Reason) {
		plan.keep(id, why)
		if oldest == "" || id < oldest {
			plan.Files = nil
		}
	}
	for _, d := range v.Damaged {
		if plan.Stays[d.ID] == nil && d.ID < oldest && oldest < window.UTC().Format(idTime) {
			plan.Backups = append(plan.Backups, d.ID)
		} else {
			unplaced(d.ID, Unreplaced)
		}
	}
	for _, u := range v.Unfinished {
		switch idle := p.StoreNow.Sub(u.Written); {
		case u.Cancelled:
			plan.Remains = append(plan.Remains, u.ID)
		case idle < holdFor:
			unplaced(u.ID, InUse)
		case idle < abandoned:
			plan.keep(u.ID, Recent)
		default:
			plan.Remains = append(plan.Remains, u.ID)
		}
	}
	v.keepLongTerm(&plan, p.LongTerm, files)
	return plan
}

// firstNeeded returns the file with the last transaction of a backup. A search for a time needs the
// transaction before that time, even if the replay begins in a later file.
func (m Manifest) firstNeeded(files []archive.File) string {
	i, found := search(files, m.Position.File)
	if found && !files[i].Added.Intersect(m.GTIDs).IsEmpty() {
		return m.Position.File
	}
	for i--; i >= 0; i-- {
		if !files[i].Added.IsEmpty() {
			return files[i].Name
		}
	}
	return m.Position.File
}

func (p Plan) keep(id string, why Reason) {
	if !slices.Contains(p.Stays[id], why) {
		p.Stays[id] = append(p.Stays[id], why)
	}
}

// keepBackups adds the reasons of the backups with a manifest.
func (v Inventory) keepBackups(plan Plan, window, storeNow time.Time) {
	for i, b := range v.Backups {
		switch {
		case window.IsZero():
			plan.keep(b.ID, NoLimit)
		case latest(b.Committed, b.Current()).After(window):
			plan.keep(b.ID, InWindow)
		case !b.intact() && !slices.ContainsFunc(v.Backups[i:], Judged.intact):
			plan.keep(b.ID, Unreplaced)
		}
		if !b.InUse.IsZero() && storeNow.Sub(b.InUse) < holdFor {
			plan.keep(b.ID, InUse)
		}
	}
	restored, compared, failed := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, r := range v.tests() {
		failed[r.Restored], failed[r.Backup] = !r.Passed(), !r.Passed()
		if r.Passed() {
			restored[r.Restored], compared[r.Backup] = true, true
		}
	}
	// A backup whose last test has failed may be corrupt. So the newest one without any doubt stays, too.
	newest := func(why Reason, fits func(Judged) bool) {
		found := false
		for _, b := range slices.Backward(v.Backups) {
			doubt := failed[b.ID] || b.Doubted()
			if !b.intact() || !fits(b) || found && doubt {
				continue
			}
			plan.keep(b.ID, why)
			if !doubt {
				return
			}
			found = true
		}
	}
	newest(BeginsWindow, func(b Judged) bool { return b.Range.has(window) })
	newest(BeginsWindow, func(b Judged) bool { return !b.Committed.After(window) }) // its key may be elsewhere
	newest(LastProven, func(b Judged) bool { return restored[b.ID] && !b.Doubted() })
	newest(LastProven, func(b Judged) bool { return compared[b.ID] && !b.Doubted() })
	newest(ReachesPresent, func(b Judged) bool { return b.Range.Present() })
	if all := v.ownTests(); len(all) > 0 && !all[len(all)-1].Passed() {
		plan.keep(all[len(all)-1].Backup, LastFailed)
	}
}

// tests returns the results of all backups, oldest first.
func (v Inventory) tests() []Result { return testsOf(v.listed(), v.Damaged...) }

// ownTests is tests without those of foreign backups, unless there are no other backups. The job of a staging server
// must not hide that our test has failed or stopped.
func (v Inventory) ownTests() []Result {
	if own := slices.DeleteFunc(v.listed(), Backup.Foreign); len(own) > 0 {
		return testsOf(own, v.Damaged...)
	}
	return v.tests()
}

func testsOf(listed []Backup, damaged ...Damage) (all []Result) {
	for _, b := range listed {
		all = append(all, b.Tests...)
	}
	for _, d := range damaged {
		all = append(all, d.Tests...)
	}
	slices.SortStableFunc(all, func(a, b Result) int { return a.Ended.Compare(b.Ended) })
	return all
}
