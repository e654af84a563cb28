package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive/upload"
)

// limitsArchive reports whether a variable is a part of the archive's retention.
func limitsArchive(name string) bool {
	return strings.HasPrefix(strings.ToLower(name), "kingbus_archive_retain_")
}

// expiringData names the files and backups.
func expiringData(e upload.Expiring) string {
	files := fmt.Sprintf("%s (%s, up to %s)", count(e.Files, "file"), config.FormatSize(e.Bytes), printable(e.Newest))
	return e.With(files)
}

// previewRetention says what a change would remove from the archive.
func (c *client) previewRetention(ctx context.Context, warnings io.Writer, change api.VariablesChange) string {
	const waits = ". A shorter retention waits for an hour, unless you give --yes to `kingbus config set`"
	e, err := api.OpPreviewRetention.Call(ctx, c.Client, change)
	switch {
	case err != nil:
		fmt.Fprintln(warnings, "warning: preview the retention:", printable(err.Error()))
		return "it is unknown what the change would remove from the archive" + waits
	case e.Files+e.Backups == 0:
		return "within an hour, the change would remove nothing more from the archive than the present retention"
	}
	return "within an hour, the change would remove " + expiringData(e) + " from the archive" + waits
}

func expiringText(e upload.Expiring) string {
	return fmt.Sprintf("the shorter retention removes %s from the archive at %s. To keep them, undo "+
		"the change before that. To remove them now, run `kingbus config set` with --yes",
		expiringData(e), timeText(e.At))
}

// archiveStatus returns the status of the archive. It is zero if the node does not answer.
func (c *client) archiveStatus(ctx context.Context) upload.Status {
	st, err := api.OpGetStatus.Call(ctx, c.Client)
	if err != nil || st.Archive == nil {
		return upload.Status{}
	}
	return *st.Archive
}

// warnOfExpiring says which files a change of the retention will remove. before is the status from
// before the change. The leader needs a moment to report the new one.
func (c *client) warnOfExpiring(ctx context.Context, out io.Writer, before upload.Status) {
	if before.Files < 2 && !before.Backups.Any() { // the newest whole file always stays
		return
	}
	const every, attempts = 250 * time.Millisecond, 8
	var e *upload.Expiring
	for range attempts {
		time.Sleep(every)
		if e = c.archiveStatus(ctx).Expiring; e != nil && (before.Expiring == nil || !e.At.Equal(before.Expiring.At)) {
			break
		}
	}
	if e != nil {
		fmt.Fprintln(out, "warning:", expiringText(*e))
	}
}
