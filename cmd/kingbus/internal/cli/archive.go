package cli

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"

	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/archive/upload"
)

// PrintBackups prints what `kingbus status` and `kingbus recover` show of the backups.
func PrintBackups(row func(name, format string, args ...any), name string, s *backups.Summary) {
	if !s.Any() {
		return
	}
	row(name, "%d, stored as %s", s.Count, config.FormatSize(s.Bytes))
	if !s.Newest.IsZero() {
		row("", "the newest intact one is from %s", TimeText(s.Newest))
	}
	for _, r := range s.Ranges {
		row("", "restorable %s", inspect.RangeText(r))
	}
	PrintProof(row, s)
	if len(s.Failures) > 0 {
		row("", "%s", Printable(s.Failures[0].String()))
	}
	if s.Limit != "" {
		row("", "NONE REACHES THE END OF THE ARCHIVE. The newest is %s", Printable(s.Limit))
	}
	if s.Damaged+s.Locked > 0 {
		row("", "%d corrupt, %d locked without their key: `kingbus backup list` names them", s.Damaged, s.Locked)
	}
}

// PrintProof prints which binlog the tests have proven, and how many backups they have not opened.
func PrintProof(row func(name, format string, args ...any), s *backups.Summary) {
	if !s.ProvenBinlog.From.IsZero() {
		row("", "the binlog of %s is tested", inspect.RangeText(s.ProvenBinlog))
	}
	if s.UntestedBackups > 0 {
		row("", "a restore may use %s: %s", Count(s.UntestedBackups, "untested backup"), CatchUpAdvice)
	}
}

// CatchUpAdvice tells the operator how to test the backups that no test has opened.
const CatchUpAdvice = "run `kingbus backup test --catch-up`"

// ExpiringData names the files and backups that a shorter retention removes.
func ExpiringData(e upload.Expiring) string {
	files := fmt.Sprintf("%s (%s, up to %s)", Count(e.Files, "file"), config.FormatSize(e.Bytes), Printable(e.Newest))
	return e.With(files)
}

// ExpiringText says what a shorter retention will remove, and how the operator can prevent that.
func ExpiringText(e upload.Expiring) string {
	return fmt.Sprintf("the shorter retention removes %s from the archive at %s. To keep them, undo "+
		"the change before that. To remove them now, run `kingbus config set` with --yes",
		ExpiringData(e), TimeText(e.At))
}

// CheckArchiveAddress checks the address of an archive, without connecting to a bucket.
func CheckArchiveAddress(ctx context.Context, address string) error {
	if address == "" {
		return nil
	}
	_, err := store.Open(ctx, address, func(_ context.Context, u *url.URL) (store.Store, error) {
		if u.Host == "" || u.User != nil {
			return nil, errors.New("a bucket needs the form s3://BUCKET/PREFIX?region=NAME, without a login")
		}
		return nil, nil //nolint:nilnil // the store is not used
	})
	if dir := store.Dir(address); err == nil && dir != "" {
		if _, err = os.Stat(dir); err != nil {
			err = fmt.Errorf("%w: mount the directory on all nodes first", err)
		}
	}
	if err != nil {
		return fmt.Errorf("--archive: %w", err)
	}
	return nil
}
