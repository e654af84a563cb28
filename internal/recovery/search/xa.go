package search

import (
	"errors"
	"fmt"
	"io"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/scan"
)

// maxXA limits how many XA transactions can be prepared at a time.
const maxXA = 100_000

var errManyXA = fmt.Errorf("%w: more than %d prepared XA transactions", binlog.ErrUnsupported, maxXA)

// xaEnd is an XA COMMIT or an XA ROLLBACK.
type xaEnd struct {
	at        binlog.Position
	time      time.Time
	committed bool
}

func endOf(tx *scan.Transaction) xaEnd {
	return xaEnd{tx.Position, tx.Time, tx.Outcome == scan.XACommit}
}

// counts reports whether an XA transaction was committed before the end of the range in time.
func (r *run) counts(end xaEnd) bool {
	return end.committed && (r.untilAt.File == "" || r.untilAt.After(end.at))
}

// settleXA reports whether an item is returned. It must get all items, the newest first. So it meets
// the end of an XA transaction before its changes.
func (r *run) settleXA(it item) (bool, error) {
	if err := r.pairNamed(&it.tx); err != nil {
		return false, err
	}
	switch it.tx.Outcome {
	case scan.XACommit, scan.XARollback:
		if r.xa[it.tx.XID] = endOf(&it.tx); len(r.xa) > maxXA {
			return false, errManyXA
		}
		return false, r.reserve()
	case scan.Prepared:
	default:
		return true, nil
	}
	end, ended := r.xa[it.tx.XID]
	delete(r.xa, it.tx.XID)
	if it.found == nil {
		return false, nil
	}
	if !ended {
		if err := r.readLater(); err != nil {
			return false, err
		}
		end, ended = r.later.ends[it.tx.XID]
	}
	it.found.match.Prepared = !ended
	if ended {
		it.found.match.Time = end.time
	}
	return !ended || r.counts(end), nil
}

// pairNamed gives a note if the request names an XA COMMIT, but not the transaction with its changes.
func (r *run) pairNamed(tx *scan.Transaction) error {
	n := &r.named
	commit, awaited := n.commits[tx.XID]
	switch {
	case tx.Outcome == scan.XACommit && n.wanted != nil && n.has(tx):
		n.commits[tx.XID] = nameOf(tx)
	case tx.Outcome == scan.Prepared && awaited:
		delete(n.commits, tx.XID)
		if !n.has(tx) {
			text := fmt.Sprintf("%s is an XA COMMIT. To see its changes, search for %s", commit, nameOf(tx))
			return r.say(commit, Note{NoteXA, text, true})
		}
	}
	return nil
}

// later is what a search knows about the binlog after its range. It is read only if a match needs it.
type later struct {
	from     binlog.Position  // what is before it was read
	ends     map[string]xaEnd // of the XA transactions that were prepared before the end of the range
	prepared map[string]bool  // the XA transactions that were prepared after that
	took     time.Duration    // the time for reading it
}

// laterEvent is how many bytes of an event readLater looks at. It needs only the statements.
const laterEvent = 1 << 20

// readLaterOrNote is readLater for DDL that only may exist. Binlog that cannot be read then ends no search.
func (r *run) readLaterOrNote() error {
	err := r.readLater()
	if err == nil || r.ctx.Err() != nil {
		return err
	}
	text := fmt.Sprintf("it is unknown whether a table was renamed or has lost a foreign key after the range: %v", err)
	return r.say("", Note{NoteUnseen, text, true})
}

// readLater reads on to the present end of the binlog, and records DDL and the ends of XA transactions.
func (r *run) readLater() error {
	l := &r.later
	if l.ends == nil {
		l.ends, l.prepared = map[string]xaEnd{}, map[string]bool{}
	}
	to := r.Binlog.Brief().End
	if !to.After(l.from) {
		return nil
	}
	defer func(began time.Time) { l.took += time.Since(began) }(time.Now())
	reader, err := r.open(&scan.Sieve{Binlog: r.Binlog, Needs: r.needsDDL}, scan.Range{From: l.from, To: to}, false)
	if err != nil {
		return err
	}
	defer reader.Close()
	reader.MaxEvent = min(reader.MaxEvent, laterEvent)
	for {
		tx, err := reader.Next()
		if errors.Is(err, io.EOF) {
			l.from = to
			return nil
		}
		if err == nil {
			err = eachEvent(reader, func(e *scan.Event) error {
				if e.Statement != nil && !e.Statement.Comment {
					r.record(tx, e.Statement.Effect())
				}
				return nil
			})
		}
		switch {
		case err != nil:
			return err
		case tx.XID == "":
		case tx.Outcome == scan.Prepared:
			l.prepared[tx.XID] = true
		case l.prepared[tx.XID]:
			delete(l.prepared, tx.XID)
		default:
			l.ends[tx.XID] = endOf(tx)
		}
		if len(l.ends)+len(l.prepared) > maxXA {
			return errManyXA
		}
		if err := r.reserve(); err != nil {
			return err
		}
	}
}
