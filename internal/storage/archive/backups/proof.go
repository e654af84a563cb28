package backups

import (
	"slices"
)

// lastTests returns for each backup the last test that has replayed the binlog from the previous backup to it, or nil.
func lastTests(all []Backup) []*Result {
	last := make([]*Result, len(all))
	for end, b := range all {
		for _, r := range b.Tests {
			from := slices.IndexFunc(all, func(b Backup) bool { return b.ID == r.Restored })
			if from < 0 && r.Restored != "" { // it has expired
				from = slices.IndexFunc(all, func(b Backup) bool { return b.ID > r.Restored })
			}
			for k := from + 1; from >= 0 && k <= end; k++ {
				aside := r.Passed() && all[k].History != b.History // the replay may have taken another branch
				if !aside && (last[k] == nil || !r.Ended.Before(last[k].Ended)) {
					last[k] = &r
				}
			}
		}
	}
	return last
}

// Unproven returns the times between backups whose replay has failed its last test, or has had none. The backups
// must be in the order of a Listing.
func Unproven(all []Backup) (ranges []Range) {
	for k, r := range lastTests(all) {
		if k == 0 || r != nil && r.Passed() || all[k].GTIDs.Equal(all[k-1].GTIDs) {
			continue
		}
		if n := len(ranges) - 1; n >= 0 && ranges[n].To.Equal(all[k-1].Committed) {
			ranges[n].To = all[k].Committed
		} else {
			ranges = append(ranges, Range{all[k-1].Committed, all[k].Committed})
		}
	}
	return ranges
}

// Unproven is that of the backups whose binlog the archive has.
func (v Inventory) Unproven() []Range {
	v.Backups = slices.DeleteFunc(slices.Clone(v.Backups), func(j Judged) bool { return j.Alone })
	return Unproven(v.listed())
}

func (v Inventory) listed() (all []Backup) {
	for _, j := range v.Backups {
		all = append(all, j.Backup)
	}
	return all
}
