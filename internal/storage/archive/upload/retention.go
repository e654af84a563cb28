package upload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
)

// LimitsKey is the key of Limits in the settings of the cluster.
const LimitsKey = "archive-limits"

// grace is how long a shorter retention waits before it removes files, unless it is confirmed. The
// archive may have the only copy of them.
const grace = time.Hour

// Limits is the retention that applies to the archive, and the shorter one that waits.
type Limits struct {
	Applied archive.Retention
	// Waiting applies from Due on. Both are zero if nothing waits.
	Waiting archive.Retention
	Due     time.Time
}

// StoredLimits is Limits in the settings, where only the top level can get new fields.
type StoredLimits struct {
	Applied         binlogLimits     `json:"applied,omitzero"`
	Waiting         binlogLimits     `json:"waiting,omitzero"`
	Due             time.Time        `json:"due,omitzero"`
	AppliedLongTerm archive.LongTerm `json:"applied_long_term,omitzero"`
	WaitingLongTerm archive.LongTerm `json:"waiting_long_term,omitzero"`
}

type binlogLimits struct {
	Age   time.Duration `json:"age,omitempty"`
	Bytes uint64        `json:"bytes,omitempty"`
}

func (b binlogLimits) with(l archive.LongTerm) archive.Retention {
	return archive.Retention{Age: b.Age, Bytes: b.Bytes, LongTerm: l}
}

func (l Limits) encode() json.RawMessage {
	return meta.Encode(StoredLimits{
		binlogLimits{l.Applied.Age, l.Applied.Bytes}, binlogLimits{l.Waiting.Age, l.Waiting.Bytes}, l.Due,
		l.Applied.LongTerm, l.Waiting.LongTerm,
	})
}

func limitsIn(s meta.Settings) Limits {
	var l StoredLimits
	if json.Unmarshal(s.Values[LimitsKey], &l) != nil {
		return Limits{}
	}
	return Limits{l.Applied.with(l.AppliedLongTerm), l.Waiting.with(l.WaitingLongTerm), l.Due}
}

// next returns the limits for a wanted retention. What keeps more applies at once.
func (l Limits) next(wanted archive.Retention, now time.Time) Limits {
	applied := l.Applied.Longer(wanted)
	switch {
	case applied == wanted, l.Waiting == wanted && !now.Before(l.Due):
		return Limits{Applied: wanted}
	case l.Waiting == wanted:
		return Limits{applied, wanted, l.Due}
	}
	return Limits{applied, wanted, now.Add(grace).UTC().Truncate(time.Second)}
}

// changeLimits stores what change returns for the present limits.
func changeLimits(ctx context.Context, settings meta.Keeper, change func(Limits) Limits) error {
	return meta.Decide(ctx, settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
		present := limitsIn(now)
		if next := change(present).encode(); string(next) != string(present.encode()) {
			return map[string]json.RawMessage{LimitsKey: next}, nil
		}
		return nil, nil
	})
}

// Confirm lets a retention apply without waiting.
func Confirm(ctx context.Context, settings meta.Keeper, r archive.Retention) error {
	return changeLimits(ctx, settings, func(Limits) Limits { return Limits{Applied: r} })
}

// wanted returns the longest retention of the nodes, so that the setting of a single node removes
// nothing. The error names the nodes if their settings differ.
func (u *Uploader) wanted() (r archive.Retention, differ error) {
	nodes, _ := u.nodes()
	r = nodes[0].Retention
	var other []string
	for _, n := range nodes[1:] {
		r = r.Longer(n.Retention)
		if n.Retention != nodes[0].Retention {
			other = append(other, n.Name)
		}
	}
	if len(other) > 0 {
		differ = fmt.Errorf("--archive-retain-age, -size, -monthly or -yearly of %s differs from that of %s, so the "+
			"longest retention applies: give all nodes the same, or use `kingbus config set`",
			strings.Join(other, ", "), u.Node)
	}
	return r, differ
}

// updateLimits notes a change of the retention, and lets it apply when it is due.
func (t *term) updateLimits(ctx context.Context) error {
	var before, after Limits
	err := changeLimits(ctx, t.Stream, func(l Limits) Limits {
		wanted, _ := t.wanted()
		before, after = l, l.next(wanted, time.Now())
		return after
	})
	if err != nil || after.Due.Equal(before.Due) {
		return err
	}
	if e := after.expiring(t.plan); e != nil {
		t.Log.Warn("a shorter retention will remove files from the archive", "files", e.Files, "at", e.At,
			"backups", e.Backups, "next_step", "to keep them, undo the change before that time")
	}
	return nil
}

// Expiring describes the files that a shorter retention will remove from the archive.
type Expiring struct {
	// Files is their number, and Bytes is their size as stored.
	Files int    `json:"files"`
	Bytes uint64 `json:"bytes"`
	// Newest is the newest of them, or "".
	Newest string `json:"newest"`
	// Backups is the number of backups that go with them.
	Backups int `json:"backups,omitempty"`
	// At is when they are removed, unless the change is confirmed or undone before.
	At time.Time `json:"at"`
}

// expiring returns what the waiting retention will remove beyond the applied one, or nil.
func (l Limits) expiring(plan func(backups.Policy) backups.Plan) *Expiring {
	if l.Due.IsZero() {
		return nil
	}
	gone := plan(backups.Policy{Retention: l.Waiting, Now: l.Due, StoreNow: l.Due})
	anyway := plan(backups.Policy{Retention: l.Applied, Now: l.Due, StoreNow: l.Due})
	e := &Expiring{Backups: max(0, len(gone.Backups)-len(anyway.Backups)), At: l.Due}
	for i := len(anyway.Files); i < len(gone.Files); i++ {
		e.Files, e.Bytes, e.Newest = e.Files+1, e.Bytes+uint64(gone.Files[i].StoredSize), gone.Files[i].Name
	}
	if e.Files+e.Backups == 0 {
		return nil
	}
	return e
}

// Preview returns what a retention would remove by the end of its wait, beyond the present one. A plan for now would
// leave out the backups that were used in the last hour, and their files.
func (u *Uploader) Preview(r archive.Retention) (Expiring, error) {
	plan, listed := u.planner()
	if !listed {
		return Expiring{}, errors.New("the leader has not listed the archive yet: see `kingbus status`")
	}
	st := u.Stream.Status()
	due := st.Now.Add(grace)
	if e := (Limits{u.retention(), r, due}).expiring(plan); e != nil {
		return *e, nil
	}
	return Expiring{At: due}, nil
}

// With returns a text about the files, together with the backups.
func (e Expiring) With(files string) string {
	switch {
	case e.Backups == 0:
		return files
	case e.Files == 0:
		return fmt.Sprintf("%d of the backups", e.Backups)
	}
	return fmt.Sprintf("%d of the backups and %s", e.Backups, files)
}

// retention returns the retention by which files may be removed now.
func (u *Uploader) retention() archive.Retention {
	wanted, _ := u.wanted()
	return limitsIn(u.Stream.Settings()).Applied.Longer(wanted)
}
