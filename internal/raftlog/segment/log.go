package segment

import (
	"crypto/cipher"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/vfs"
)

// Entry is an entry of the Raft log as it is stored.
type Entry struct {
	Index, Term uint64
	Type        uint8
	Data        []byte // the Raft entry's own data, at most MaxData bytes
	Payload     []byte // the binlog bytes that belong to the entry, at most MaxPayload
	// Sum is the CRC32C of Payload if Summed is set. Append then does not compute it, and a payload
	// that changed in memory since the sum was made is detected on reading. Readers leave both
	// zero.
	Sum    uint32
	Summed bool
}

// Location says where an entry is stored. It stays valid while the entry is in the log, also
// across restarts.
type Location struct {
	Segment uint64 // first index of the segment, which names the file
	Offset  int64  // of the record in the file, in bytes
}

// Options configure Open. The zero value suits a new log.
type Options struct {
	// SegmentBytes is the size at which a segment is sealed and the next one begins; 0 means
	// 64 MiB. A single entry may exceed it.
	SegmentBytes int64
	// Committed is the commit index that the caller has persisted; 0 means unknown. If entries up
	// to it are missing, Open reports damage. So never persist a commit index above the last entry
	// that this log has synced.
	Committed uint64
	// TruncateAtDamage makes Open keep the sound beginning of a damaged log instead of failing. The
	// log ends at the damage, and Recovery.Damage reports what was lost. The files stay as they are
	// until DropDamaged or the first Append. So the next Open finds the same damage. Open still
	// fails if no sound beginning exists, or if a newer kingbus wrote what is there.
	//
	// Other nodes may rely on the lost entries if this node has acknowledged them. So the caller
	// must fetch them before it takes part in the group again. Once the files are truncated, the
	// log looks sound, and at most Committed shows that entries are missing. So the caller must
	// record durably that it will fetch them before it calls DropDamaged or Append.
	TruncateAtDamage bool
	// Keep is an entry whose state the caller has. With TruncateAtDamage, if the log is damaged at
	// or before this entry, Open looks for a sound part of the log that begins at or before the
	// next entry, and drops what is before that part. But damaged entries in the last segment stay, and
	// their neighbours, too.
	Keep uint64
	// KeepTerm is the term of the entry Keep. With it, the log does not end before that entry, even if the
	// entry itself and its successor are damaged in the last segment. Then the log ends with it.
	KeepTerm uint64
	// Gaps makes Open with TruncateAtDamage pass over damaged entries in the last segment, as if it was
	// sealed. Readers find them, and Repair can replace them.
	Gaps bool
	// Keys encrypts all entries that are appended, with the key that is current then. It may be nil. If it
	// lacks the key of a segment, the error of Open wraps datakey.ErrKey.
	Keys *datakey.Ring
	// Logger receives messages about repairs. Nil discards them.
	Logger *slog.Logger
}

const (
	defaultSegmentBytes = 64 << 20
	lockName            = "LOCK"
	resetName           = "reset"
	maxIdle             = 16 // number of files that stay open for reading without a reader
)

// Info describes a segment.
type Info struct {
	First, Last uint64 // indexes; Last is First-1 if the segment is empty
	Bytes       int64  // up to the end of the last record
	Created     time.Time
	Sealed      bool
	Encrypted   bool
	File        string // path
}

// Stats describe a Log.
type Stats struct {
	Bytes     int64  // of all segments, up to their last record
	OpenFiles int    // file descriptors held
	Appended  uint64 // entries appended since Open
}

