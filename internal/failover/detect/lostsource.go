package detect

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/variable"
)

// Run transfers leadership to a node that can reach the source. If no node can, it begins a failover.
func (r *Reach) Run(ctx context.Context) error {
	var answers sync.WaitGroup
	defer answers.Wait()
	answers.Go(func() { r.answerLeaders(ctx) })
	fleet.WhileLeading(ctx, r.cfg.Stream, func(lead context.Context) { // a transfer of the leadership outlives lead
		for own, elected := (ownCheck{}), true; lead.Err() == nil; {
			l := r.cfg.Host.Link()
			lost, since, closed := l.Lost()
			var quiet time.Time
			if elected = elected && lost && since.IsZero() && own.answered.IsZero(); elected {
				quiet = r.quietSince(l)
			}
			r.inherit(quiet)
			if r.lead(time.Now(), lost, since, closed) {
				r.lostLink(ctx, l, &own)
			} else {
				own.life, own.ahead = LifeCheck{}, false
			}
			select {
			case <-lead.Done():
			case <-r.lostByOther:
			case <-time.After(r.nextLook(time.Now())):
			}
		}
		r.lead(time.Now(), false, time.Time{}, false)
	})
	return nil
}

// nextLook returns when the leader looks at its link again. It does not wait beyond the moment at which a
// source that was probably killed counts as lost.
func (r *Reach) nextLook(now time.Time) time.Duration {
	next := notify.Next(fleet.LinkEvery)
	if lacked := r.lacked(now); lacked > 0 && lacked < closedAfter {
		next = min(next, closedAfter-lacked)
	}
	return next
}

// answerLeaders answers leaders that cannot reach the source, until ctx ends.
func (r *Reach) answerLeaders(ctx context.Context) {
	for {
		var again <-chan time.Time
		leader, asked := r.asked()
		if asked {
			again = time.After(fleet.LinkEvery)
		} else if leader = r.suspecting(); leader != "" {
			left := quietLeft(r.quietSince(r.cfg.Host.Link()), time.Now())
			if asked = left <= 0; asked {
				left = fleet.LinkEvery
			}
			again = time.After(left)
		}
		if asked && !r.leads() {
			r.answerLeader(ctx, r.cfg.Host.Link(), leader)
		} else {
			r.answer(ReachReport{})
		}
		select {
		case <-ctx.Done():
			return
		case <-r.asks:
		case <-again:
		}
	}
}

// lostLink looks for another leader or another source. It is called on a leader that hears nothing from
// the source.
func (r *Reach) lostLink(ctx context.Context, l fleet.Link, own *ownCheck) {
	r.cfg.Stream.ReportToAll() // the others check at the same time
	lacked, early := r.lacked(time.Now()), r.silence(time.Now()) < fleet.MaxSilence
	// A voter without evidence of its own checks later than this node. Another check must not delay its answer.
	awaited := own.ahead && source.IsSilent(own.err) && lacked < fleet.MaxSilence+fleet.CheckTime+ownEvery
	if own.of != l.Puller || time.Since(own.ended) >= ownEvery && !awaited || early {
		_, own.err = l.Check(ctx)
		own.of, own.ended, own.ahead = l.Puller, time.Now(), !early && lacked < fleet.MaxSilence
		if !source.IsSilent(own.err) {
			own.answered = own.ended
		}
	}
	if ctx.Err() != nil || !r.leads() {
		return
	}
	own.awaits = r.awaitsVoter() // first, so that seekSuccessor sees each answer that ends the wait
	advice := ""
	if own.err == nil || !early { // otherwise, the source may just restart
		advice = r.seekSuccessor(ctx, l, own.err)
	}
	if !r.leads() { // the next leader may reach the source, although a majority does not
		return
	}
	reached := slices.Contains(slices.Collect(maps.Values(r.answers())), true)
	lost := advice != "" && !source.IsFull(own.err) && !reached
	left, operator := r.considerFailover(ctx, l, own)
	if left != "" {
		advice, lost = left, operator
	}
	hang := source.IsSilent(own.err) && !reached && l.Puller != nil && l.Puller.MayBeLocked()
	if hang {
		advice = source.LockedAdvice + ". Otherwise: " + cmp.Or(advice, "check that the source runs")
	}
	if r.advise(Advice{Text: advice, Lost: lost, Operator: operator, LoginsHang: hang}) && advice != "" {
		r.cfg.Log.Warn("no link to the source; leadership stays here", "source", l.Name(), "next_step", advice)
	}
}

// ownCheck is the leader's last check of the source.
type ownCheck struct {
	of    *source.Puller
	err   error
	ended time.Time
	ahead bool // it began before this node had led for fleet.MaxSilence
	life  LifeCheck
	// awaits is the result of awaitsVoter.
	awaits bool
	// answered is when a check last got a sign of life. kingbus_failover_delay counts from then.
	answered time.Time
}

// answerLeader checks whether this node can follow the source, if a leader that cannot reach it has
// asked.
func (r *Reach) answerLeader(ctx context.Context, l fleet.Link, leader string) {
	if !r.cfg.Stream.Cluster().Status().Voter || !r.due(time.Now()) {
		return
	}
	locked, err := l.Check(ctx)
	if ctx.Err() != nil {
		return
	}
	reaches := err == nil
	lost := l.Puller != nil && source.IsSilent(err)
	if r.answer(ReachReport{Reaches: &reaches, Silent: lost, Refused: lost && fleet.Refused(err), Locked: locked}) {
		log := r.cfg.Log.With("source", l.Name(), "peer", leader)
		if reaches {
			log.Info("the leader cannot reach the source; this node can")
		} else {
			log.Info("the leader cannot reach the source; neither can this node", "error", err)
		}
	}
	r.cfg.Stream.ReportNow()
}

