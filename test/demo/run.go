package demo

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/replication/semisync"
	"kingbus/test/kit/mysqltest"
)

// run shows the state until the time is over, and then compares.
func (d *demo) run(ctx context.Context) error {
	if err := d.watch.sample(ctx); err != nil {
		return d.cause(err)
	}
	// The demo kills the leader, and the sessions of a console end with their node.
	first := d.watch.now()
	shown := d.nodes[(first.leader()+1)%len(d.nodes)]
	out, err := shown.output(ctx, "console")
	if err != nil {
		return d.cause(err)
	}
	d.console, _, _ = strings.Cut(out, "\n")
	d.newConsole = d.folder.File(shown.name + "-console")
	d.view.clear()
	d.printHeader()
	d.view.begin()
	if err := d.cause(d.show(ctx)); err != nil {
		return err
	}
	d.notePause(nil)
	d.written = d.watch.now()
	if d.cfg.Duration == 0 {
		d.printSummary(false)
		return nil
	}
	if ctx.Err() != nil {
		return ErrInterrupted
	}
	if err := d.cause(d.undoMistake(ctx)); err != nil {
		return err
	}
	if err := d.cause(d.verify(ctx)); err != nil {
		return err
	}
	d.printSummary(true)
	return nil
}

// show takes samples and draws them until the duration is over or ctx ends. If a planned kill is
// late, or the source is not back yet, show continues until that is done. On return, the writers
// are stopped.
func (d *demo) show(ctx context.Context) error {
	defer d.stopWriting()
	plan, expires := d.plan(0), false
	for {
		if err := d.observe(d.work.ctx, ""); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		elapsed := d.view.elapsed()
		expires = expires || elapsed > expireAfter && d.expireBinlogs(ctx)
		if len(plan) > 0 && elapsed >= plan[0].at {
			killed, err := plan[0].kill()
			if err != nil {
				return err
			}
			if killed {
				plan = plan[1:]
			}
			if killed && d.cfg.KillEvery > 0 {
				plan = d.plan(elapsed)
			}
		}
		late := len(plan) > 0 || d.lost || len(d.former) > 0 || !d.outage.overSince(d.broken)
		switch over := elapsed - d.cfg.Duration; {
		case d.cfg.Duration == 0 || over < 0:
		case !late:
			return nil
		case over > patience:
			return fmt.Errorf("the cluster has not recovered: %s", d.trouble())
		}
		select {
		case <-ctx.Done():
			return nil
		case <-d.work.ctx.Done():
			return d.work.ctx.Err()
		case <-time.After(d.pace()):
		}
	}
}

// death is a planned kill. kill returns false if it must be tried again later.
type death struct {
	at   time.Duration
	name string // name of the victim
	kill func() (bool, error)
}

// plan returns the kills that remain after a time, in order.
func (d *demo) plan(from time.Duration) (plan []death) {
	end := d.cfg.Duration
	switch {
	case d.cfg.KillEvery > 0:
		if at := from + d.cfg.KillEvery; at < end || end == 0 {
			plan = append(plan, death{at, d.leaderName(), d.killLeader})
		}
	case d.cfg.Kill && end > 0:
		plan = append(plan, death{end / 3, d.leaderName(), d.killLeader})
		if len(d.nodes) > 1 && len(d.replicas) > 1 {
			plan = append(plan, death{end * 2 / 3, "the source", d.killSource})
		}
	}
	return plan
}

// pace returns the time until the next sample. It is short while no node leads or the source is
// lost, to measure that time exactly.
func (d *demo) pace() time.Duration {
	if d.chronicle.lost || d.lost {
		return redraw / 10
	}
	return redraw
}

