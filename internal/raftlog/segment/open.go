package segment

import (
	"cmp"
	"crypto/cipher"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"log/slog"
	"path/filepath"
	"slices"

	"kingbus/internal/raftlog/vfs"
)

// Recovery reports what Open found and repaired.
type Recovery struct {
	First, Last uint64 // indexes of the log; Last is First-1 if it is empty
	// TornFile is the path of the segment that ended in a torn write and was truncated at
	// TornOffset. It is empty if there was none.
	TornFile   string
	TornOffset int64
	TornBytes  int64 // how many bytes were removed
	TornErr    error // the fault in these bytes
	// Removed is the path of a new segment that a crash had left unfinished. It is empty if there
	// was none.
	Removed string
	// Reset is set if Open finished a ResetTo that a crash had interrupted.
	Reset bool
	// Damage describes the entries that were lost because of Options.TruncateAtDamage. It is nil if
	// there are none.
	Damage *DamageError
}

// Open opens the log in dir, and creates dir if it is missing. It locks the log for this process;
// if another process has it open, the error wraps vfs.ErrLocked.
//
// Open cleans up after a crash and reports that in Recovery. It fails with a *DamageError if the
// log is damaged, unless Options.TruncateAtDamage is set, and with an error that wraps ErrVersion
// if a newer kingbus wrote it. In both cases it has changed nothing.
func Open(fs vfs.FS, dir string, opt Options) (_ *Log, rec Recovery, err error) {
	if opt.SegmentBytes == 0 {
		opt.SegmentBytes = defaultSegmentBytes
	}
	if opt.SegmentBytes < headerSize {
		return nil, rec, fmt.Errorf("open log: segments of %d bytes are too small", opt.SegmentBytes)
	}
	if opt.Logger == nil {
		opt.Logger = slog.New(slog.DiscardHandler)
	}
	if err := fs.MkdirAll(dir); err != nil {
		return nil, rec, fmt.Errorf("open log: %w", err)
	}
	lock, err := fs.Lock(filepath.Join(dir, lockName))
	if err != nil {
		return nil, rec, fmt.Errorf("open log: %w", err)
	}
	l := &Log{fs: fs, dir: dir, opt: opt, lock: lock}
	defer func() {
		if err != nil {
			if l.active != nil {
				err = errors.Join(err, l.active.Close())
			}
			err = fmt.Errorf("open log: %w", errors.Join(err, lock.Close()))
		}
	}()
	if err := l.finishReset(&rec); err != nil {
		return nil, rec, err
	}
	if l.active == nil {
		if err := l.load(&rec); err != nil {
			return nil, rec, err
		}
	}
	if l.last < opt.Committed && rec.Damage == nil {
		damage := &DamageError{
			File:      l.tail.name,
			Offset:    l.tail.end,
			FirstLost: l.last + 1,
			LastLost:  opt.Committed,
			Err:       errEnd,
		}
		if !opt.TruncateAtDamage {
			return nil, rec, damage
		}
		l.reportLoss(&rec, damage)
	}
	rec.First, rec.Last = l.segs[0].First, l.last
	return l, rec, nil
}

// finishReset executes the plan of a ResetTo that a crash interrupted, if there is one.
func (l *Log) finishReset(rec *Recovery) error {
	data, err := vfs.ReadFile(l.fs, l.path(resetName), planSize)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	p, err := decodePlan(data)
	if err != nil {
		return &DamageError{File: l.path(resetName), FirstLost: 1, Err: err}
	}
	// A process that was killed may have left the plan in the cache only. If the power failed while
	// segments are removed, they could be gone and the plan lost.
	if err := l.fs.SyncDir(l.dir); err != nil {
		return err
	}
	s, f, err := l.execute(p)
	if err != nil {
		return err
	}
	rec.Reset = true
	l.opt.Logger.Warn("finished an interrupted reset of the log", "dir", l.dir, "index", p.Index)
	l.begin(s, f)
	l.last, l.lastTerm = p.Index, p.Term
	return nil
}

// begin makes s the only segment.
func (l *Log) begin(s *segment, f vfs.File) {
	l.segs, l.tail, l.active = []*segment{s}, s, f
	l.syncedTo, l.zeroedTo = headerSize, headerSize
}

