package segment

import (
	"errors"
	"fmt"
)

var (
	// ErrVersion is wrapped by the errors of Open and Inspect for files in a format that this
	// program does not know.
	ErrVersion = errors.New("unknown format version")
	// ErrClosed is returned by the methods of a closed Log or Reader.
	ErrClosed = errors.New("segment: closed")
	// ErrDropped is returned for entries before the first one in the log: they were dropped, or a
	// reset is removing them.
	ErrDropped = errors.New("segment: the entries were dropped from the start of the log")
	// ErrTruncated is returned by a Reader whose position was truncated from the log, or removed by
	// a reset. The Reader stays unusable; find a new position with Seek.
	ErrTruncated = errors.New("segment: the position of the reader was truncated from the log")
	// ErrRange is wrapped if an index or Location is outside the log, or a batch would leave a gap.
	ErrRange = errors.New("segment: out of range")
	// ErrNoSpace is wrapped by Append if the disk is full. Nothing of the batch is in the log, and
	// the Log keeps working.
	ErrNoSpace = errors.New("segment: the disk is full")
	// ErrPoisoned is wrapped by every call that writes, once a write or sync has failed. See
	// Append.
	ErrPoisoned = errors.New("the log accepts no writes after an earlier failure; restart to check what is on disk")
	// ErrRefused is wrapped by Repair if the disk does not store the repaired entry. The rest of
	// the log is not affected, and the caller may try again.
	ErrRefused = errors.New("the disk does not store it")
)

// DamageError means that Open found synced entries missing or unreadable. Nothing was changed.
type DamageError struct {
	File   string // path of the damaged or missing file
	Offset int64  // offset of the damage in the file
	// FirstLost and LastLost are the indexes of the entries that truncating the log here would
	// lose, as far as they are known.
	FirstLost, LastLost uint64
	Err                 error // the kind of the damage
	Truncated           bool  // the log ends here, see Options.TruncateAtDamage; FirstLost is exact
}

func (e *DamageError) Error() string {
	lost := fmt.Sprintf("entries %d to %d", e.FirstLost, e.LastLost)
	if e.LastLost <= e.FirstLost {
		lost = fmt.Sprintf("entries from %d on", e.FirstLost)
	}
	found := fmt.Sprintf("log corrupted: %s at offset %d: %v", e.File, e.Offset, e.Err)
	if e.Truncated {
		return found + "; the log ends there, and " + lost + " are lost although they had been synced. " +
			"Check the disk. Other nodes must not rely on this one until it has fetched these entries from them"
	}
	return found + "; " + lost + " had been synced, so this is not the trace of a crash, and nothing was changed. " +
		"Check the disk and keep a copy of the directory. If no other node has these " +
		"entries, restore the directory from a " +
		"backup, or keep the rest of the log with `kingbus recover`"
}

func (e *DamageError) Unwrap() error { return e.Err }

// CorruptError means that a Reader found other bytes than were written, or a part of the file that
// the disk cannot read. It never returns wrong bytes. Retrying is useless until Repair has rewritten
// the entry; At is the location to pass to Repair.
type CorruptError struct {
	File   string   // path of the segment
	Offset int64    // offset of the record in the file
	At     Location // the same place
	Index  uint64   // index of the entry expected there; 0 if unknown
	Err    error    // the kind of the damage
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("log corrupt: %s at offset %d, entry %d: %v; this node must fetch the entry from another one",
		e.File, e.Offset, e.Index, e.Err)
}

func (e *CorruptError) Unwrap() error { return e.Err }

// Possible faults of a header, a record or the chain of segments.
var (
	errMagic      = errors.New("this is not a segment file")
	errFlags      = errors.New("unknown flags are set, so a newer kingbus wrote it")
	errHeaderSum  = errors.New("the checksum of the segment header is wrong")
	errRecordSum  = errors.New("the checksum of the record header is wrong")
	errPayloadSum = errors.New("the checksum of the payload is wrong")
	errForged     = errors.New("the encrypted record is not authentic")
	errRecord     = errors.New("the record header has impossible values")
	errShort      = errors.New("the file ends within a record")
	errZero       = errors.New("there are zero bytes instead of a record")
	errOrder      = errors.New("another entry is in its place")
	errMissing    = errors.New("the file is missing")
	errEnd        = errors.New("the log ends here")
	errChain      = errors.New("the next segment does not continue this one")
)

// recordErrors are the errors that a bad record can have.
var recordErrors = []error{
	errZero, errRecord, errRecordSum, errFlags, errPayloadSum, errShort, errOrder, errUnreadable, errForged,
}

// isBad reports whether err describes a bad record. Other errors of the disk than errUnreadable are
// not bad records.
func isBad(err error) bool {
	for _, bad := range recordErrors {
		if errors.Is(err, bad) {
			return true
		}
	}
	return false
}
