package placement

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/settings/variable"
)

const (
	lookEvery = 5 * time.Second
	// A voter is nearer if it saves minGain and a quarter of the leader's round trips, during all of steady.
	minGain = 300 * time.Microsecond
	steady  = time.Minute
	// rest is how long the leader stays after its election and after an attempt, unless the source changes.
	rest = 10 * time.Minute
)

// term is what a leader remembers about one source.
type term struct {
	source string
	nearer map[string]time.Time // since when each voter has been nearer
	rests  time.Time            // until then
	failed error                // the last attempt
	// applied is the leader's last entry at its previous look. Under load, a voter never has the newest one.
	applied uint64
}

// Run moves the leadership whenever this node leads, until ctx ends. It returns nil.
func (p *Placer) Run(ctx context.Context) error {
	fleet.WhileLeading(ctx, p.cfg.Fleet.Stream, func(lead context.Context) {
		var losses sync.WaitGroup
		defer losses.Wait()
		losses.Go(func() { p.watchLosses(ctx, lead) })
		defer p.publish("", "")
		t := &term{source: p.source(), rests: time.Now().Add(rest)}
		for notify.Pause(lead, notify.Next(lookEvery)) {
			if source := p.source(); source != t.source {
				t = &term{source: source}
			}
			p.look(ctx, t) // a transfer outlives lead
			t.applied = p.cfg.Group.Status().Applied
		}
	})
	return nil
}

// source identifies the server that the cluster has followed last. It may change behind the same address.
func (p *Placer) source() string {
	s := p.cfg.Fleet.Stream.Status().Source
	return fmt.Sprint(s.Host, s.Port, s.UUID, s.ServerID)
}

// compare returns the voters that have been nearer than the leader for long enough, with the nearest first.
func (t *term) compare(all []Distance) (names []string) {
	was := t.nearer
	t.nearer = map[string]time.Time{}
	slices.SortStableFunc(all, func(a, b Distance) int { return cmp.Compare(a.Commit(), b.Commit()) })
	leader := slices.IndexFunc(all, func(d Distance) bool { return d.Leader })
	for _, d := range all[:max(0, leader)] {
		if own := all[leader].Commit(); own-d.Commit() < max(minGain, own/4) {
			break
		}
		if all[leader].SlowDiskSeconds > 0 && d.SyncSeconds == 0 { // its disk may be as slow
			continue
		}
		t.nearer[d.Node] = cmp.Or(was[d.Node], time.Now())
		if fleet.Due(t.nearer[d.Node], steady) {
			names = append(names, d.Node)
		}
	}
	return names
}

// look transfers leadership to the nearest voter that can take it. Otherwise, it publishes why the leader stays.
func (p *Placer) look(ctx context.Context, t *term) {
	nearer := t.compare(p.Status().Distances)
	if len(nearer) == 0 {
		p.publish("", "")
		return
	}
	var failed error
	for _, to := range nearer {
		if p.obstacle(t, to) != "" {
			continue
		}
		failed = p.cfg.Rehearse(ctx, to, false)
		if failed != nil || p.obstacle(t, to) != "" { // logins can take seconds
			continue
		}
		if failed = p.transfer(ctx, to); failed == nil {
			return
		}
		break
	}
	if failed != nil && ctx.Err() == nil {
		t.failed, t.rests = failed, time.Now().Add(rest)
		p.cfg.Log.Warn("cannot move the leader nearer to the source", "error", failed, "wait", rest)
	}
	p.publish(nearer[0], roster.Clip(p.obstacle(t, nearer[0])))
}

func (p *Placer) transfer(ctx context.Context, to string) error {
	s := p.Status()
	s.Nearer = to
	why, slow := "is nearer to the source", s.DiskGain(to) > 0
	if slow {
		why = "has a faster disk"
	}
	withdraw := p.cfg.Announce(ctx, "leader placement: "+to+" "+why)
	if err := p.cfg.Group.HandOverTo(ctx, to); err != nil {
		withdraw()
		return err
	}
	if slow {
		p.holdSyncTime()
		p.countMove()
	}
	p.cfg.Log.Info("leadership moved to a node that "+why, "peer", to, "reason", s.Detour())
	return nil
}

// obstacle returns why the leadership must not move to a voter now, or "".
func (p *Placer) obstacle(t *term, to string) string {
	now, link, moved := p.cfg.Fleet.Now(), p.cfg.Fleet.Host.Link(), p.cfg.Moved()
	gain, backoff := p.Status().DiskGain(to), p.backoff()
	canWait := gain < faulty
	switch suspended, rests := p.report().Suspended, time.Until(t.rests); {
	case p.cfg.Fleet.Host.Variables().LeaderPlacement != variable.PlacementNearSource:
		return "leader-placement is off"
	case suspended > 0 && canWait:
		return "`kingbus node transfer` has suspended the placement for " + minutes(suspended)
	case now.Maintenance().Node == to:
		return to + " is in maintenance"
	case moved != nil && moved.From == to && time.Since(moved.At) < Suspension:
		return to + " has lost the source as the leader, and waits for " + minutes(Suspension-time.Since(moved.At))
	case p.losesPackets(to):
		return to + " has had late replies, so its network may lose packets"
	case gain > 0 && backoff > 0:
		return "the last move of the leader did not help, so the next one waits for " + minutes(backoff)
	case rests > 0 && t.failed != nil:
		return fmt.Sprintf("the last attempt has failed, and the next one waits for %s: %v", minutes(rests), t.failed)
	case rests > 0 && canWait:
		return "a new leader stays for " + minutes(rests)
	case now.Idle() != nil || t.source != p.source():
		return "the source is being replaced"
	case now.Rewinding():
		return "a rewind is in progress"
	case !link.Followed || !link.Hears():
		return "the leader has no link to the source"
	}
	members := p.cfg.Group.Members()
	i := slices.IndexFunc(members, func(m cluster.MemberStatus) bool { return m.Name == to && m.Up && !m.Learner })
	if i < 0 {
		return to + " is down"
	}
	return cmp.Or(members[i].Unfit(t.applied), p.cfg.Busy(false))
}

func minutes(left time.Duration) string { return fmt.Sprintf("%d more min", (left-1)/time.Minute+1) }
