package stream

import (
	"errors"
	"fmt"

	"kingbus/internal/mysql/binlog"
)

// Walk follows the events of a binlog run by run, and finds out what each run does. Nodes use it to
// apply entries of version 1, which have no summary. `kingbus verify` uses it to check the
// summaries of later entries. The zero value is at the start of a file.
type Walk struct {
	// Maria includes the GTIDs of MariaDB. Nodes leave them out of entries of version 1, as all releases
	// must get the same result for these.
	Maria bool

	tracker binlog.Tracker
	rest    uint32        // bytes still to come of an event that was cut
	held    binlog.Effect // effect of that event, for when it is complete
}

// errRun marks a run that breaks the rules of an events entry. The rules are the same in every
// release, so every node refuses the run.
var errRun = errors.New("the run breaks the rules of an events entry")

// Next follows a run, and fills in its summary. After an error, at is the offset of the event that
// caused it, and the walk must not continue.
//
// A run either ends at a boundary or lies wholly inside one transaction. So an entry counts as a
// whole or not at all.
func (w *Walk) Next(types binlog.Types, run []byte, sum *Summary) (at int, err error) {
	sum.Reset()
	inner := false // whether there is a boundary before the last byte
	finish := func(e binlog.Effect, at int) {
		sum.Event(e, at)
		sum.Boundary = e.Boundary && at == len(run)
		inner = inner || e.Boundary && at < len(run)
	}
	for at < len(run) {
		b := run[at:]
		if w.rest > 0 {
			n := min(uint64(w.rest), uint64(len(b)))
			w.rest -= uint32(n)
			at += int(n)
			if w.rest == 0 {
				finish(w.held, at)
				w.held = binlog.Effect{}
			}
			continue
		}
		hdr, err := binlog.ParseHeader(b)
		if err != nil {
			return at, fmt.Errorf("%w: %w", errRun, err)
		}
		if !types.Has(hdr.Type) && hdr.Flags&binlog.FlagIgnorable == 0 {
			return at, fmt.Errorf("%w: type %d (%s)", binlog.ErrUnsupported, uint8(hdr.Type), hdr.Type)
		}
		sum.Times.Add(hdr.Timestamp)
		head := b
		if uint64(hdr.Length) <= uint64(len(b)) {
			head = b[:hdr.Length]
		} else if len(b) < binlog.MaxWhole {
			return at, fmt.Errorf("%w: an event of %d bytes is cut after %d", errRun, hdr.Length, len(b))
		}
		e, err := w.tracker.Next(head)
		if err != nil {
			return at, err
		}
		if !w.Maria {
			w.tracker.ForgetMaria()
		}
		sum.Checksum, _ = w.tracker.Checksum()
		// Releases before format 5 could cut a GTID_LIST.
		listed := w.Maria && hdr.Type == binlog.TypeMariaGTIDList && len(head) == int(hdr.Length)
		if hdr.Type == binlog.TypePreviousGTIDs || listed {
			if err := sum.Head(head, sum.Checksum); err != nil {
				return at, err
			}
		}
		at += len(head)
		if n := hdr.Length - uint32(len(head)); n > 0 {
			w.rest, w.held = n, e
			sum.Boundary = false
			continue
		}
		finish(e, at)
	}
	sum.Checksum, _ = w.tracker.Checksum()
	if inner && !sum.Boundary {
		return at, errors.New("a run ends inside a transaction that began inside it")
	}
	return at, nil
}

// abort drops the open transaction.
func (w *Walk) abort() {
	w.rest, w.held = 0, binlog.Effect{}
	w.tracker.Abort()
}

// newFile moves to the start of the next file.
func (w *Walk) newFile() {
	*w = Walk{Maria: w.Maria, tracker: w.tracker}
	w.tracker.NewFile()
}
