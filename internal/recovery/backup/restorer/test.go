package restorer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/integrity"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/recovery/search"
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
	// NotCompared are the tables that the test has left out.
	NotCompared []Difference `json:"not_compared,omitempty"`
	// Alone says why no earlier backup was restored, or is "".
	Alone string `json:"alone,omitempty"`
	// Replayed is the number of transactions in the replay.
	Replayed uint64   `json:"replayed"`
	Warnings []string `json:"warnings,omitempty"`
	// Proven is the time whose replay has given the tables of the newest backup. Unproven are the times between
	// backups that no test has proven, also not this one.
	Proven   backups.Range   `json:"proven,omitzero"`
	Unproven []backups.Range `json:"unproven,omitempty"`
	// Untested are the backups between the two of this test that no test has opened.
	Untested []string `json:"untested,omitempty"`
	// Drifted names the server of the newest backup while its rows are known to have differed.
	Drifted string `json:"drifted,omitempty"`

	ignore search.Tables
	oldest string         // the oldest binlog file
	known  backups.Binlog // what stops a replay, and the drifts
}

// Ignored is the How of a table that the operator has left out.
const Ignored = "--ignore-table"

// Difference is a table in which the restored server differs from the newest backup.
type Difference struct {
	Table string `json:"table"`
	How   string `json:"how"`
}

// Test restores an earlier backup up to the newest one, and compares all tables. Without such a backup, it
// restores the newest one to the end of its history, unless that replay is known to stop. It does not use
// Request.Moment. Request.Backup names another backup than that of toTest.
// The comparison leaves out the tables that ignore matches: see ParseIgnored.
// The replay begins where the last completed test has ended, or at Request.Since. While the rows of the backup's
// server are known to differ, it begins at a sound backup instead.
//
// An error means that the test says nothing about the backups, as without a key or with a full disk.
func Test(ctx context.Context, a *archived.Archive, r Request, ignore string) (t Tested, err error) {
	t.Began, t.Ignored, t.CatchUp = time.Now().UTC(), ignore, r.CatchUp
	if t.ignore, err = ParseIgnored(ignore); err != nil {
		return t, err
	}
	all, err := listAll(ctx, a)
	if err != nil {
		return t, err
	}
	i := toTest(all.Backups)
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
	if t.oldest, err = a.Restorer.Archive.Oldest(ctx); err != nil {
		return t, err
	}
	state, err := a.State(ctx)
	if err != nil && !errors.Is(err, archive.ErrNoState) {
		return t, err
	}
	t.known = stopsIn(state)
	all.Backups, t.known.Drifts = a.Mark(state, all.Backups)
	earlier, err := starts(a, all.Backups, i, r.Since, &t)
	if err != nil {
		return t, err
	}
	whole := a
	if i < len(all.Backups)-1 && t.outlives(all.Backups[i]) { // a long-term backup
		a, earlier, t.Alone = a.WithoutBinlog(), nil, "the archive no longer has its binlog"
	}
	err = testBackup(ctx, a, r, earlier, all.Backups[i], &t)
	start, _ := all.Find(t.Restored)
	if failureOf(err) == corrupt && t.Alone == "" && start.FoundCorrupt() {
		t.Alone = "the test of the previous backup has already found a corrupt object: " + err.Error()
		err = testBackup(ctx, a, r, nil, all.Backups[i], &t)
	}
	t.Ended = time.Now().UTC()
	switch {
	case ctx.Err() != nil:
		return t, context.Cause(ctx)
	case len(t.Differences) > 0:
		t.Failure = "tables differ"
	case err != nil:
		if t.Failure, t.Cause = failureOf(err), err.Error(); t.Failure == "" {
			if t.Alone == "" && t.Restored != "" && t.Restored != all.Backups[i-1].ID {
				err = fmt.Errorf("from the backup %s on (--from-backup %s replays less): %w", t.Restored,
					all.Backups[i-1].ID, err)
			}
			return t, err
		}
		t.Corrupt = t.Failure == corrupt
	}
	all.Backups[i].Tests = append(slices.Clip(all.Backups[i].Tests), t.Result)
	after, _ := whole.Mark(state, all.Backups)
	t.noteDrift(after[i])
	t.noteRanges(slices.DeleteFunc(after, t.outlives))
	return t, nil
}

// ParseIgnored parses patterns for tables, with commas between them. "" has none.
func ParseIgnored(patterns string) (search.Tables, error) {
	switch {
	case patterns == "":
		return nil, nil
	case len(patterns) > backups.MaxIgnored:
		return nil, fmt.Errorf("the patterns have more than %d bytes: use wildcards", backups.MaxIgnored)
	}
	return search.ParseTables([]string{patterns})
}

// RecordTest stores the result of a test beside its backup.
func RecordTest(ctx context.Context, a *archived.Archive, t Tested) error {
	return a.Backups.PutResult(ctx, t.Result)
}

const corrupt = "a backup or the binlog is corrupt or incomplete"

