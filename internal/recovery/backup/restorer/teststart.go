package restorer

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/base/formats"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
)

// stopsIn returns what the cluster knows to stop a replay.
func stopsIn(state archive.State) backups.Binlog {
	return backups.Binlog{
		Needs: backups.ParseNeeds(state.Settings[formats.NeedsKey]),
		Stops: backups.ParseStops(state.Settings[formats.StopsKey]),
	}
}

// toTest returns the index of the newest backup, or -1. Those of foreign servers wait until the newest other one has
// passed. Otherwise, a staging server whose job ends a little later would get each night's test.
func toTest(all []backups.Backup) int {
	for i, b := range slices.Backward(all) {
		if b.Foreign() {
			continue
		}
		if len(b.Tests) == 0 || !b.Tests[len(b.Tests)-1].Passed() {
			return i
		}
		break
	}
	return len(all) - 1
}

// starts returns the backups from which a test can reach all[i], the best one last. If it rules out all earlier
// backups, it sets t.Alone. since is the operator's choice, or "".
func starts(a *archived.Archive, all []backups.Backup, i int, since string, t *Tested) ([]backups.Backup, error) {
	newest := all[i]
	earlier := withImports(all[:i], newest, a.Status().Imports)
	if i > 0 && len(earlier) == 0 {
		t.Alone = "the earlier backups lack imported rows, which are in no binlog"
	}
	if since != "" {
		b, found := backups.Listing{Backups: earlier}.Find(since)
		if !found {
			return nil, fmt.Errorf("--from-backup: no backup %q leads to %s: see `kingbus backup list`", since,
				newest.ID)
		}
		return []backups.Backup{b}, nil
	}
	stops := func(b backups.Backup) bool { return t.known.StopsBetween(b.Manifest, newest.Manifest) }
	blocked := func(b backups.Backup) bool { return t.outlives(b) || stops(b) }
	if earlier = withoutDiffering(earlier, newest, t.known.Drifts); i > 0 && len(earlier) == 0 && t.Alone == "" {
		t.Alone = "the earlier backups may have other rows: `kingbus backup list` says why"
	}
	earlier = slices.DeleteFunc(earlier, func(b backups.Backup) bool { return isOutlier(b, all) })
	order := orderStarts(earlier, blocked)
	if first, found := judgingStart(earlier, newest, t.known.Drifts); found && !blocked(first) {
		order = append(slices.DeleteFunc(order, func(b backups.Backup) bool { return b.ID == first.ID }), first)
	}
	if order = slices.DeleteFunc(order, stops); len(order) == 0 && len(earlier) > 0 {
		t.Alone = "a change at the source, such as IMPORT TABLESPACE, stops the replay of the earlier backups. " +
			"`kingbus backup list` names it"
	}
	return order, nil
}

// isOutlier reports whether a backup has failed its test, although a test from an earlier backup to a later one has
// passed. The fault is then in this backup, and a test that began there would blame the next one too.
func isOutlier(b backups.Backup, all []backups.Backup) bool {
	across := func(r backups.Result) bool { return r.Passed() && r.Restored < b.ID && b.ID < r.Backup }
	return len(b.Tests) > 0 && !b.Tests[len(b.Tests)-1].Passed() &&
		slices.ContainsFunc(all, func(later backups.Backup) bool { return slices.ContainsFunc(later.Tests, across) })
}

// maxTried is the number of backups whose tests may end without a result before later tests skip their range. The
// first cause may be a reboot. A time limit, or a plugin that only the old backup needs, would stop each test.
const maxTried = 2

// orderStarts sorts backups so that the best start of a test is last. That is where the last completed test has
// ended, or else the oldest backup. Then come the later backups, which skip some binlog, and then the earlier ones.
// A blocked backup gives way to a later one. So does one that lacks objects: the list shows that already, and its
// failure would end the ranges of the intact backups after it.
func orderStarts(earlier []backups.Backup, blocked func(backups.Backup) bool) []backups.Backup {
	best, tried := 0, 0
	for i, b := range earlier {
		if b.Tried {
			tried++
		}
		if len(b.Tests) > 0 || tried == maxTried {
			best, tried = i, 0
		}
	}
	for best < len(earlier)-1 && (blocked(earlier[best]) || len(earlier[best].Missing) > 0) {
		best++
	}
	order := slices.Clone(earlier)
	slices.Reverse(order[best:])
	return order
}

// nextStart is next for a test. If the replay needs too much space, it begins at a later backup. Otherwise, each
// night would need more space than the last one, and no test would complete again.
func (j *restoreJob) nextStart(ctx context.Context) (Plan, error) {
	for {
		p, err := j.next(ctx)
		later := len(j.left) > 0 && j.left[len(j.left)-1].Position.After(p.manifest.Position)
		if !later || !errors.As(err, new(scratch.NoSpace)) {
			return p, err
		}
		j.pass(p.Backup, err)
	}
}

// noteDrift completes a test with the doubt that stays after it.
func (t *Tested) noteDrift(b backups.Backup) {
	if d := b.Drift; d != nil && d.Open() {
		t.Drifted = d.Server
	}
	if t.Passed() && t.Drifted != "" {
		t.Warnings = append(t.Warnings, "an earlier test found different rows in a backup of "+t.Drifted+", and this "+
			"one has not compared that server with the source. So the doubt stays: `kingbus check` says how to end it")
	}
}

// noteRanges completes a test with the times that it has proven, and with what stays unproven or untested. The
// backups have its result.
func (t *Tested) noteRanges(all []backups.Backup) {
	for i, b := range all {
		if b.ID != t.Backup {
			continue
		}
		if from, found := (backups.Listing{Backups: all[:i]}).Find(t.Restored); found && t.Passed() {
			t.Proven = backups.Range{From: from.Committed, To: b.Committed}
		}
	}
	t.Unproven = backups.Unproven(all)
	states := backups.TestStates(all)
	for _, b := range all {
		if t.Restored != "" && t.Restored < b.ID && b.ID < t.Backup && states[b.ID] == backups.NotTested {
			t.Untested = append(t.Untested, b.ID)
		}
	}
}
