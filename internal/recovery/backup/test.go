package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// Tested is the outcome of a test. Only the Result is stored, because it is not encrypted.
type Tested struct {
	backups.Result
	// Cause is the error behind a failure, unless tables differ.
	Cause       string       `json:"cause,omitempty"`
	Differences []Difference `json:"differences,omitempty"`
	// Alone says why no earlier backup was restored, or is "".
	Alone string `json:"alone,omitempty"`
	// Replayed is the number of transactions in the replay.
	Replayed uint64   `json:"replayed"`
	Warnings []string `json:"warnings,omitempty"`
}

// Difference is a table in which the restored server differs from the newest backup.
type Difference struct {
	Table string `json:"table"`
	How   string `json:"how"`
}

// Test restores the previous backup up to the newest one, and compares all tables. Without such a backup, it
// restores the newest one to the end of its history. It does not use Request.Moment. Request.Backup names
// another backup than the newest.
//
// An error means that the test says nothing about the backups, as without a key or with a full disk.
func (a *Archive) Test(ctx context.Context, r Request) (t Tested, err error) {
	t.Began = time.Now().UTC()
	all, err := a.list(ctx)
	if err != nil {
		return t, err
	}
	i := len(all.Backups) - 1
	if r.Backup != "" {
		i = slices.IndexFunc(all.Backups, func(b backups.Backup) bool { return b.ID == r.Backup })
	}
	for _, d := range all.Damaged { // an ID begins with its time
		if d.ID == r.Backup || r.Backup == "" && (i < 0 || d.ID > all.Backups[i].ID) {
			t.Backup, t.Failure, t.Cause, t.Ended = d.ID, corrupt, d.Err.Error(), time.Now().UTC()
			t.Corrupt = true
			return t, nil
		}
	}
	if i < 0 {
		return t, fmt.Errorf("the archive has no backup %q: see `kingbus backup list`", r.Backup)
	}
	t.Backup, r.Backup = all.Backups[i].ID, all.Backups[i].ID
	earlier := withImports(all.Backups[:i], all.Backups[i], a.Catalogue().Status().Imports)
	if i > 0 && len(earlier) == 0 {
		t.Alone = "the earlier backups lack imported rows, which are in no binlog"
	}
	if i < len(all.Backups)-1 && a.outlives(all.Backups[i]) { // a long-term backup
		a, earlier, t.Alone = a.withoutBinlog(), nil, "the archive no longer has its binlog"
	}
	err = a.test(ctx, r, earlier, all.Backups[i], &t)
	if failureOf(err) == corrupt && t.Alone == "" && i > 0 && all.Backups[i-1].FoundCorrupt() {
		t.Alone = "the test of the previous backup has already found a corrupt object: " + err.Error()
		err = a.test(ctx, r, nil, all.Backups[i], &t)
	}
	t.Ended = time.Now().UTC()
	switch {
	case ctx.Err() != nil:
		return t, context.Cause(ctx)
	case len(t.Differences) > 0:
		t.Failure = "tables differ"
	case err != nil:
		if t.Failure, t.Cause = failureOf(err), err.Error(); t.Failure == "" {
			return t, err
		}
		t.Corrupt = t.Failure == corrupt
	}
	return t, nil
}

// Record stores the result of a test beside its backup.
func (a *Archive) Record(ctx context.Context, t Tested) error {
	return a.backups.PutResult(ctx, t.Result)
}

const corrupt = "a backup or the binlog is corrupt or incomplete"

// failureOf returns what an error proves about the archive, or "" if the machine of the test may be the cause.
func failureOf(err error) string {
	var none unfit
	if errors.As(err, &none) {
		err = errors.Join(none.passed...)
	}
	switch {
	case errors.Is(err, archive.ErrNoIdentity):
		return ""
	case isDamage(err), errors.Is(err, errOtherData), errors.Is(err, stream.ErrPurged):
		return corrupt
	case errors.Is(err, restore.ErrApply):
		return "the replay failed"
	}
	return ""
}

