package segment

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"kingbus/internal/raftlog/vfs"
)

// split divides the segments in the folder. Only kept belongs to the log.
type split struct {
	before, kept, after []candidate
	damage              *DamageError // why after is not kept; nil if the log has its end
}

// splitAtDamage returns the segments that belong to the log. With Options.TruncateAtDamage it also
// returns the others, which must be removed. It changes nothing.
func (l *Log) splitAtDamage(all []candidate) (split, error) {
	p := split{kept: all}
	for {
		sound, err := checkChain(p.kept, l.opt.Committed)
		if err == nil || !l.opt.TruncateAtDamage || !errors.As(err, &p.damage) {
			return p, err
		}
		for i := range all {
			if c := &all[i]; c.newer() { // it is after the damage, but may not be removed
				return p, fmt.Errorf("%s: %w", c.name, c.bad)
			}
		}
		next := max(sound, 1) // the first segment that may not continue those before it
		for next < len(p.kept) && p.kept[next].bad != nil {
			next++
		}
		if next < len(p.kept) && p.kept[next].first <= l.opt.Keep+1 {
			l.opt.Logger.Error("ignored the beginning of the log, because the log is corrupted after it",
				"found", err, "first_entry", p.kept[next].first)
			p.before, p.kept, p.damage = all[:len(all)-len(p.kept)+next], p.kept[next:], nil
			continue
		}
		if sound == 0 {
			return p, err
		}
		p.kept, p.after = p.kept[:sound], p.kept[sound:]
		return p, nil
	}
}

// rest is what the folder of a damaged log holds besides the log. It stays on the disk until
// DropDamaged or the next write, so that another attempt to open the log finds everything.
type rest struct {
	before []string // paths of the segments before the log, oldest first; see Options.Keep
	tail   bool     // the file of the last segment continues after the end
	gaps   bool     // the last segment has damaged entries that stay; see Options.Keep
	after  []string // paths of the segments after that one, oldest first
}

// note records segments that do not belong to the log.
func (r *rest) note(before, after []candidate) {
	for _, c := range before {
		r.before = append(r.before, c.name)
	}
	for _, c := range after {
		r.after = append(r.after, c.name)
	}
}

// passGaps continues the scan of the last segment after damaged entries up to Options.Keep, which the
// caller does not need, or after all with Options.Gaps.
func (l *Log) passGaps(w *window, sc scanned) (scanned, error) {
	h := &l.tail.Header
	for sc.bad != nil && !errors.Is(sc.bad, errFlags) && (sc.last < l.opt.Keep || l.opt.Gaps) {
		next, at, ok, err := w.search(h, sc.end+1, sc.last+2, nil)
		if err != nil {
			return sc, err
		}
		after := scanned{end: at, last: next.index - 1, term: next.term}
		if !ok || after.last > l.opt.Keep && !l.opt.Gaps {
			if sc.last >= l.opt.Keep || l.opt.KeepTerm == 0 {
				return sc, nil
			}
			// The log ends with the entry Keep, which is damaged, too. A later entry is in its successor's place.
			after.last, after.term = l.opt.Keep, l.opt.KeepTerm
			if !ok {
				after.end = w.size
			}
		}
		l.opt.Logger.Error("passed over corrupted entries of the log", "file", l.tail.name, "offset", sc.end,
			"found", sc.bad, "first", sc.last+1, "last", after.last)
		l.rest.gaps = true
		if sc, err = w.scanOn(h, after); err != nil {
			return sc, err
		}
	}
	return sc, nil
}

// endAtDamage ends the log where the scan of its last segment ended. It changes no file.
func (l *Log) endAtDamage(rec *Recovery, damage *DamageError, sc scanned) error {
	if sc.bad != nil {
		damage.File, damage.Offset, damage.Err = l.tail.name, sc.end, sc.bad
		if errors.Is(sc.bad, errFlags) { // a newer kingbus wrote it
			damage.FirstLost = sc.last + 1
			return damage
		}
	}
	l.rest.tail = sc.bad != nil
	l.reportLoss(rec, damage)
	return nil
}

// reportLoss records and logs damage at which the log ends.
func (l *Log) reportLoss(rec *Recovery, damage *DamageError) {
	damage.Truncated, damage.FirstLost = true, l.last+1
	rec.Damage = damage
	l.opt.Logger.Error("the log ends at corruption; entries that had been synced are lost",
		"file", damage.File, "offset", damage.Offset, "found", damage.Err,
		"first_lost", damage.FirstLost, "last_lost", damage.LastLost)
}

// EndBefore ends the log before a damaged entry in a sealed segment, which Open did not read. Like
// Open with Options.TruncateAtDamage, it changes no file: see DropDamaged. Everything that was appended
// must be synced.
func (l *Log) EndBefore(index uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.poison != nil {
		return l.poison
	}
	if first := l.FirstIndex(); index < first || index > l.last {
		return fmt.Errorf("end the log before entry %d: %w: it has %d to %d", index, ErrRange, first, l.last)
	}
	end, term, err := l.endOf(index - 1)
	if err != nil {
		return fmt.Errorf("end the log before entry %d: %w", index, err)
	}
	removed, err := l.publishTruncation(index-1, end, term)
	if err != nil {
		return err
	}
	var after []string
	for _, s := range removed {
		after = append(after, s.name)
	}
	l.rest.tail, l.rest.after = true, append(after, l.rest.after...)
	l.dirty, l.syncedTo, l.zeroedTo = false, end, end
	if len(removed) == 0 {
		return nil
	}
	err = l.active.Close()
	l.active = nil
	if err == nil {
		l.active, err = l.fs.OpenWrite(l.tail.name)
	}
	if err != nil {
		return l.fail(err)
	}
	return nil
}