// observe takes a sample, reports what has happened since the last one, and draws. what says what
// the demo is doing.
func (d *demo) observe(ctx context.Context, what string) error {
	if err := d.watch.sample(ctx); err != nil {
		return err
	}
	s := d.watch.now()
	d.followSource(&s)
	if err := d.followFormer(ctx); err != nil {
		return err
	}
	s = d.watch.now()
	for _, line := range d.chronicle.follow(&s) {
		d.view.notice("%s", line)
	}
	if d.chronicle.lost {
		d.broken = s.when
	}
	for i, k := range d.nodes {
		k.setLed(len(d.nodes) > 1 && d.chronicle.leader.node == i)
	}
	d.draw(what)
	return nil
}

// leaderName returns the name for the current leader.
func (d *demo) leaderName() string {
	if len(d.nodes) == 1 {
		return "kingbus"
	}
	return "the leader of the nodes"
}

// killLeader kills the leader. It returns false if no node leads.
func (d *demo) killLeader() (bool, error) {
	s := d.watch.now()
	i := s.leader()
	if i < 0 {
		return false, nil
	}
	d.notePause(&d.pauses.leader)
	killed, err := d.nodes[i].kill()
	if err != nil {
		return false, fmt.Errorf("kill %s: %w", d.nodes[i].name, err)
	}
	if killed {
		d.broken = time.Now()
		d.view.notice("kill -9 %s: the demo kills %s", d.nodes[i].name, d.leaderName())
	}
	return killed, nil
}

// killSource kills the source. It returns false if kingbus could not replace it now, because a node
// is not back or the source does not wait for kingbus yet.
func (d *demo) killSource() (bool, error) {
	if d.trouble() != "" || !d.changing.TryLock() { // errant DDL would need a rebuild
		return false, nil
	}
	defer d.changing.Unlock()
	d.notePause(&d.pauses.source)
	d.source.Kill()
	d.lost, d.broken = true, time.Now()
	d.view.notice("kill -9 %s: the demo kills the source", d.source.Name)
	return true, nil
}

// trouble returns the reason why the source should not be killed now, or "".
func (d *demo) trouble() string {
	if open := d.chronicle.open(); open != "" {
		return open
	}
	if d.lost || !d.outage.overSince(d.broken) {
		return "applications cannot write"
	}
	if len(d.former) > 0 {
		return d.former[0].Name + " is not a replica yet"
	}
	s := d.watch.now()
	semi := s.nodes[s.leader()].status.Source.SemiSync
	if semi.State != semisync.StateWaiting || len(semi.Risks) > 0 {
		return "the source does not wait for kingbus: " + strings.Join(semi.Risks, "; ")
	}
	return ""
}

// notePause returns how long no write was possible after the last failure, and stores it. next is
// where the time after the next failure will be stored.
func (d *demo) notePause(next *time.Duration) time.Duration {
	longest := d.outage.take()
	if d.pause != nil {
		*d.pause = max(*d.pause, longest)
	}
	d.pause = next
	return longest
}

// followSource detects that the source has failed, that kingbus follows another server, and that
// applications can write there.
func (d *demo) followSource(s *sample) {
	if d.source.Running() {
		if d.lost && d.outage.overSince(d.broken) {
			d.lost = false
			d.view.notice("applications write again; no write was possible for %s", seconds(d.notePause(nil)))
		}
		return
	}
	d.lost, d.broken = true, time.Now()
	leader := s.leader()
	if leader < 0 {
		return
	}
	st := s.nodes[leader].status.Source
	i := slices.IndexFunc(
		d.replicas,
		func(r *mysqltest.Instance) bool { return strings.EqualFold(r.UUID, st.ServerUUID) },
	)
	if i < 0 || !st.Connected {
		return
	}
	d.former = append(d.former, &former{Instance: d.source})
	d.source = d.replicas[i]
	d.replicas = slices.Delete(d.replicas, i, i+1)
	d.watch.promote(i)
	d.chronicle.on = slices.Delete(d.chronicle.on, i, i+1)
	d.view.notice("kingbus has made %s the source", d.source.Name)
}