// failureOf returns what an error proves about the archive, or "" if the machine of the test may be the cause.
func failureOf(err error) string {
	var none noBackupError
	if errors.As(err, &none) {
		err = errors.Join(none.passed...)
	}
	switch {
	case errors.Is(err, archive.ErrNoIdentity), errors.Is(err, scratch.ErrDiskFull), errors.Is(err, errLacksPlugin):
		return ""
	case isDamage(err), integrity.IsCorruptData(err), errors.Is(err, errOtherData), errors.Is(err, stream.ErrPurged):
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

// testBackup tests the newest backup. If it finds t.Alone set, that is the reason why earlier is empty.
// It tries the earlier backups from the last to the first.
func testBackup(
	ctx context.Context, a *archived.Archive, r Request, earlier []backups.Backup, newest backups.Backup, t *Tested,
) error {
	r.Moment = restore.Moment{Target: stream.Target{Position: newest.Position}}
	j, err := choose(ctx, a, r)
	if err != nil {
		return err
	}
	if err := errors.Join(j.usable(newest), scratch.Sweep(j.Dir)); err != nil {
		return err
	}
	details, err := a.Backups.Details(ctx, newest.Manifest)
	if err != nil {
		return err
	}
	j.left, j.listed = earlier, slices.Concat(earlier, j.listed)
	if len(earlier) > 0 { // a failure of the plan is about this range
		t.Restored = earlier[len(earlier)-1].ID
	}
	if len(earlier) > 0 && r.Since == "" {
		_ = a.Backups.MarkTried(ctx, newest.ID) // read-only credentials can test, too. Record reports the error
	}
	p, err := j.nextStart(ctx)
	// A gap or a new history only ends the range of the previous backup. Damage must not go unnoticed.
	if len(j.passed) > 0 && isDamage(j.passed[0]) {
		return j.passed[0]
	}
	if errors.As(err, new(noBackupError)) {
		t.Restored, t.Alone = "", cmp.Or(t.Alone, "there is no earlier backup")
		if len(j.passed) > 0 {
			t.Alone = j.passed[0].Error()
		}
		if !r.CatchUp && !t.known.StopsAfter(newest.Manifest) {
			r.Moment = restore.Moment{Latest: true, AnyAge: true, Options: restore.Options{History: newest.History}}
		}
		if j, err = choose(ctx, a, r); err == nil {
			p, err = j.next(ctx)
		}
	}
	if err != nil {
		return err
	}
	if err := j.test(ctx, p, details.Checksums, t); err != nil || t.Alone != "" {
		return err
	}
	return verifyStored(ctx, a, newest.Manifest, r.Progress)
}

// test restores the backup of a plan, and compares the tables when it has the GTIDs of the newest backup.
func (j *restoreJob) test(ctx context.Context, p Plan, want map[string]string, t *Tested) (err error) {
	t.Restored, t.Replayed, t.Warnings = p.Backup, p.Left, p.Warnings
	began := time.Now()
	j.tests = true
	r, err := j.start(ctx, p)
	if err != nil {
		return err
	}
	defer func() {
		if len(t.Differences) > 0 && r.lacks != nil { // the tables of a missing engine differ too
			t.Differences, err = nil, r.lacks
		}
		err = errors.Join(err, r.Close())
	}()
	t.RestoreSeconds = time.Since(began).Seconds()
	if t.Alone != "" {
		if err := t.compare(ctx, r.Server, want, j.Progress); err != nil {
			return err
		}
	}
	began = time.Now()
	t.Cost, err = j.measuredReplay(ctx, r, t.RestoreSeconds)
	t.RestoreSeconds += time.Since(began).Seconds()
	t.Warnings = append(t.Warnings, r.Warnings...)
	if err != nil || t.Alone != "" {
		return err
	}
	return t.compare(ctx, r.Server, want, j.Progress)
}

// compare compares the tables of a server with the checksums of the newest backup.
func (t *Tested) compare(ctx context.Context, s *scratch.Server, want map[string]string, show scratch.Progress) error {
	got, err := integrity.Checksums(ctx, s, t.ignore, show)
	if err != nil {
		return err
	}
	for table, sum := range got {
		if !outdated(want[table], sum) {
			continue
		}
		// The old kind of checksum is stable for some of these tables.
		err := s.On(ctx, func(c mysqlctl.Conn) error {
			old, err := integrity.QueryChecksum(ctx, c, integrity.ChecksumStatement(table))
			if old == want[table] {
				got[table] = old
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	t.judge(got, want)
	return nil
}

// outdated reports whether a backup has a kind of checksum that cannot be compared with that of a server.
func outdated(backup, server string) bool {
	return backup != "" && !strings.HasPrefix(backup, integrity.ByColumns) &&
		strings.HasPrefix(server, integrity.ByColumns)
}

// judge compares the checksums of a restored server with those of the newest backup.
func (t *Tested) judge(got, want map[string]string) {
	both := maps.Clone(got)
	maps.Copy(both, want)
	t.Differences, t.NotCompared = nil, nil
	for _, table := range slices.Sorted(maps.Keys(both)) {
		name := lexer.Dialect{}.Tokens(table, lexer.MaxTokens)
		switch {
		case len(t.ignore) > 0 && len(name) > 2 && t.ignore.Match(name[0].Text, name[2].Text):
			t.NotCompared = append(t.NotCompared, Difference{table, Ignored})
		case got[table] == "":
			t.Differences = append(t.Differences, Difference{table, "missing after the restore"})
		case want[table] == "":
			t.Differences = append(t.Differences, Difference{table, "missing in the newest backup"})
		case outdated(want[table], got[table]):
			t.NotCompared = append(t.NotCompared, Difference{
				table, "it has a multi-valued index, or row versions that a foreign key changes, so a backup of an " +
					"older release has no stable checksum",
			})
		case got[table] != want[table]:
			t.Differences = append(t.Differences, Difference{table, "different rows"})
		}
	}
	t.Different = nil
	for _, d := range t.Differences[:min(len(t.Differences), distrust.MaxTables)] {
		if name := (lexer.Dialect{}).Tokens(d.Table, lexer.MaxTokens); len(name) > 2 {
			t.Different = append(t.Different, lexer.TableName{Schema: name[0].Text, Table: name[2].Text}.String())
		}
	}
	t.LeftOut = len(t.NotCompared)
	t.Tables = len(both) - t.LeftOut
	t.Equal = t.Tables - len(t.Differences)
}
