package upload

import (
	"cmp"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/stream"
)

// Status describes the archive. Only the leader knows all of it, and reports it to the other nodes.
type Status struct {
	URL string `json:"url"`
	// Node is the node that writes into the archive.
	Node string `json:"node"`
	// Oldest and Newest are the oldest and the newest moment that can be restored, with a backup from
	// before it. They are missing if there is none. Newest stands still while the source sends nothing,
	// not even heartbeats.
	Oldest time.Time `json:"oldest,omitzero"`
	Newest time.Time `json:"newest,omitzero"`
	// BehindSeconds is how long ago the archive last had everything, and 0 if it has everything now.
	// BehindBytes is the size of the binlog that it lacks.
	BehindSeconds float64 `json:"behind_seconds"`
	BehindBytes   uint64  `json:"behind_bytes"`
	// Final means that the archive has everything, and records that it ends on purpose.
	Final bool `json:"final,omitempty"`
	// Files are the whole files in the archive, and Bytes is their size as stored.
	Files int    `json:"files"`
	Bytes uint64 `json:"bytes"`
	// HeldBytes is the size of the files that would have been removed from the nodes if the archive had
	// them. At HeldLimit, the oldest of them go.
	HeldBytes uint64 `json:"held_bytes"`
	HeldLimit uint64 `json:"held_limit"`
	// MissingFiles is the number of binlog files that the archive will never have. Missing has the newest
	// gaps between its files.
	MissingFiles int           `json:"missing_files"`
	Missing      []inspect.Gap `json:"missing,omitempty"`
	// Backups is missing until the leader has listed them, and if it runs an older version.
	Backups *backups.Summary `json:"backups,omitempty"`
	// Incomplete is there if the archive has lost objects.
	Incomplete *Incomplete `json:"incomplete,omitempty"`
	// Expiring is there while a shorter retention waits to remove files.
	Expiring *Expiring `json:"expiring,omitempty"`
	// Encrypted reports whether new files are encrypted.
	Encrypted bool `json:"encrypted"`
	// Keys are the last eight characters of the public keys for which they are encrypted.
	Keys []string `json:"keys,omitempty"`
	// Locked describes the files for which no node has a private key.
	Locked *Locked `json:"locked,omitempty"`
	// Settings says whether the archive has the settings of the cluster.
	Settings string `json:"settings"`
	// Error is what does not work at present, and what to do about it. Since is when that began.
	Error string    `json:"error,omitempty"`
	Since time.Time `json:"since,omitzero"`
	// Upkeep means that Error is about retention or a change of the keys. Uploads and restores work.
	Upkeep bool `json:"upkeep,omitempty"`
	// Differs names the nodes that have no archive or another one. Nothing is archived while a node
	// without an archive leads.
	Differs []string `json:"differs,omitempty"`
	// Others are the nodes with this archive that are up and do not lead. Each node collects them itself.
	Others []Other `json:"-"`
}

// Other is a node that would continue the archive as a leader.
type Other struct {
	Name string
	// Access is nil if the node has reported no recent attempt.
	Access *Access
}

// Access is the result of a node's attempt to read the archive.
type Access struct {
	// Error is "" if the node has found the archive.
	Error string `json:"error,omitempty"`
}

// Locked describes the files that are encrypted for other keys than those of the nodes. They and all
// older files do not count as restorable.
type Locked struct {
	Files int `json:"files"`
	// Newest is the newest of them, and Keys are the ids of the keys that can read it.
	Newest string   `json:"newest"`
	Keys   []string `json:"keys"`
}