// Log is a log of entries in a folder. All methods may be called from any goroutine. Append, Sync,
// ResetTo and Repair exclude one another.
//
// The locks are taken in this order: dropMu, writeMu, mu. No disk is written or synced under mu.
type Log struct {
	fs   vfs.FS
	dir  string
	opt  Options
	lock io.Closer

	dropMu    sync.Mutex // held while old segments are removed, and by Repair, which needs them
	unremoved []string   // dropped files that could not be removed yet, oldest first

	writeMu  sync.Mutex // held by every call that writes
	poison   error      // first failure of a write or sync
	active   vfs.File   // of the last segment, for writing; nil after a failure to open it again
	dirty    bool       // written and not synced
	syncedTo int64      // offset up to which the active file is synced
	zeroedTo int64      // offset up to which the active file is allocated, with zeros after the last record
	proven   proven     // the end of the last record whose header Repair has written
	rest     rest       // what the folder of a damaged log holds besides the log
	scratch  []byte     // of Append: record headers and small payloads
	bufs     [][]byte   // scratch of Append
	crypter  crypter    // of Append

	// truncations counts truncations and resets. It is raised under mu, before bytes vanish.
	// Readers load it without mu.
	truncations atomic.Uint64

	lastReader  atomic.Pointer[Reader] // the one that has read a file last
	prefetching atomic.Bool            // only one Reader may prefetch at a time, which bounds the memory

	mu       sync.Mutex
	segs     []*segment // never empty before Close; the last one is active
	tail     *segment   // the active segment; tail, its fields, last and lastTerm change only under writeMu and mu
	last     uint64
	lastTerm uint64
	idle     []*segment // have an open file and no reader; the longest idle comes first
	readers  int        // references to segments
	resets   uint64     // a Reader from before the last reset is invalid, also in a dropped segment
	closed   bool
	appended uint64 // entries appended since Open
	written  uint64 // bytes of their records
}

// segment is a file of the log. Log.mu guards all fields after the header.
type segment struct {
	Header
	name string
	aead cipher.AEAD // nil if it is not encrypted; it never changes

	end         int64   // offset after the last record
	last        uint64  // First-1 if empty
	sealed      bool    // has a successor, so end and last are final unless the tail is truncated
	gone        bool    // no longer in the log, or about to be removed by a reset
	truncatedAt []int64 // offset of every truncation; 0 if the whole segment was removed

	file vfs.File // for reading, opened on demand
	refs int      // readers that use file
}

// FirstIndex returns the index of the first entry, or the index that the first entry will get.
func (l *Log) FirstIndex() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return 0
	}
	return l.segs[0].First
}

// LastIndex returns the index of the last entry, or FirstIndex-1 if the log is empty.
func (l *Log) LastIndex() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// Prev returns index and term of the entry before the first: the last one that was dropped, or the
// arguments of ResetTo. The term is 0 if no such entry existed.
func (l *Log) Prev() (index, term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return 0, 0
	}
	return l.segs[0].First - 1, l.segs[0].PrevTerm
}

// Segments returns all segments, oldest first.
func (l *Log) Segments() []Info {
	l.mu.Lock()
	defer l.mu.Unlock()
	infos := make([]Info, len(l.segs))
	for i, s := range l.segs {
		infos[i] = Info{
			First:     s.First,
			Last:      s.last,
			Bytes:     s.end,
			Created:   time.Unix(0, s.Created),
			Sealed:    s.sealed,
			Encrypted: s.Key != 0,
			File:      s.name,
		}
	}
	return infos
}

// Stats returns the current Stats.
func (l *Log) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	st := Stats{Appended: l.appended}
	for _, s := range l.segs {
		st.Bytes += s.end
		if s.file != nil {
			st.OpenFiles++
		}
	}
	if !l.closed {
		st.OpenFiles++
	}
	return st
}

// Written returns how many bytes of records were appended since Open.
func (l *Log) Written() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.written
}

// BytesAfter estimates how many bytes of records follow the entry index, for progress reports. In
// the segment that holds the entry, it assumes that all entries have the same size.
func (l *Log) BytesAfter(index uint64) (n int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range slices.Backward(l.segs) {
		size := s.end - headerSize
		if index < s.First {
			n += size
			continue
		}
		if index < s.last {
			n += int64(float64(size) * float64(s.last-index) / float64(s.last-s.First+1))
		}
		break
	}
	return n
}

