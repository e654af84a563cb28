package segment

import (
	"errors"
	"io"

	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/vfs"
)

// Finding is what Inspect reports: a segment, a record, or a fault.
type Finding struct {
	File   string  // path
	Offset int64   // in bytes
	Header *Header // set at the beginning of a segment with a sound header
	Size   int64   // of the record, or of the file where a segment begins, in bytes
	Entry  *Entry  // a sound record; valid during the call
	Synced int64   // offset up to which the file was synced when the record was written
	Err    error   // the fault at this place
}

// Inspect reads a whole log, verifies every record, and passes each Finding to fn, in order. After
// a bad record it continues with the next sound one. If fn returns an error, Inspect stops and
// returns it. Faults in the log are findings, not errors of Inspect.
//
// Inspect changes and locks nothing, so it also works on a damaged log, and on one that is in use.
// The end of the latter may look torn.
func Inspect(fs vfs.FS, dir string, fn func(Finding) error) error {
	return InspectFrom(fs, dir, nil, 0, fn)
}

// InspectFrom is Inspect, but begins with the segment that should contain the entry index. It also reads
// encrypted segments. If keys lacks the key of one, the error wraps datakey.ErrKey.
func InspectFrom(fs vfs.FS, dir string, keys *datakey.Ring, index uint64, fn func(Finding) error) error {
	found, err := list(fs, dir)
	if err == nil {
		err = unlock(found, keys)
	}
	if err != nil {
		return err
	}
	for len(found) > 1 && found[1].first <= index {
		found = found[1:]
	}
	for i := range found {
		c := &found[i]
		if c.bad != nil {
			if err := fn(Finding{File: c.name, Size: c.size, Err: c.bad}); err != nil {
				return err
			}
			continue
		}
		if i > 0 && found[i-1].bad == nil {
			var damage *DamageError
			if _, err := checkChain(found[i-1:i+1], 0); errors.As(err, &damage) {
				if err := fn(Finding{File: damage.File, Offset: damage.Offset, Err: damage.Err}); err != nil {
					return err
				}
			}
		}
		end := c.size
		if i+1 < len(found) && found[i+1].bad == nil && found[i+1].PrevID == c.ID {
			end = min(end, found[i+1].PrevEnd)
		}
		if err := inspectFile(fs, c, end, fn); err != nil {
			return err
		}
	}
	return nil
}

func inspectFile(fs vfs.FS, c *candidate, end int64, fn func(Finding) error) (err error) {
	f, err := fs.Open(c.name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := fn(Finding{File: c.name, Header: &c.Header, Size: c.size}); err != nil {
		return err
	}
	w := newWindow(f, end)
	var crypter crypter
	next, term := c.First, c.PrevTerm
	for off := int64(headerSize); off < end; {
		r, err := w.record(&c.Header, off, next, term)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if isBad(err) {
			if err := fn(Finding{File: c.name, Offset: off, Err: err}); err != nil {
				return err
			}
			var ok bool
			if r, off, ok, err = w.search(&c.Header, off+1, next, nil); err != nil || !ok {
				return err
			}
			next, term = r.index, r.term
			continue
		}
		if err != nil {
			return err
		}
		b, err := w.at(off, int(r.size()))
		if err != nil {
			return err
		}
		e, err := crypter.entry(c.aead, &r, b)
		finding := Finding{File: c.name, Offset: off, Size: r.size(), Entry: &e, Synced: int64(r.synced)}
		if err != nil {
			finding = Finding{File: c.name, Offset: off, Err: err}
		}
		if err := fn(finding); err != nil {
			return err
		}
		off += r.size()
		next, term = r.index+1, r.term
	}
	return nil
}
