package backups

import (
	"fmt"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	release "kingbus/internal/mysql/version"
)

// Replayable returns the inventory without the moments after an upgrade of the source, a Stop or a Change, that a
// backup cannot replay, and without those that need cold objects. Retention ignores these limits, because other ways
// lead from such a backup to those moments.
func (v Inventory) Replayable() Inventory {
	v.Backups = slices.Clone(v.Backups)
	for i := range v.Backups {
		v.Backups[i].leaveOutCold(v.cold)
	}
	for _, w := range v.writers {
		for i, b := range v.Backups {
			replayed := w.last == "" || !(binlog.Position{File: b.Position.File}).After(binlog.Position{File: w.last})
			if replayed && b.Server.Before(w.version) {
				v.Backups[i].end(w.after, fmt.Sprintf("it is of version %.40s, and %.40s has written the later binlog",
					b.Server.Version, w.version))
			}
		}
	}
	for _, s := range v.stops {
		for i, b := range v.Backups {
			if s.stops(b.Manifest) {
				v.Backups[i].end(s.Time, s.String())
			}
		}
	}
	if v.needs == nil {
		return v
	}
	for _, c := range v.needs.Changes {
		before := c.After
		for _, b := range v.Backups {
			if c.stops(b.Manifest) { // its data are from before the change
				before = latest(before, secondAfter(b.Committed))
			}
		}
		for i, b := range v.Backups {
			if c.stops(b.Manifest) {
				v.Backups[i].end(before, fmt.Sprintf("its replay can stop, because the source has got %s by %s UTC",
					c.Need, c.Seen.UTC().Format(time.DateTime)))
			}
		}
	}
	return v
}

// leaveOutCold removes the range of a backup that needs cold objects. file is Binlog.Cold.
func (j *Judged) leaveOutCold(file string) {
	switch {
	case j.Cold && (j.Alone || !j.Range.From.IsZero()):
		j.Range, j.Limit, j.Alone = Range{}, "it is in a cold storage class", false
	case file != "" && !j.Range.From.IsZero() &&
		!(binlog.Position{File: j.Position.File}).After(binlog.Position{File: file}):
		j.Range, j.Limit, j.Alone = Range{}, "it needs binlog that is in a cold storage class, up to "+file, true
	}
}

// end is limit for a time that may be too early. The moment of the backup itself needs no replay.
func (j *Judged) end(to time.Time, why string) {
	if !j.Range.From.IsZero() {
		j.limit(latest(j.Range.From, to.Truncate(time.Second)), why)
	}
}

// Handed is the Manifest.Method of a copy that the operator has made.
const Handed = "directory"

// Before reports whether a version is of a later release series than that of the server.
func (s Server) Before(other string) bool {
	have, v := release.Of(s.Version), release.Of(other)
	return s.Version != "" && v.MariaDB == have.MariaDB && !have.AtLeast(v.Major, v.Minor, 0)
}

// writer is a version that has written successive binlog files.
type writer struct {
	version string
	// after is the time of the last event before these files. last is the last of them, or "" for the present source.
	after time.Time
	last  string
}

// writers returns the versions in the order of their files.
func (in Binlog) writers() (all []writer) {
	var written time.Time
	add := func(version, file string) {
		if n := len(all); version != "" && (n == 0 || all[n-1].version != version) {
			all = append(all, writer{version: version, after: written})
		}
		if version != "" {
			all[len(all)-1].last = file
		}
	}
	for i := range in.Head {
		add(in.Head[i].Source.Version, in.Head[i].Name)
		written = latest(written, in.Head[i].Written)
	}
	add(in.Version, "")
	return all
}