// isDamage reports whether an object of a backup or of the binlog is corrupt or missing.
func isDamage(err error) bool {
	var pending *catalogue.Pending
	return backups.IsDamaged(err) || errors.As(err, &pending) && backups.IsDamaged(pending.Err) ||
		errors.Is(err, errIncomplete) || errors.Is(err, restore.ErrIncomplete)
}

// withImports returns the earlier backups that have all imports of the newest one. No replay brings those rows.
func withImports(earlier []backups.Backup, newest backups.Backup, imports stream.Imports) []backups.Backup {
	imported := imports.GTIDs().Intersect(newest.GTIDs)
	lacks := func(b backups.Backup) bool { return !b.GTIDs.ContainsSet(imported) }
	return slices.DeleteFunc(slices.Clone(earlier), lacks)
}

// test tests the newest backup. If it finds t.Alone set, that is the reason why earlier is empty.
func (a *Archive) test(
	ctx context.Context, r Request, earlier []backups.Backup, newest backups.Backup, t *Tested,
) error {
	r.Moment = restore.Moment{Target: stream.Target{Position: newest.Position}}
	c, err := a.choose(ctx, r)
	if err != nil {
		return err
	}
	if err := errors.Join(c.usable(newest), scratch.Sweep(c.Dir)); err != nil {
		return err
	}
	details, err := a.backups.Details(ctx, newest.Manifest)
	if err != nil {
		return err
	}
	c.left = earlier
	p, err := c.next(ctx)
	// A gap or a new history only ends the range of the previous backup. Damage must not go unnoticed.
	if len(c.passed) > 0 && isDamage(c.passed[0]) {
		return c.passed[0]
	}
	if errors.As(err, new(unfit)) {
		t.Alone = cmp.Or(t.Alone, "there is no earlier backup")
		if len(c.passed) > 0 {
			t.Alone = c.passed[0].Error()
		}
		r.Moment = restore.Moment{Latest: true, Options: restore.Options{History: newest.History}}
		if c, err = a.choose(ctx, r); err == nil {
			p, err = c.next(ctx)
		}
	}
	if err != nil {
		return err
	}
	if err := c.test(ctx, p, details.Checksums, t); err != nil || t.Alone != "" {
		return err
	}
	return a.backups.Verify(ctx, newest.Manifest, func(done, all uint64) {
		r.Progress("reading the newest backup", "", done, all)
	})
}

// test restores the backup of a plan, and compares the tables when it has the GTIDs of the newest backup.
func (c *choice) test(ctx context.Context, p Plan, want map[string]string, t *Tested) (err error) {
	t.Restored, t.Replayed, t.Warnings = p.Backup, p.Left, p.Warnings
	began := time.Now()
	r, err := c.start(ctx, p)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	t.RestoreSeconds = time.Since(began).Seconds()
	if t.Alone != "" {
		if err := t.compare(ctx, r.Server, want, c.Progress); err != nil {
			return err
		}
	}
	began = time.Now()
	err = c.replay(ctx, r)
	t.RestoreSeconds += time.Since(began).Seconds()
	t.Warnings = append(t.Warnings, r.Warnings...)
	if err != nil || t.Alone != "" {
		return err
	}
	return t.compare(ctx, r.Server, want, c.Progress)
}

func (t *Tested) compare(ctx context.Context, s *scratch.Server, want map[string]string, show Progress) error {
	got, err := Checksums(ctx, s, show)
	if err != nil {
		return err
	}
	both := maps.Clone(got)
	maps.Copy(both, want)
	for _, table := range slices.Sorted(maps.Keys(both)) {
		switch {
		case got[table] == "":
			t.Differences = append(t.Differences, Difference{table, "missing after the restore"})
		case want[table] == "":
			t.Differences = append(t.Differences, Difference{table, "missing in the newest backup"})
		case got[table] != want[table]:
			t.Differences = append(t.Differences, Difference{table, "different rows"})
		}
	}
	t.Tables, t.Equal = len(both), len(both)-len(t.Differences)
	return nil
}
