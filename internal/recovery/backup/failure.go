package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/integrity"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
)

// copyAny copies and reads the best server. If that fails, it records the failure, and goes on with the next one.
func (c *creation) copyAny(ctx context.Context) error {
	fresh := *c
	var last error
	for {
		err := c.copyServer(ctx)
		if err == nil {
			err = c.read(ctx)
		}
		donor := c.copy.Manifest.Server
		if donor.Name == "" && last != nil {
			return fmt.Errorf("%w\nNo other server can be copied: %w", last, err)
		}
		if err == nil || donor.Name == "" {
			return err
		}
		c.record(ctx, donor, err)
		last = recordedError{c.explainCorrupt(err)}
		fresh.failed = append(fresh.failed, donor.Name)
		untried := func(s mysqlctl.Server) bool { return !slices.Contains(fresh.failed, s.Name) }
		if ownCause(ctx, err) != "" || !slices.ContainsFunc(c.From, untried) {
			return last
		}
		c.Warn(fmt.Sprintf("the backup of %s has failed, so the next server is tried: %v", donor.Name,
			archived.Explain(last)))
		c.close()
		*c = fresh
		c.to.Began = time.Now().UTC()
	}
}

// recordedError is an error whose failure needs no second record.
type recordedError struct{ error }

func (r recordedError) Unwrap() error { return r.error }

// uploadError is an error of the upload of a finished copy.
type uploadError struct{ error }

func (u uploadError) Unwrap() error { return u.error }

// isCorruptCopy is integrity.IsCorruptData for a new copy, which servers and tools read before its pages are
// verified.
func isCorruptCopy(err error) bool {
	return integrity.IsCorruptData(err) || errors.Is(err, scratch.ErrCorruptPage)
}

// isDiskFull reports whether a copy did not fit. CLONE says that only in the text of its error.
func isDiskFull(err error) bool {
	return errors.Is(err, scratch.ErrDiskFull) || errors.As(err, new(scratch.NoSpace)) ||
		strings.Contains(strings.ToLower(err.Error()), "no space left on device")
}

// ownCause describes a failure that the copy of another server would meet too. Otherwise, it returns "".
func ownCause(ctx context.Context, err error) string {
	switch {
	case isDiskFull(err), errors.As(context.Cause(ctx), new(*scratch.NoRoom)):
		return "a disk was too full"
	case ctx.Err() != nil:
		return "the command was stopped, as by a time limit or a shutdown"
	case errors.As(err, new(uploadError)):
		return "the upload did not succeed"
	case errors.As(err, new(*archive.StoreError)):
		return "the archive was not available"
	}
	return ""
}

// Record tells the cluster that a command has ended with an error, unless Create has done that. It ignores nil, a
// backup that another machine has made, and one that the operator has cancelled.
func (c CreateConfig) Record(ctx context.Context, err error) {
	if err != nil && !errors.As(err, new(recordedError)) && !errors.As(err, new(*MadeElsewhere)) {
		c.record(ctx, backups.Server{}, err)
	}
}

func (c CreateConfig) record(ctx context.Context, donor backups.Server, err error) {
	if c.Failed == nil || c.Unwanted != nil && c.Unwanted() {
		return
	}
	f := backups.Failure{Server: donor.Name, UUID: donor.UUID, Cause: ownCause(ctx, err)}
	f.Machine, _ = os.Hostname() // it only helps to find the output
	var none noDonor
	switch {
	case f.Cause != "":
	case errors.As(err, &none):
		f.Server, f.Cause = none.reasons()
	case isCorruptCopy(err):
		f.Cause, f.Corrupt = "the copy had corrupt data", true
	case donor.Name != "" || c.FromDir != "":
		f.Cause = cmp.Or(reasonOf(err), "the copy could not be made or checked")
	default:
		f.Cause = "the command could not begin a copy"
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	if err := c.Failed(ctx, f); err != nil {
		c.Warn("the cluster will not report this failure, because the archive did not take its record: " + err.Error())
	}
}

// explainCorrupt adds the next step to an error about corrupt data in a copy.
func (c *creation) explainCorrupt(err error) error {
	if !isCorruptCopy(err) {
		return err
	}
	return fmt.Errorf("%w\nThe files of %s are probably corrupt too. Once another server is backed up, rebuild this "+
		"server, or the table with ALTER TABLE … FORCE. Drop its FULLTEXT indexes first: otherwise, MySQL can "+
		"change a TIMESTAMP at the end of summer time", err, c.copy.Manifest.Server.Name)
}
