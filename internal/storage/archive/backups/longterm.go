package backups

import (
	"cmp"
	"slices"

	"kingbus/internal/storage/archive"
)

// LongTerm reports whether a reason keeps a backup without its binlog.
func (r Reason) LongTerm() bool { return r == Pinned || r == Monthly || r == Yearly }

// candidate is a backup that may stand for its month or its year.
type candidate struct {
	id string
	// sound means that nothing is known against it.
	sound bool
}

// longTerm returns the reasons that keep backups without their binlog, by their ids.
func (v Inventory) longTerm(keep archive.LongTerm) map[string][]Reason {
	reasons := map[string][]Reason{}
	pin := func(id string, pinned bool) {
		if pinned {
			reasons[id] = []Reason{Pinned}
		}
	}
	var all []candidate
	for _, b := range v.Backups {
		pin(b.ID, b.Pinned)
		failed := len(b.Tests) > 0 && !b.Tests[len(b.Tests)-1].Passed()
		all = append(all, candidate{b.ID, b.intact() && !failed && !b.Doubted()})
	}
	for _, d := range v.Damaged {
		pin(d.ID, d.Pinned)
		all = append(all, candidate{id: d.ID})
	}
	for _, u := range v.Unfinished { // its manifest was lost, and its pieces can still be unpacked
		pin(u.ID, u.Pinned)
	}
	slices.SortFunc(all, func(a, b candidate) int { return cmp.Compare(a.id, b.id) })
	for _, id := range firstOf(all, len("200601"), keep.Months) {
		reasons[id] = append(reasons[id], Monthly)
	}
	for _, id := range firstOf(all, len("2006"), keep.Years) {
		reasons[id] = append(reasons[id], Yearly)
	}
	return reasons
}

// firstOf returns the first backup of each of the n newest periods that have one. The ids of a period begin with
// the same digits. If that backup is in doubt, it may still be repaired, so it stays together with the first sound one.
func firstOf(all []candidate, digits, n int) (ids []string) {
	for ; n > 0 && len(all) > 0; n-- {
		newest := all[len(all)-1].id[:digits]
		first := slices.IndexFunc(all, func(c candidate) bool { return c.id[:digits] == newest })
		period := all[first:]
		all, ids = all[:first], append(ids, period[0].id)
		if i := slices.IndexFunc(period, func(c candidate) bool { return c.sound }); i > 0 {
			ids = append(ids, period[i].id)
		}
	}
	return ids
}

// keepLongTerm takes the long-term backups out of what a plan removes.
func (v Inventory) keepLongTerm(plan *Plan, keep archive.LongTerm, files []archive.File) {
	reasons := v.longTerm(keep)
	for id, all := range reasons {
		plan.Stays[id] = append(plan.Stays[id], all...)
	}
	stays := func(id string) bool { return reasons[id] != nil }
	plan.Backups, plan.Remains = slices.DeleteFunc(plan.Backups, stays), slices.DeleteFunc(plan.Remains, stays)
	// A backup whose replay begins in a file that stays has a range. All of that range must be restorable.
	for _, b := range slices.Backward(v.Backups) {
		_, archived := search(files, b.Position.File)
		if _, goes := search(plan.Files, b.Position.File); stays(b.ID) && archived && !goes {
			needed, _ := search(plan.Files, b.firstNeeded(files))
			plan.Files = plan.Files[:needed]
		}
	}
}
