package backups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/health/distrust"
)

// Result is the outcome of a test. It is not encrypted, so it names no table,
// except as the operator has typed it.
type Result struct {
	Version int `json:"version"`
	// Backup is the backup that the test has read back, and with which it has compared the tables.
	Backup string `json:"backup"`
	// Restored is the backup that the test has restored. It is the same one if there is no previous one.
	Restored string    `json:"restored,omitempty"`
	Began    time.Time `json:"began"`
	Ended    time.Time `json:"ended"`
	// RestoreSeconds is how long the download and the replay took.
	RestoreSeconds float64 `json:"restore_seconds"`
	// Cost is missing if the replay has not ended, or if an older version ran the test.
	Cost *Cost `json:"cost,omitempty"`
	// Tables were compared, and Equal of them had the same checksum.
	Tables int `json:"tables"`
	Equal  int `json:"equal"`
	// Different names the first tables with another checksum. It is missing before data format 12.
	Different []string `json:"different,omitempty"`
	// LeftOut counts the further tables that were not compared. Ignored has the operator's patterns for them.
	LeftOut int    `json:"left_out,omitempty"`
	Ignored string `json:"ignored,omitempty"`
	// Failure says which step has failed. It is missing if the test has passed.
	Failure string `json:"failure,omitempty"`
	// Corrupt means that the test has failed at a corrupt or missing object.
	Corrupt bool `json:"corrupt,omitempty"`
	// CatchUp means that the backup had been skipped, and that the same command went on with later backups.
	CatchUp bool `json:"catch_up,omitempty"`
}

// Limits of Result.Failure and Result.Ignored, in bytes.
const (
	maxFailure = 1000
	MaxIgnored = 2000
)

// Passed reports whether the test has found nothing wrong.
func (r Result) Passed() bool { return r.Failure == "" }

// Differs reports whether the test has found different tables in two backups.
func (r Result) Differs() bool {
	return r.Equal < r.Tables && r.Restored != "" && r.Restored != r.Backup
}

// Outcome returns the end of a sentence that begins with "the test".
func (r Result) Outcome() string {
	took := max(time.Second, time.Duration(r.RestoreSeconds*float64(time.Second)).Round(time.Second))
	text := "passed: restored in " + took.String()
	if !r.Passed() {
		text = "FAILED: " + r.Failure
	}
	if r.Tables == 0 {
		text += ", no table compared"
	} else {
		text += fmt.Sprintf(", %d of %d tables equal", r.Equal, r.Tables)
	}
	if r.LeftOut > 0 {
		text += fmt.Sprintf(", %d left out", r.LeftOut)
	}
	if r.LeftOut > 0 && r.Ignored != "" {
		text += fmt.Sprintf(" (--ignore-table %q)", r.Ignored)
	}
	return text
}

func (r Result) check(id string) error {
	switch {
	case r.Backup != id || !validID.MatchString(id) || r.Restored != "" && !validID.MatchString(r.Restored):
		return fmt.Errorf("it is about the backups %.40q and %.40q", r.Backup, r.Restored)
	case r.Ended.IsZero() || r.RestoreSeconds < 0 || len(r.Failure) > maxFailure || len(r.Ignored) > MaxIgnored,
		!r.Cost.possible(), len(r.Different) > distrust.MaxTables:
		return errors.New("impossible time or text")
	case r.Equal < 0 || r.Equal > r.Tables || r.Passed() && r.Equal != r.Tables:
		return fmt.Errorf("%d of %d equal tables do not fit its outcome", r.Equal, r.Tables)
	}
	return nil
}

// MarkTried records that a test of a backup begins. A killed test could not record its end.
func (s *Store) MarkTried(ctx context.Context, id string) error {
	return s.mark(ctx, id, triedPrefix+newID(time.Now()))
}

// PutResult stores the result of a test.
func (s *Store) PutResult(ctx context.Context, r Result) error {
	r.Version, r.Began, r.Ended = version, r.Began.UTC(), r.Ended.UTC()
	err := r.check(r.Backup)
	if err == nil {
		err = s.archive.PutSealed(ctx, objectName(r.Backup, resultPrefix+newID(r.Ended)+".json"), r)
	}
	if err != nil {
		return fmt.Errorf("store the result of the test: %w", err)
	}
	return nil
}