// load opens the segments in the folder, or creates the first one.
func (l *Log) load(rec *Recovery) error {
	found, err := l.syncExisting()
	if err == nil {
		err = unlock(found, l.opt.Keys)
	}
	if err != nil {
		return err
	}
	if n := len(found); n > 0 && l.unfinished(found) {
		last := found[n-1]
		if err := l.removeFile(last.name); err != nil {
			return err
		}
		rec.Removed = last.name
		l.opt.Logger.Warn("removed a new log segment that a crash had left unfinished", "file", last.name)
		found = found[:n-1]
	}
	if len(found) == 0 {
		if l.opt.Committed > 0 {
			return &DamageError{File: fileName(l.dir, 1), FirstLost: 1, LastLost: l.opt.Committed, Err: errMissing}
		}
		s, f, err := l.create(1, 0, nil)
		if err != nil {
			return err
		}
		l.begin(s, f)
		return nil
	}
	p, err := l.splitAtDamage(found)
	if err != nil {
		return err
	}
	found = p.kept
	l.rest.note(p.before, p.after)
	for i, c := range found {
		s := &segment{Header: c.Header, name: c.name, aead: c.aead, end: headerSize, last: c.First - 1}
		if i+1 < len(found) {
			next := found[i+1]
			s.end, s.last, s.sealed = next.PrevEnd, next.First-1, true
		}
		l.segs = append(l.segs, s)
	}
	l.tail = l.segs[len(l.segs)-1]
	return l.recover(rec, p.damage)
}

// recover scans the last segment and truncates it at a torn write. If damage is not nil, the
// segment had successors which do not continue it. Then the log ends here.
func (l *Log) recover(rec *Recovery, damage *DamageError) error {
	s := l.tail
	f, err := l.fs.OpenWrite(s.name)
	if err != nil {
		return err
	}
	l.active = f
	if err := syncAndDropCache(f); err != nil {
		return err
	}
	size, err := f.Size()
	if err != nil {
		return err
	}
	w := newWindow(f, size)
	sc, err := w.scan(&s.Header)
	if err == nil && l.opt.TruncateAtDamage {
		sc, err = l.passGaps(w, sc)
	}
	if err != nil {
		return err
	}
	s.end, s.last = sc.end, sc.last
	l.last, l.lastTerm = sc.last, sc.term
	l.syncedTo, l.zeroedTo = sc.end, size
	if damage != nil {
		return l.endAtDamage(rec, damage, sc)
	}
	if sc.bad == nil {
		return nil
	}
	synced, seen, err := w.proof(&s.Header, sc.end, sc.last+1)
	if err != nil {
		return err
	}
	if synced || sc.last < l.opt.Committed || errors.Is(sc.bad, errOrder) || errors.Is(sc.bad, errUnreadable) {
		damage = &DamageError{
			File:      s.name,
			Offset:    sc.end,
			FirstLost: sc.last + 1,
			LastLost:  max(seen, l.opt.Committed),
			Err:       sc.bad,
		}
		if !l.opt.TruncateAtDamage {
			return damage
		}
		return l.endAtDamage(rec, damage, sc)
	}
	rec.TornFile, rec.TornOffset, rec.TornBytes, rec.TornErr = s.name, sc.end, size-sc.end, sc.bad
	l.opt.Logger.Warn("truncated the log at a torn write, which was never acknowledged",
		"file", s.name, "offset", sc.end, "bytes", size-sc.end, "found", sc.bad)
	return l.truncateFile(sc.end)
}

// syncExisting makes durable what a killed process may have left in the caches of the operating
// system: the names in the folder, and the last segment, from which the log continues. Then it
// lists the segments.
func (l *Log) syncExisting() ([]candidate, error) {
	if err := l.fs.SyncDir(l.dir); err != nil {
		return nil, err
	}
	names, err := l.fs.ReadDir(l.dir)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Backward(names) { // sorted by name, and so by index
		if _, ok := parseName(name); !ok {
			continue
		}
		f, err := l.fs.OpenWrite(l.path(name))
		if err != nil {
			return nil, err
		}
		if err := errors.Join(syncAndDropCache(f), f.Close()); err != nil {
			return nil, err
		}
		break
	}
	return list(l.fs, l.dir)
}