// reconnect connects to the source at once, because a check has reached it.
func (r *Reach) reconnect(l fleet.Link) {
	if l.Puller.RetryNow() {
		r.cfg.Log.Info("the source can be reached again; connecting", "source", l.Name())
	}
	l.Puller.EndSilent(fleet.MaxSilence)
}

// seekSuccessor transfers leadership to a voter that can reach the source, if there is one. failed is
// why this node cannot reach it. If it is nil, this node can. If leadership stays here, seekSuccessor
// returns the next step for an operator.
func (r *Reach) seekSuccessor(ctx context.Context, l fleet.Link, failed error) (advice string) {
	if failed == nil {
		r.reconnect(l)
		return ""
	}
	group, now := r.cfg.Stream.Cluster(), time.Now()
	log := r.cfg.Log.With("source", l.Name())
	applied := group.Status().Applied // read this before the members, so that none seems to be behind
	last := r.LastMove()
	to, advice := candidates{
		members: group.Members(), applied: applied, reaches: r.answers(), despite: r.cfg.Monitor.Facts().DespiteFlag(),
		movedJustNow: last != nil && last.To == r.cfg.Name && now.Sub(last.At) < moveEvery && !r.locked(),
	}.successor()
	if to == "" && source.IsFull(failed) {
		return "the source has no free connection: " + source.FullAdvice
	}
	if to == "" {
		return advice
	}
	// The source may have come back since this node's last check. Otherwise, all nodes would find it at
	// about the same time, and the fastest one would take over.
	if _, failed = l.Check(ctx); failed == nil {
		r.reconnect(l)
	}
	if failed == nil || ctx.Err() != nil || group.Leading() == nil {
		return ""
	}
	log = log.With("peer", to)
	if err := group.Transfer(ctx, to); err != nil {
		if ctx.Err() == nil {
			log.Warn("cannot move leadership to a node that reaches the source; trying again", "error", err)
		}
		return ""
	}
	r.move(Move{From: r.cfg.Name, To: to, At: time.Now().UTC(), Error: roster.Clip(failed.Error())})
	r.cfg.Stream.ReportNow()
	log.Warn("leadership moved: this node cannot reach the source, the other one can", "error", failed)
	return ""
}

// Count adds what the voters have found out about the source. own is the report of the leader.
func (e *Evidence) Count(members []cluster.MemberStatus, reports map[string]*ReachReport, own ReachReport) {
	for _, m := range members {
		if m.Learner {
			continue
		}
		e.voters++
		t := reports[m.Name]
		if m.Self {
			t = &own
		}
		e.locked = e.locked || t != nil && t.Locked
		if t != nil && t.Silent {
			e.silent++
			if t.Refused {
				e.refused++
			}
		}
	}
}

// considerFailover begins a failover if a majority of the voters has lost the source, and if the verdict
// allows it. It is called on a leader without a link to the source. If no failover begins, it may return
// the next step, and whether only an operator may replace the source.
func (r *Reach) considerFailover(ctx context.Context, l fleet.Link, own *ownCheck) (next string, operator bool) {
	failed := own.err
	if r.cfg.Host.Variables().Failover != variable.FailoverAuto || l.Puller == nil || !source.IsSilent(failed) {
		return "", false
	}
	lost, _, closed := l.Lost() // the source may have sent something during the checks
	e := Evidence{Linked: !lost, Since: r.silence(time.Now()), Closed: closed && fleet.Refused(failed)}
	e.Count(r.cfg.Stream.Cluster().Members(), r.others.All(), ReachReport{Silent: true, Refused: fleet.Refused(failed)})
	if !e.Lost() || own.awaits && !e.Closed { // a firewall rejects faster than the last voter can log in
		return "", false
	}
	if err := r.cfg.Monitor.Alive(ctx, &own.life, l.Address, fleet.Refused(failed)); err != nil {
		return err.Error(), errors.Is(err, errAnswers)
	}
	last, err := r.cfg.Monitor.fleet.Now().Unattended()
	if err != nil || !MayFailOver(last, time.Now()) {
		return "", false // a switch is in progress, or has just failed
	}
	if err := r.cfg.Monitor.Objection(); err != nil {
		return err.Error(), true
	}
	if min(r.lacked(time.Now()), time.Since(own.answered)) < r.cfg.Host.Variables().FailoverDelay {
		return "", false
	}
	want := roster.Switch{Failover: true, Automatic: true, Seconds: roster.FailoverTime.Seconds()}
	if _, err := r.cfg.Monitor.fleet.Store.Begin(ctx, want, time.Now()); err != nil {
		r.cfg.Log.Error("the source is lost, but no failover can begin", "source", l.Name(), "error", err)
		return "", false
	}
	r.cfg.Log.Warn("the source is lost; starting a failover", "source", l.Name(), "lost_by", e.silent,
		"after", e.Since.Round(time.Millisecond))
	return "", false
}
