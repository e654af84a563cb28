package cli

import (
	"errors"
	"fmt"
)

// The exit codes, as `kingbus --help` documents them.
const (
	ExitFailed  = 1 // the command failed
	ExitUsage   = 2 // wrong arguments or settings
	ExitStore   = 3 // the storage failed while the node ran
	ExitDamage  = 4 // inspect or verify found damage
	ExitKilled  = 5 // the shutdown took too long
	ExitRefused = 6 // the cluster does not accept this node

	ExitNotReached = 7 // check: a goal is not reached
	ExitUnknown    = 8 // something is unknown or unchecked
	ExitDoubt      = 9 // the result may be wrong; --strict: there is a warning, or work is left
)

// ExitCodes is ExitCodeList with its heading.
const ExitCodes = "Exit codes:\n" + ExitCodeList

// ExitCodeList explains each exit code, for the help and the manual.
const ExitCodeList = `  0  success, or a clean stop
  1  the command failed, or has refused because its result may be wrong; the message says why
  2  wrong arguments or settings
  3  the storage failed while the node ran (a write or a sync, for example); check the disk before the next start
  4  inspect, verify, archive verify, backup test or server compare found corruption or a difference
  5  the stop took longer than --shutdown-timeout
  6  the cluster does not accept this node: it was removed, lost data that it had acknowledged, or its version
     does not fit; a restart does not help
  7  check: a goal is not reached
  8  check: it is unknown whether a goal is reached; binlog search: matches may be missing;
     backup test, archive verify or server compare has left something unchecked
  9  the command has made its change, but the result may be wrong, and --despite has not accepted that;
     with --strict also: there is a warning, or work is left`

// exitError is the error of a command, with its exit code.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string { return e.err.Error() }
func (e *exitError) Unwrap() error { return e.err }

// WithCode gives an error an exit code. If the error already has an exit code, it keeps that code.
// nil stays nil.
func WithCode(code int, err error) error {
	if err == nil || HasExitCode(err) {
		return err
	}
	return &exitError{code, err}
}

// HasExitCode reports whether WithCode has given the error an exit code.
func HasExitCode(err error) bool { return errors.As(err, new(*exitError)) }

// ExitCode returns the exit code for the error of a command line. An error without a code is one that cobra has
// returned before it ran a command, so it gets ExitUsage.
func ExitCode(err error) int {
	var e *exitError
	if errors.As(err, &e) {
		return e.code
	}
	return ExitUsage
}

// UsageError returns an error with the exit code ExitUsage.
func UsageError(format string, args ...any) error {
	return WithCode(ExitUsage, fmt.Errorf(format, args...))
}

// ErrLogged is joined to errors that are already in the log, or in the output.
var ErrLogged = errors.New("see the log")

// Again adds to an error that the command can be repeated. nil stays nil.
func Again(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w; run the same command again to continue", err)
}