// Status returns the status of the archive, as far as this node knows it.
func (u *Uploader) Status() Status {
	now := u.mark()
	st := u.Stream.Status()
	head, open := u.Archive.Split()
	nodes, _ := u.nodes()
	settings := u.Stream.Settings()
	keys := u.recipientsIn(settings)
	out := Status{
		URL: u.Archive.Store.String(), Node: u.Node, Encrypted: len(keys)+len(u.own.Recipients) > 0,
		Keys: archive.KeyIDs(keys), Final: u.final.Load(),
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	all, recent := u.summarize(head, open, st.Files, readingKeys(keys, nodes))
	out.Files, out.Bytes, out.Missing = all.files, all.bytes, u.gaps(recent, st.Files)
	if len(head) > 0 {
		out.Oldest = created(head[0], st.Files)
	} else if len(open) > 0 {
		out.Oldest = created(open[0], st.Files)
	}
	if !u.listed.Load() && u.former.Files > out.Files {
		out.Files, out.Bytes, out.Oldest = u.former.Files, u.former.Bytes, u.former.Oldest
	}
	for _, g := range out.Missing {
		out.MissingFiles += g.Files
	}
	out.Settings = u.settingsState(settings)
	u.addProgress(&out, st, recent, lastReceived(now, st))
	out.leaveOutLocked(all, st.Files)
	out.leaveOutLacking(u.Archive.Audited(), head, open, st.Files)
	out.addProblem(u.problems)
	stored, listed := u.inventory(st, readingKeys(keys, nodes))
	out.Backups = u.former.Backups
	if listed {
		out.Backups = new(stored.Summary(st.Now))
	}
	out.Expiring = limitsIn(settings).expiring(func(p backups.Policy) backups.Plan { return stored.Plan(p, head) })
	_, differ := u.wanted()
	if err := cmp.Or(keysProblem(keys, nodes), differ); err != nil && out.Error == "" {
		out.Error, out.Upkeep = err.Error(), true
	}
	return out
}

// addProblem adds the most important problem: one of the uploads before one of the upkeep.
func (s *Status) addProblem(problems map[task]problem) {
	for _, upkeep := range []bool{false, true} {
		for what, p := range problems {
			if what.upkeep() == upkeep && (s.Error == "" || p.since.Before(s.Since) || what == taskFiles) {
				s.Error, s.Since, s.Upkeep = "cannot "+string(what)+": "+p.Error(), p.since.UTC(), upkeep
			}
		}
		if s.Error != "" {
			return
		}
	}
}

// addProgress adds which moments can be restored, and what the archive lacks. newest is the time
// until which the stream has everything.
func (u *Uploader) addProgress(out *Status, st stream.Status, archived []archive.File, newest time.Time) {
	if gaps := out.Missing; len(gaps) > 0 { // a restore gets nothing from before a gap
		out.Oldest = gaps[len(gaps)-1].To
	}
	for _, h := range st.Histories { // nor does it pass transactions that kingbus never received
		if len(archived) > 0 && (h.WithoutGTIDs || !h.Lost().IsEmpty()) {
			out.Oldest = latest(out.Oldest, h.Began.Truncate(time.Second))
		}
	}
	next := st.Files.From(Unarchived(u.Stream.Settings()))
	lacks, parts := u.lacking(st.Files)
	since := st.Now // when the archive last had everything
	for _, f := range lacks {
		lack := f.Size - min(f.Size, parts[f.Name].Size)
		if lack == 0 || f.Size <= binlog.MagicSize { // the source has not written into it yet
			continue
		}
		if out.BehindBytes == 0 {
			since = time.Unix(int64(f.Created), 0)
			if i := st.Files.Index(f.Name); i > 0 {
				since = time.Unix(st.Files[i-1].Ended, 0)
			}
			since = latest(since, u.complete.at)
			newest = latest(time.Unix(int64(f.Created), 0), u.complete.received)
		}
		out.BehindBytes += lack
	}
	out.BehindSeconds = max(0, st.Now.Sub(since).Seconds())
	if newest.After(since) { // the source's clock may be ahead
		newest = since
	}
	if len(archived) > 0 && newest.Unix() > 0 {
		out.Newest = newest.UTC().Truncate(time.Second)
	}
	kept := st.Files.Index(u.Stream.WouldKeep())
	if next >= 0 && next < kept {
		out.HeldBytes = st.Files[next:kept].Bytes()
	}
}