// syncAndDropCache makes unsynced bytes durable, or returns an error. Then it drops the cache, so
// that pages which a failed sync lost are read as they are on the disk.
func syncAndDropCache(f vfs.File) error {
	if err := f.Sync(); err != nil {
		return err
	}
	return f.DropCache()
}

// candidate is a segment file in the folder.
type candidate struct {
	Header
	name  string
	first uint64 // from the name
	size  int64
	aead  cipher.AEAD // see unlock
	bad   error       // fault of the header
	empty bool        // only zeros follow the header; set only if the header is bad
}

// list returns the segment files of a folder by index, with their headers. It changes nothing.
func list(fs vfs.FS, dir string) ([]candidate, error) {
	names, err := fs.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var found []candidate
	for _, name := range names {
		first, ok := parseName(name)
		if !ok {
			continue
		}
		c := candidate{name: filepath.Join(dir, name), first: first}
		if err := c.read(fs); err != nil {
			return nil, err
		}
		found = append(found, c)
	}
	slices.SortFunc(found, func(a, b candidate) int { return cmp.Compare(a.first, b.first) })
	return found, nil
}

func (c *candidate) read(fs vfs.FS) (err error) {
	f, err := fs.Open(c.name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if c.size, err = f.Size(); err != nil {
		return err
	}
	b := make([]byte, headerSize)
	n, err := (&blocks{f: f}).ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, errUnreadable) {
		return err
	}
	c.Header, c.bad = decodeHeader(b[:n])
	if errors.Is(err, errUnreadable) {
		c.bad = err
	} else if c.bad == nil && c.First != c.first {
		c.bad = fmt.Errorf("its header says that it begins with entry %d", c.First)
	}
	if c.bad != nil {
		c.empty, err = newWindow(f, c.size).zeroFrom(headerSize)
		return err
	}
	return nil
}

// unfinished reports whether a crash interrupted the creation of the last file. Then its header is
// torn, nothing follows the header, and no entry can have been in it. A predecessor, or the name of
// the very first segment, must show where the log continues.
func (l *Log) unfinished(found []candidate) bool {
	c := found[len(found)-1]
	if c.bad == nil || !c.empty || c.newer() || l.opt.Committed >= c.first {
		return false
	}
	return len(found) > 1 || c.first == 1
}

// newer reports whether a newer kingbus wrote the file. Then its header is not damaged.
func (c *candidate) newer() bool { return errors.Is(c.bad, ErrVersion) || errors.Is(c.bad, errFlags) }

// checkChain finds segments that are missing, exchanged, shortened or unreadable. sound is how many
// segments, counted from the first, are certainly right according to the headers.
func checkChain(found []candidate, committed uint64) (sound int, err error) {
	lastLost := max(committed, found[len(found)-1].first)
	for i := range found {
		c := &found[i]
		if c.newer() {
			return i, fmt.Errorf("%s: %w", c.name, c.bad)
		}
		if c.bad != nil {
			return i, &DamageError{File: c.name, FirstLost: c.first, LastLost: lastLost, Err: c.bad}
		}
		if i == 0 {
			continue
		}
		prev := &found[i-1]
		damage := &DamageError{File: prev.name, FirstLost: prev.first, LastLost: lastLost}
		sound := i
		switch {
		case c.PrevFirst > prev.First: // c.PrevFirst is not in the folder
			damage.File = fileName(filepath.Dir(c.name), c.PrevFirst)
			damage.FirstLost, damage.Err = c.PrevFirst, errMissing
		case c.PrevFirst < prev.First || c.PrevID != prev.ID || c.PrevTerm < prev.PrevTerm:
			damage.Err = errChain
			if !contradicted(found[i:]) { // either of the two may be the wrong one
				sound--
			}
		case c.PrevEnd < headerSize || c.PrevEnd > prev.size:
			damage.Offset = prev.size
			damage.Err = fmt.Errorf("%w: it has %d bytes instead of %d", errShort, prev.size, c.PrevEnd)
		default:
			continue
		}
		return sound, damage
	}
	return len(found), nil
}

// contradicted reports whether the second segment, too, says that another one belongs in the place
// of the first.
func contradicted(found []candidate) bool {
	return len(found) > 1 && found[1].bad == nil && found[1].PrevFirst == found[0].First &&
		found[1].PrevID != found[0].ID
}
