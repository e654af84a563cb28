package archive

import "time"

// Retention limits what an archive keeps. Zero values set no limit.
type Retention struct {
	// Age is how long a file is kept after its end.
	Age time.Duration
	// Bytes is how much the archive keeps at least, as stored.
	Bytes uint64
}

// Expired returns the oldest of the files, which can go. The newest whole file always stays.
func (r Retention) Expired(files []File, now time.Time) []File {
	var whole []File
	total := uint64(0)
	for _, f := range files {
		if !f.Open {
			whole = append(whole, f)
			total += uint64(f.StoredSize)
		}
	}
	for i, f := range whole {
		total -= uint64(f.StoredSize)
		old := r.Age > 0 && now.Sub(f.Ended) >= r.Age
		if surplus := r.Bytes > 0 && total >= r.Bytes; i == len(whole)-1 || !old && !surplus {
			return whole[:i]
		}
	}
	return nil
}