// Close releases the folder. It does not sync: entries after the last Sync may be lost, as after a
// crash. If Readers are still open, it returns an error; their Next then fails, and their Close
// closes the files they hold. A second Close does nothing.
func (l *Log) Close() error {
	l.dropMu.Lock()
	defer l.dropMu.Unlock()
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	l.truncations.Add(1) // so that readers notice
	var errs []error
	for _, s := range l.segs {
		if s.refs == 0 && s.file != nil {
			errs = append(errs, s.file.Close())
			s.file = nil
		}
		s.gone = true
	}
	if l.readers > 0 {
		errs = append(errs, fmt.Errorf("segment: log closed while %d readers are open", l.readers))
	}
	l.segs, l.idle = nil, nil
	if l.active != nil {
		errs = append(errs, l.active.Close())
	}
	errs = append(errs, l.lock.Close())
	return errors.Join(errs...)
}

// acquire returns the file of s for a reader, which must release it. The caller holds mu.
func (l *Log) acquire(s *segment) (vfs.File, error) {
	if s.gone {
		return nil, ErrDropped
	}
	if s.file == nil {
		f, err := l.fs.Open(s.name)
		if err != nil {
			return nil, err
		}
		s.file = f
	} else if s.refs == 0 {
		l.dropIdle(s)
	}
	s.refs++
	l.readers++
	return s.file, nil
}

// release ends the use of a file that acquire returned. The caller holds mu.
func (l *Log) release(s *segment) {
	s.refs--
	l.readers--
	if s.refs > 0 {
		return
	}
	l.idle = append(l.idle, s)
	if s.gone {
		l.closeIdle(s)
	} else if len(l.idle) > maxIdle {
		l.closeIdle(l.idle[0])
	}
}

func (l *Log) dropIdle(s *segment) {
	for i, other := range l.idle {
		if other == s {
			l.idle = append(l.idle[:i], l.idle[i+1:]...)
			return
		}
	}
}

// closeIdle closes the file of a segment without readers. The file was only read, so an error of
// Close does not matter.
func (l *Log) closeIdle(s *segment) {
	l.dropIdle(s)
	if s.file != nil {
		_ = s.file.Close()
		s.file = nil
	}
}

// retire marks a segment as gone, so that no reader can enter it. The caller holds mu.
func (l *Log) retire(s *segment) {
	s.gone = true
	if s.refs == 0 {
		l.closeIdle(s)
	}
}

// create makes the file of a segment that follows prev, or begins a log if prev is nil. The header
// and name of the file are durable when create returns, and the file is open for writing. The
// caller holds writeMu, or is Open. After an error, a file may be left over; the next Open removes
// or uses it.
func (l *Log) create(first, prevTerm uint64, prev *segment) (*segment, vfs.File, error) {
	s := &segment{
		Header: Header{
			Version:  Version,
			ID:       newID(),
			First:    first,
			PrevTerm: prevTerm,
			Created:  time.Now().UnixNano(),
			Key:      l.opt.Keys.Current(),
		},
		name: fileName(l.dir, first),
		end:  headerSize,
		last: first - 1,
	}
	if prev != nil {
		s.PrevFirst, s.PrevID, s.PrevEnd = prev.First, prev.ID, prev.end
	}
	var err error
	if s.aead, err = s.cipher(l.opt.Keys); err != nil {
		return nil, nil, err
	}
	f, err := l.fs.Create(s.name)
	if err != nil {
		return nil, nil, err
	}
	_, err = f.WriteAt(s.encode(), 0)
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = l.fs.SyncDir(l.dir)
	}
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return s, f, nil
}

// newID returns a random segment id. It is never 0.
func newID() uint64 {
	for {
		if id := rand.Uint64(); id != 0 {
			return id
		}
	}
}

func (l *Log) path(name string) string { return filepath.Join(l.dir, name) }