// DamagedFiles returns the paths of the files that DropDamaged changes or removes.
func (l *Log) DamagedFiles() []string {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	var tail []string
	if l.rest.tail {
		tail = []string{l.tail.name}
	}
	return slices.Concat(l.rest.before, tail, l.rest.after)
}

// damagedSuffix follows the name of a segment in the name of its copy.
const damagedSuffix = ".damaged"

// DropDamaged removes what does not belong to a damaged log from the disk, durably. With keep, the
// damaged segments stay in the folder under other names, which it returns. If there is no space for
// that, the error wraps ErrNoSpace, and nothing has changed.
//
// The steps, each durable before the next one:
//
//  1. With keep, copy the last segment of the log.
//  2. Truncate that segment at the end of the log.
//  3. Remove the segments after it, oldest first. With keep, rename them.
//  4. Do the same with the segments before the log.
//  5. If damaged entries stay in the last segment, begin another one. Open does not read this one
//     then.
//
// So the log looks sound only after the last step. Until then, the tail is damaged or shorter than
// its successor says, or the successor is missing. Open finds that, and ends the log in the same
// place.
//
// If the newest segment were removed first, a crash could leave the oldest. If only its successors
// had contradicted it, it would now seem to continue the tail. If its header is bad, it would be
// taken for a new segment that was never used.
func (l *Log) DropDamaged(keep bool) (kept []string, err error) {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.poison != nil {
		return nil, l.poison
	}
	if l.isClosed() {
		return nil, ErrClosed
	}
	return l.dropRest(keep)
}

// dropRest is DropDamaged for callers that hold writeMu.
func (l *Log) dropRest(keep bool) (kept []string, err error) {
	if l.rest.tail {
		if keep {
			name, err := l.copyDamaged(l.tail.name)
			if err != nil {
				return nil, err
			}
			kept = append(kept, name)
		}
		if err := l.truncateFile(l.tail.end); err != nil {
			return kept, l.fail(err)
		}
		l.rest.tail = false
	}
	for _, name := range slices.Concat(l.rest.after, l.rest.before) {
		if !keep {
			if err := l.removeFile(name); err != nil {
				return nil, l.fail(err)
			}
			continue
		}
		to, err := damagedName(l.fs, name)
		if err == nil {
			err = l.fs.Rename(name, to)
		}
		if err == nil {
			err = l.fs.SyncDir(l.dir)
		}
		if err != nil {
			return kept, l.fail(err)
		}
		kept = append(kept, to)
	}
	if l.rest.gaps && l.tail.end > headerSize {
		if err := l.seal(); err != nil {
			return kept, err
		}
	}
	l.rest = rest{}
	return kept, nil
}

// SetAside renames all segments of a log that is not open, so that Open begins an empty one. Use it
// if Open finds no sound segment.
func SetAside(fs vfs.FS, dir string) (kept []string, err error) {
	names, err := fs.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if _, ok := parseName(name); !ok && name != resetName {
			continue
		}
		to, err := damagedName(fs, filepath.Join(dir, name))
		if err == nil {
			err = fs.Rename(filepath.Join(dir, name), to)
		}
		if err != nil {
			return kept, err
		}
		kept = append(kept, to)
	}
	return kept, fs.SyncDir(dir)
}

// damagedName returns an unused name for the copy of a segment.
func damagedName(fs vfs.FS, segment string) (string, error) {
	names, err := fs.ReadDir(filepath.Dir(segment))
	if err != nil {
		return "", err
	}
	name := segment + damagedSuffix
	for n := 2; slices.Contains(names, filepath.Base(name)); n++ {
		name = fmt.Sprintf("%s%s.%d", segment, damagedSuffix, n)
	}
	return name, nil
}

// copyDamaged copies a segment, durably, and returns the name of the copy. After a crash, the copy is
// complete or missing.
func (l *Log) copyDamaged(segment string) (name string, err error) {
	defer func() {
		if vfs.IsFull(err) {
			err = fmt.Errorf("%w: %w", ErrNoSpace, err)
		}
		if err != nil {
			err = fmt.Errorf("copy the corrupted segment %s: %w", segment, err)
		}
	}()
	if name, err = damagedName(l.fs, segment); err != nil {
		return "", err
	}
	tmp := segment + ".tmp"
	if err := l.removeFile(tmp); err != nil { // left by a crash
		return "", err
	}
	out, err := l.fs.Create(tmp)
	if err != nil {
		return "", err
	}
	err = copyReadable(out, l.active)
	if err == nil {
		err = out.Sync()
	}
	cerr := out.Close()
	if err == nil {
		err = cerr
	}
	if err != nil {
		_ = l.fs.Remove(tmp) // the next call removes a leftover
		return "", err
	}
	if err := l.fs.Rename(tmp, name); err != nil {
		return "", err
	}
	return name, l.fs.SyncDir(l.dir)
}

// copyReadable copies a file. Blocks that the disk cannot read become zeros.
func copyReadable(out, in vfs.File) error {
	size, err := in.Size()
	if err != nil {
		return err
	}
	r, b := blocks{f: in}, make([]byte, windowSize)
	for off := int64(0); off < size; {
		n, err := r.ReadAt(b[:min(windowSize, size-off)], off)
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, errUnreadable) {
			return err
		}
		if _, err := out.WriteAt(b[:n], off); err != nil {
			return err
		}
		off += int64(n)
		if errors.Is(err, errUnreadable) {
			off += blockSize
		}
	}
	return out.Truncate(size) // the last block may be missing
}
