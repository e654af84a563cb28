package series

import (
	"math"
	"slices"
	"sort"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// pointDistance is the least distance between two points, in bytes.
const pointDistance = 256 << 10

// point is a boundary at which reading can begin. It describes the transactions up to the next point, so that a
// search for a time or a GTID reads only the part that has its target.
type point struct {
	pos    uint32
	added  gtid.Set
	newest time.Time // in the file so far
	last   time.Time // of the transaction that has ended last
}

// add records an event, and reports whether a new point follows it. A server cannot send from beyond 4 GiB.
func (f *file) add(e binlog.Effect, event []byte, end uint64) (bool, error) {
	p := &f.points[len(f.points)-1]
	if e.Began || e.Header.Type.IsGTID() {
		var err error
		if f.openTime, err = binlog.CommitTime(e.Header, event, f.description.Checksum); err != nil {
			return false, err
		}
		if f.first.IsZero() {
			f.first = f.openTime
		}
		if f.openTime.After(f.newest) {
			f.newest, p.newest = f.openTime, f.openTime
		}
	}
	if !e.Boundary {
		return false, nil
	}
	if e.Ended {
		p.last = f.openTime
		p.added.Add(e.GTID)
		f.added.Add(e.GTID)
	}
	// A server leaves the first events out of a dump that begins after them.
	if t := e.Header.Type; event != nil && end <= math.MaxUint32 && t != binlog.TypeFormatDescription &&
		t != binlog.TypeMariaStartEncryption {
		f.mark = mark{f, uint32(end) - e.Header.Length, append(f.mark.data[:0], event[:min(len(event), markSize)]...)}
	}
	f.end, f.closed = end, e.Header.Type == binlog.TypeRotate || e.Header.Type == binlog.TypeStop
	if end < uint64(p.pos)+pointDistance || end > math.MaxUint32 {
		return false, nil
	}
	f.points = append(f.points, point{pos: uint32(end), newest: f.newest, last: p.last})
	return true, nil
}

// pointAt returns the last point at or before a position of a verified file.
func (f *file) pointAt(pos uint64) uint32 {
	after := sort.Search(len(f.points), func(k int) bool { return uint64(f.points[k].pos) > pos })
	return f.points[max(after-1, 0)].pos
}

// skip returns the first point of a verified file that may have a target, or else the last one. It also returns the
// points before that one.
func (f *file) skip(mayHave func(point) bool) (pos uint64, skipped []point) {
	i := slices.IndexFunc(f.points, mayHave)
	if i < 0 {
		i = len(f.points) - 1
	}
	return uint64(f.points[i].pos), f.points[:i]
}
