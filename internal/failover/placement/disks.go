package placement

import (
	"slices"
	"time"
)

// A commit waits for the leader's sync, and at the same time for those of enough followers. So only the part of the
// leader's sync that outlasts theirs counts. Disks that are equally slow neither move the leader nor hide a detour.

const (
	// A disk is slow if its sync takes twice as long as that of the followers, and minSlow longer.
	minSlow = 5 * time.Millisecond
	// faulty is the delay from which a slow disk also moves a new leader, or one that an operator has chosen.
	faulty = 50 * time.Millisecond
)

// slowness returns how long a commit would wait only for the disk of a voter, if that voter leads. syncs has the
// known sync times, by name. followers is how many of them a commit needs.
func slowness(name string, syncs map[string]time.Duration, followers int) time.Duration {
	var others []time.Duration
	for other, took := range syncs {
		if other != name {
			others = append(others, took)
		}
	}
	if followers == 0 || len(others) < followers {
		return 0
	}
	slices.Sort(others)
	theirs := others[followers-1]
	if longer := syncs[name] - theirs; longer >= max(minSlow, theirs) {
		return longer
	}
	return 0
}

// weighDisks sets SyncSeconds and SlowDiskSeconds.
func (p *Placer) weighDisks(distances []Distance, all map[string]*report) {
	syncs, voters := map[string]time.Duration{}, 0
	for _, m := range p.cfg.Group.Members() {
		if m.Learner {
			continue
		}
		voters++
		if r := all[m.Name]; r != nil && r.Sync > 0 && (m.Up || m.Self) {
			syncs[m.Name] = r.Sync
		}
	}
	for i, d := range distances {
		distances[i].SyncSeconds = syncs[d.Node].Seconds()
		distances[i].SlowDiskSeconds = slowness(d.Node, syncs, voters/2).Seconds()
	}
}

// syncTime returns report.Sync.
func (p *Placer) syncTime() time.Duration {
	took, known := p.cfg.Group.SyncTime()
	if !known {
		return 0
	}
	leads := p.cfg.Group.LeaderName() == p.cfg.Name // an operator may have chosen it again, after a repair
	p.mu.Lock()
	defer p.mu.Unlock()
	if !leads && time.Since(p.slowAt) < Suspension {
		took = max(took, p.slowSync)
	}
	return max(precision, took.Round(precision))
}

// holdSyncTime makes this node report at least its present sync time for Suspension. Its disk may be slow only
// now and then, or only while it leads. The leadership would otherwise come back each time.
func (p *Placer) holdSyncTime() {
	took, _ := p.cfg.Group.SyncTime()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.slowAt, p.slowSync = time.Now(), took
}

// DiskGain returns how much less a commit would wait for the disk of a voter than for that of the leader.
func (s Status) DiskGain(voter string) time.Duration {
	var seconds float64
	for _, d := range s.Distances {
		if d.Leader {
			seconds += d.SlowDiskSeconds
		}
		if d.Node == voter {
			seconds -= d.SlowDiskSeconds
		}
	}
	return time.Duration(seconds * float64(time.Second))
}
