package stream

import (
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// File is one binlog file as Status shows it.
type File struct {
	Name string `json:"name"`
	// Size is in bytes, with the magic number. The current file counts up to the last boundary.
	Size uint64 `json:"size"`
	// Created and Written are the timestamps of the file's first and newest event, in Unix seconds.
	Created uint32 `json:"created"`
	Written uint32 `json:"written"`
	// Ended is when the file ended, by kingbus's clock, in Unix seconds. 0: it is the current file.
	Ended int64 `json:"ended,omitempty"`
	// Archived reports that the file is only in the archive. No file of a stream is.
	Archived bool `json:"archived,omitempty"`
	// Writer is the UUID of the server that wrote the file, if that is known.
	Writer string `json:"-"`
	// SourceName is the name of the file at that server, if that is known.
	SourceName string `json:"-"`
}

// Period has the times of a binlog file, as in File. Each one may be zero.
type Period struct{ Created, Written, Ended time.Time }

// Events returns the times of the first and the last event that lists of files show. After a change of the source, a
// file begins with the header of the new source's file, which can be much older. So no time is earlier than the last
// event of the previous file. That event can have a wrong time, and so counts only up to the end of its file.
func (p Period) Events(previous Period) (first, last time.Time) {
	if p.Created.IsZero() {
		return p.Created, p.Written
	}
	began := slices.MinFunc([]time.Time{previous.Written, previous.Ended}, time.Time.Compare)
	return slices.MaxFunc([]time.Time{p.Created, began}, time.Time.Compare),
		slices.MaxFunc([]time.Time{p.Written, began}, time.Time.Compare)
}

// Files lists binlog files, oldest first.
type Files []File

// Index returns the index of a file, or -1.
func (f Files) Index(name string) int {
	return slices.IndexFunc(f, func(file File) bool { return file.Name == name })
}

// From returns the index of the first file that is not older than the named one, or -1 for no name or no
// files. A file that is not there was removed, so all others are newer.
func (f Files) From(name string) int {
	if name == "" || len(f) == 0 {
		return -1
	}
	return max(0, f.Index(name))
}

// OnDisk returns the files without those that are only in the archive.
func (f Files) OnDisk() Files {
	return f[max(0, slices.IndexFunc(f, func(file File) bool { return !file.Archived })):]
}

// Bytes returns the total size of the files.
func (f Files) Bytes() (total uint64) {
	for _, file := range f {
		total += file.Size
	}
	return total
}

// After returns the size of the binlog after a position. It returns 0 if the file is not in the list.
func (f Files) After(at binlog.Position) uint64 {
	i := f.Index(at.File)
	if i < 0 {
		return 0
	}
	return f[i:].Bytes() - min(at.Pos, f[i].Size)
}

// list returns the files as Status shows them. now is the time by kingbus's clock.
//
// The leader that ended a file may have had a wrong clock. So an end counts only if it is not in the
// future, and not before the end of an older file. Any other file ended, at the latest, when the
// next one did. Files from before format 4 have no such time. For them, the newest timestamp
// counts, as it did then.
func (s *state) list(now time.Time) Files {
	if len(s.files) == 0 {
		return nil
	}
	out := make(Files, len(s.files))
	last := int64(1)
	for i, f := range s.files {
		out[i] = File{
			Name: f.name, Size: f.size, Created: f.created, Written: f.written,
			Writer: s.writer(&f), SourceName: f.sourceName,
		}
		ended := f.ended
		if ended == 0 {
			ended = int64(f.written)
		}
		if ended >= last && ended <= now.Unix() && i < len(s.files)-1 {
			out[i].Ended, last = ended, ended
		}
	}
	next := now.Unix()
	for i := len(out) - 2; i >= 0; i-- {
		if out[i].Ended == 0 {
			out[i].Ended = next
		}
		next = out[i].Ended
	}
	return out
}

// Oldest returns the name of the oldest file, or "" if there is none.
func (s *Stream) Oldest() string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if len(s.state.files) == 0 {
		return ""
	}
	return s.state.files[0].name
}

// hasRestLocked returns nil if the files of a history have all transactions that are not in have. Errors:
// ErrNotYet if there is no file yet, *PurgedError, ErrPurgedAway.
//
// A node with a full disk removes purged files before it applies the purge, and until then its state
// lists them. ErrPurgedAway means that a transaction was in such a file. The replica comes back
// later, or finds the transaction on another node.
func (s *Stream) hasRestLocked(n int, have gtid.Set) error {
	st := s.state.part(n)
	if len(st.files) == 0 {
		return s.state.noFiles(n)
	}
	if !have.ContainsSet(st.purged) {
		return &PurgedError{Missing: st.purged.Subtract(have)}
	}
	first := s.node.FirstIndex()
	for _, f := range st.files {
		if f.first >= first {
			break
		}
		if !have.ContainsSet(f.added) {
			return ErrPurgedAway
		}
	}
	return nil
}
