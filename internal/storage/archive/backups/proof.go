package backups

import (
	"slices"
)

// A test proves the binlog between two backups, but it opens only these two. A backup in between can still be
// corrupt, or have wrong rows from its donor. So the binlog and the backups are judged separately.

// TestState says what tests have shown about the data of one backup.
type TestState string

// The states.
const (
	// TestPassed: its last test has passed, or a test that has passed has begun with it.
	TestPassed TestState = "passed"
	// TestFailed: the last test that has compared with it has failed.
	TestFailed TestState = "failed"
	// TestDoubted: it has passed, but its restore has a doubt that no test can see: see Backup.Doubts.
	TestDoubted TestState = "doubted"
	// NotTested: no test has shown whether its data are right.
	NotTested TestState = "untested"
)

// TestStates returns the state of each backup, by its ID.
func TestStates(all []Backup) map[string]TestState {
	states := map[string]TestState{}
	for _, b := range all {
		states[b.ID] = NotTested
		for _, r := range b.Tests {
			if r.Passed() && states[r.Restored] == NotTested {
				states[r.Restored] = TestPassed
			}
			states[b.ID] = TestFailed
			if r.Passed() {
				states[b.ID] = TestPassed
			}
		}
	}
	for _, b := range all {
		if (b.Doubted() || len(b.Doubts()) > 0) && states[b.ID] == TestPassed {
			states[b.ID] = TestDoubted
		}
	}
	return states
}

// TestStates is that of all backups with a manifest.
func (v Inventory) TestStates() map[string]TestState { return TestStates(v.listed()) }

// ProvenFrom returns the last backup of a history up to which the binlog after a backup is proven without a break.
func ProvenFrom(all []Backup, id string, history int) (end Backup, found bool) {
	tests := lastTests(all)
	from := slices.IndexFunc(all, func(b Backup) bool { return b.ID == id })
	for k := from + 1; from >= 0 && k < len(all) && all[k].History == history; k++ {
		if tests[k] != nil && tests[k].Passed() {
			end, found = all[k], true
		} else if !all[k].GTIDs.Equal(all[k-1].GTIDs) {
			break
		}
	}
	return end, found
}

// addProof adds what the tests have shown about the backups that have a range.
func (s *Summary) addProof(v Inventory) {
	states := v.TestStates()
	for k, r := range lastTests(v.listed()) {
		b := v.Backups[k]
		switch {
		case b.Range.From.IsZero():
		case states[b.ID] == NotTested:
			s.UntestedBackups++
		case states[b.ID] == TestFailed:
			s.FailedBackups++
		}
		if r == nil || !r.Passed() || v.Backups[k-1].Alone {
			continue
		}
		if from := v.Backups[k-1].Committed; !s.ProvenBinlog.To.Equal(from) {
			s.ProvenBinlog.From = from
		}
		s.ProvenBinlog.To = b.Committed
	}
}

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
