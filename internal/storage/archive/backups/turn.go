package backups

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/storage/archive/store"
)

// Timers on several machines form a queue, by the times of their claims in the store. There is no lock. A mistake
// causes a second backup, and never a missing one: only a finished backup lets a machine leave the queue.
const (
	// claimSettles is how long a claim may be on its way. It also covers stores whose times have whole seconds.
	claimSettles = 2 * time.Second
	// claimLasts is the time without a new object after which the command of a claim counts as dead.
	claimLasts = 2*holdEvery + holdEvery/2
	// longestQueue limits the wait for a command that hangs. It leaves time for a backup within the unit's limit.
	longestQueue = 5 * time.Hour
	// MaxLag is the age of its data from which a replica counts as stale.
	MaxLag = time.Hour
)

// Turn describes a backup that another machine may make instead.
type Turn struct {
	Machine string
	// Within is how long before this backup the other one may have begun.
	Within time.Duration
	// Yield is the head start of other machines.
	Yield time.Duration
	// Waiting is called before each pause, with the ID of the other backup, or with "" during the head start.
	Waiting func(id string)
}

// AwaitTurn returns the backup that another machine has made for the same Turn, or nil if this one has to copy.
func (u *Upload) AwaitTurn(ctx context.Context, t Turn) (*Manifest, error) {
	own := fmt.Sprintf("%s%.8x", claimPrefix, sha256.Sum256([]byte(t.Machine)))
	began, claimed := time.Now(), false
	for time.Since(began) < longestQueue {
		if !claimed && time.Since(began) >= t.Yield {
			if err := u.store.mark(ctx, u.ID, own); err != nil {
				return nil, fmt.Errorf("announce the backup to other machines: %w", err)
			}
			claimed = true
			notify.Pause(ctx, claimSettles)
		}
		made, ahead, err := u.rivals(ctx, own, u.Began.Add(-t.Within))
		if err != nil || made != nil || claimed && ahead == "" {
			return made, err
		}
		t.Waiting(ahead)
		if !notify.Pause(ctx, min(claimSettles+time.Since(began)/10, time.Minute)) {
			return nil, context.Cause(ctx)
		}
	}
	return nil, nil
}

// rivals returns a usable backup that another machine has begun since a time. Otherwise, it returns the ID of one
// that is ahead in the queue, or "".
func (u *Upload) rivals(ctx context.Context, own string, since time.Time) (made *Manifest, ahead string, _ error) {
	all, err := u.store.directories(ctx, folder, folder+min(u.ID, since.UTC().Format(idTime)))
	if err != nil {
		return nil, "", err
	}
	mine, claimed := all[u.ID][own]
	now := all[u.ID].unfinished(u.ID).Written // by the clock of the store
	overtaken := ""                           // the machine of a claim has probably died if a later backup is finished
	for id, d := range all {
		if _, finished := d[manifestName]; finished {
			overtaken = max(overtaken, id)
		}
	}
	for id, d := range all {
		claim, found := d.claim(own)
		if !found || id < since.UTC().Format(idTime) {
			continue
		}
		if _, finished := d[manifestName]; finished {
			b, err := reading{archive: u.store.archive, now: map[listed]any{}}.backup(ctx, id, d)
			if err == nil && b.intact() && !b.FoundCorrupt() && !b.Foreign() && b.Current().After(since.Add(-MaxLag)) {
				return &b.Manifest, "", nil
			}
			continue
		}
		earlier := !claimed || cmp.Or(claim.Written.Compare(mine.Written), cmp.Compare(id, u.ID)) < 0
		earlier = earlier && id > overtaken
		if other := d.unfinished(id); earlier && !other.Cancelled && now.Sub(other.Written) < claimLasts {
			ahead = max(ahead, id)
		}
	}
	return nil, ahead, nil
}

// claim returns the claim of another machine.
func (d directory) claim(own string) (_ store.Object, found bool) {
	for name, o := range d {
		if strings.HasPrefix(name, claimPrefix) && name != own {
			return o, true
		}
	}
	return store.Object{}, false
}
