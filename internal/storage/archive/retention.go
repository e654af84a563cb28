package archive

import (
	"slices"
	"time"
)

// Retention limits what an archive keeps. Zero values set no limit.
type Retention struct {
	// Age is how long a file is kept after its end.
	Age time.Duration `json:"age,omitempty"`
	// Bytes is how much the archive keeps at least, as stored.
	Bytes uint64 `json:"bytes,omitempty"`
	// LongTerm keeps some backups beyond these limits.
	LongTerm LongTerm `json:"long_term,omitzero"`
}

// LongTerm is the number of months and of years whose first backup stays, without its binlog.
type LongTerm struct {
	Months int `json:"months,omitempty"`
	Years  int `json:"years,omitempty"`
}

// Longer returns the retention that keeps all that r or other keeps, limit by limit.
func (r Retention) Longer(other Retention) (longer Retention) {
	if r.Age > 0 && other.Age > 0 {
		longer.Age = max(r.Age, other.Age)
	}
	if r.Bytes > 0 && other.Bytes > 0 {
		longer.Bytes = max(r.Bytes, other.Bytes)
	}
	longer.LongTerm.Months = max(r.LongTerm.Months, other.LongTerm.Months)
	longer.LongTerm.Years = max(r.LongTerm.Years, other.LongTerm.Years)
	return longer
}

// Expired returns the oldest of the files, which can go. The newest whole file always stays.
func (r Retention) Expired(files []File, now time.Time) []File {
	if r.Age == 0 && r.Bytes == 0 {
		return nil
	}
	total, last := uint64(0), 0
	for i := range files {
		if !files[i].Open {
			total, last = total+uint64(files[i].StoredSize), i
		}
	}
	end, open := 0, false
	for ; end < last; end++ {
		f := &files[end]
		if f.Open {
			open = true
			continue
		}
		total -= uint64(f.StoredSize)
		old, surplus := r.Age > 0 && now.Sub(f.Ended) >= r.Age, r.Bytes > 0 && total >= r.Bytes
		if !old && !surplus {
			break
		}
	}
	if open {
		return slices.DeleteFunc(slices.Clone(files[:end]), func(f File) bool { return f.Open })
	}
	return files[:end:end]
}
