package search

import (
	"errors"
	"io"

	"kingbus/internal/storage/scan"
)

// itemSize is about the size of an item without rows and statements, in bytes.
const itemSize = 600

// part has what was found in a range. If there was too much, it has only the newest matches, and
// From is where the oldest of them begins.
type part struct {
	scan.Range
	items   []item // oldest first
	size    int    // of items, in bytes
	room    int    // the limit for size
	matches int    // items that have found something
	notes   map[noteKey]pendingNote
}

// item is a matching transaction, or any part of an XA transaction.
type item struct {
	tx    scan.Transaction
	found *found // nil if nothing matches
}

func (it item) size() int {
	if it.found == nil {
		return itemSize
	}
	return itemSize + it.found.size()
}

// add appends an item, and drops the oldest ones that are not needed or do not fit. most is how many
// matches are needed, or 0 for all.
func (p *part) add(it item, most int) {
	p.items, p.size = append(p.items, it), p.size+it.size()
	if it.found != nil {
		p.matches++
	}
	for len(p.items) > 1 && (p.size > p.room || most > 0 && p.matches > most) {
		oldest := p.items[0]
		p.size -= oldest.size()
		if oldest.found != nil {
			p.matches--
		}
		p.items[0] = item{}
		p.items, p.From = p.items[1:], oldest.tx.End
	}
}

// read returns what a range has. It reads the range again if DDL in it shows that the names of
// columns were wrong for earlier transactions, or that a table had another name.
func (r *run) read(in scan.Range) (*part, error) {
	for {
		r.defs.begin()
		p := r.newPart(in)
		if err := r.fill(r.parts.Sieve, p); err != nil || !r.settleRenames(in.From) && !r.defs.misused {
			return p, err
		}
	}
}

func (r *run) newPart(in scan.Range) *part {
	return &part{Range: in, room: r.memory.kept, notes: map[noteKey]pendingNote{}}
}

func (r *run) fill(from scan.Binlog, p *part) error {
	reader, err := r.open(from, p.Range, true)
	if err != nil {
		return err
	}
	defer reader.Close()
	c := collector{run: r, part: p, found: r.newFound()}
	most := max(0, r.req.Limit-r.summary.Matches)
	for first := true; ; first = false {
		tx, err := reader.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if first {
			r.oldest = tx.Time
		}
		r.reached(tx.Time)
		c.begin(tx)
		if err := eachEvent(reader, c.event); err != nil {
			return err
		}
		if f := c.result(); f != nil || tx.XID != "" {
			p.add(item{*tx, f}, most)
		}
		r.memory.part = p.size + columnSize*(c.columns+c.operands)
		if err := r.reserve(); err != nil {
			return err
		}
	}
}

// eachEvent calls f with the remaining events of the present transaction.
func eachEvent(reader *scan.Reader, f func(*scan.Event) error) error {
	for {
		e, err := reader.Event()
		if err == io.EOF { //nolint:errorlint // it is never wrapped
			return nil
		}
		if err == nil {
			err = f(e)
		}
		if err != nil {
			return err
		}
	}
}
