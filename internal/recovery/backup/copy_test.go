package backup

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/recovery/backup/scratch"
)

func TestAdviceAfterCopy(t *testing.T) {
	c := &creation{CreateConfig: CreateConfig{Progress: func(string, string, uint64, uint64) {}}}
	for cause, want := range map[error]string{
		errors.New("lost connection"): "run the command again",
		scratch.ErrDiskFull:           scratch.ErrDiskFull.Error(),
		errors.New("Error writing file 't.ibd' (errno: 28 - No space left on device)"): "another --work-dir",
	} {
		if err := c.watchCopy(&donor{}, func() error { return cause }); !strings.HasSuffix(err.Error(), want) {
			t.Errorf("got %q, want the end %q", err, want)
		}
	}
}

// TestFullDiskIsOwnCause: a full work directory is no fault of the replica, and no reason to copy the source.
func TestFullDiskIsOwnCause(t *testing.T) {
	for _, err := range []error{
		new(scratch.Room).Need(t.TempDir(), 1<<62),
		errors.New("Error writing file 't.ibd' (errno: 28 - No space left on device)"),
		&os.PathError{Op: "mkdir", Path: "work", Err: syscall.ENOSPC},
	} {
		if got := ownCause(t.Context(), err); got != "a disk was too full" {
			t.Errorf("%v: the cause is %q", err, got)
		}
	}
}

// TestCopyVerifiesFirst: a donor that fails its second verification is not copied.
func TestCopyVerifiesFirst(t *testing.T) {
	refusing := &dialer.Dialer{Policy: func(string, dialer.Target) (dialer.Trust, error) {
		return dialer.Trust{}, wire.ErrUntrusted
	}}
	defer refusing.Close()
	c := &creation{CreateConfig: CreateConfig{Dialer: refusing, Progress: func(string, string, uint64, uint64) {}}}
	err := c.runCopy(t.Context(), &donor{}, func() error { return errors.New("the copy has logged in") })
	if !errors.Is(err, wire.ErrUntrusted) || ownCause(t.Context(), err) != "" {
		t.Errorf("got %v", err)
	}
}
