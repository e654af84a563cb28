package switchover

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/settings/variable"
)

// upkeep does the leader's regular work between two switches. It runs on the goroutine of the Runner.
type upkeep struct {
	fleet    *fleet.Fleet
	rejoiner *rejoin.Rejoiner
	log      *slog.Logger
	now      func() time.Time
	// idleEvery is the time between two rounds.
	idleEvery time.Duration
	// last has the last run of each chore, by its name.
	last map[string]choreRun
	// others has the work that goes on beside later chores, until the end of a round.
	others sync.WaitGroup

	// stuck has the time at which fenceFormer last got mysqlctl.ErrStuck from each server.
	stuck map[string]time.Time
	// refetched has the start time and the GTIDs of each replica at which refetchRelayLog last discarded its relay log.
	refetched sync.Map
	// steered has the replicas by name, as steerReplicas has left them.
	steered     map[string]*steered
	seen        string // the server that another tool had promoted at the last look
	reopenError string // of the last attempt of reopenSource
}

func newUpkeep(f *fleet.Fleet, j *rejoin.Rejoiner, log *slog.Logger, now func() time.Time) *upkeep {
	return &upkeep{
		fleet: f, rejoiner: j, log: log, now: now, idleEvery: time.Second,
		last: map[string]choreRun{}, stuck: map[string]time.Time{},
	}
}

// chore is a piece of regular work.
type chore struct {
	name  string
	every time.Duration
	when  condition
	// do gets the revision of the settings at which the round began. If it is not done, the next round repeats it.
	do func(u *upkeep, ctx context.Context, revision uint64) (done bool)
}

// condition is a set of conditions for a chore.
type condition uint

const (
	managing  condition = 1 << iota // only if kingbus_failover is not follow
	following                       // only if it is
	linked                          // only while this node follows the source
	onChange                        // also at once after a new link, or a change of the settings
	delayed                         // not in the node's first interval as the leader
)

// chores has the regular work in its order. A MariaDB shows its configuration only until kingbus changes it, so that
// check precedes the others.
var chores = []chore{
	{"follow a promoted server", promotedEvery, following, (*upkeep).followPromoted},
	{"check how MariaDB starts", recheckEvery, managing | onChange, (*upkeep).checkMariaStarts},
	{"make the source writable", recheckEvery, managing | linked | onChange, (*upkeep).reopenSource},
	{"start interrupted replicas", steerEvery, managing, (*upkeep).checkInterrupted},
	{"update the nodes of replicas", steerEvery, managing | delayed, (*upkeep).steerReplicas},
	{"restart receivers", receiversEvery, managing | delayed, (*upkeep).checkReceivers},
	{"record scheduled events", eventsEvery, linked, (*upkeep).observeEvents},
	{"inject empty transactions", recheckEvery, managing | linked | onChange, (*upkeep).injectEmpty},
}

// choreRun is when a chore began, with the link and the settings of that time.
type choreRun struct {
	at, link time.Time
	revision uint64
}

// doChores does the chores that are due.
func (u *upkeep) doChores(ctx context.Context, revision uint64) {
	defer u.others.Wait()
	otherMode := following
	if u.fleet.Host.Variables().Failover == variable.FailoverFollow {
		otherMode = managing
	}
	for _, c := range chores {
		last, now := u.last[c.name], choreRun{time.Now(), u.fleet.Host.Link().Since, revision}
		changed := c.when&onChange != 0 && (!now.link.Equal(last.link) || revision != last.revision)
		switch {
		case c.when&otherMode != 0, c.when&linked != 0 && now.link.IsZero():
		case !changed && !fleet.Due(last.at, c.every):
		case c.when&delayed != 0 && last.at.IsZero(), c.do(u, ctx, revision):
			u.last[c.name] = now
		}
	}
}

// idle does the remaining work between two switches. It returns when the settings have changed.
func (u *upkeep) idle(ctx context.Context, revision uint64) error {
	for {
		err := u.round(ctx, revision)
		if err != nil {
			return err
		}
		wait, cancel := context.WithTimeout(ctx, notify.Next(u.idleEvery))
		_, err = u.fleet.Store.Await(wait, revision)
		late := wait.Err() != nil && ctx.Err() == nil
		cancel()
		if !late {
			return err
		}
	}
}

// round looks after the servers. It gives up when a switch begins, which must not wait for a server that
// does not answer.
func (u *upkeep) round(ctx context.Context, revision uint64) error {
	work, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel()
	watch.Go(func() {
		for after := revision; ; {
			now, err := u.fleet.Store.Await(work, after)
			if err != nil {
				return
			}
			if now.Switching() {
				cancel()
				return
			}
			after = now.Revision
		}
	})
	err := u.fenceFormer(work, revision)
	if err == nil {
		u.doChores(work, revision)
	}
	if work.Err() != nil {
		return ctx.Err()
	}
	return err
}

// unchanged returns an error if the settings have changed since the leader decided. A node may
// notice late that it has lost the leadership. So unchanged asks a majority of the nodes.
func (u *upkeep) unchanged(revision uint64) func(context.Context) error {
	return func(ctx context.Context) error {
		err := u.fleet.Stream.CatchUp(ctx)
		if err == nil && !u.fleet.Now().Unchanged(revision) {
			err = roster.ErrChanged
		}
		return err
	}
}

// recheckEvery is the interval at which the leader checks a server if nothing has changed.
const recheckEvery = 10 * time.Second
