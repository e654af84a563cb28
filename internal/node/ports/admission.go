package ports

import (
	"context"
	"sync/atomic"
	"time"

	"kingbus/internal/failover/logins"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/node/linkstatus"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
)

// Admission decides whether this node may send applications to the source. It is safe for concurrent use.
type Admission struct {
	Stream    *stream.Stream
	Following *logins.Current
	Links     meta.Section[*linkstatus.Report]
	// Emergency reports whether this node forwards without a majority.
	Emergency func() bool
	// WrongKey is trust.Verifier.WrongKey.
	WrongKey func(address string) bool

	sourceKey atomic.Pointer[bool] // whether the source has shown the right key; nil if not known
	// caughtUp has the result of LeaderChanged when this node last caught up: see upToDate.
	caughtUp atomic.Pointer[<-chan struct{}]
}

// Usable reports whether applications may connect to the source. They must not while this node may have
// missed that the other nodes have another source. Nor may they while the source may be an impostor.
// In an emergency, the operator and routing.Emergency vouch for both.
func (a *Admission) Usable() bool {
	return a.Emergency() || a.upToDate() && a.trusted(a.Following.Load())
}

const (
	// electionWait limits how long upToDate waits. It does not grow with the election timeout,
	// because applications reach the source meanwhile.
	electionWait = 2 * time.Second
	// majorityEvery is how often upToDate checks that this node is not cut off.
	majorityEvery = 100 * time.Millisecond
)

// upToDate reports whether this node knows a leader, and has since caught up with it. After a node
// was down or cut off, it hears from the leader before it has the changes that it missed. upToDate
// waits for those changes.
//
// A node that was up to date also waits for one election, so that applications stay connected when
// only the leader changes. It waits only while it hears from a majority. Otherwise it may be cut
// off, and the other nodes may replace the source.
func (a *Admission) upToDate() bool {
	group, last := a.Stream.Cluster(), a.caughtUp.Load()
	ctx, cancel := context.WithTimeout(context.Background(), electionWait)
	defer cancel()
	for ctx.Err() == nil {
		changed := group.LeaderChanged()
		if group.Leader() != 0 {
			if last != nil && *last == changed {
				return true
			}
			if a.catchUpUntil(ctx, changed) == nil {
				a.caughtUp.Store(&changed)
				return true
			}
		} else if last == nil || !group.HearsMajority() {
			break
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(majorityEvery):
		}
	}
	a.caughtUp.CompareAndSwap(last, nil)
	return false
}

// catchUpUntil catches up with the leader. It gives up when changed is closed.
func (a *Admission) catchUpUntil(ctx context.Context, changed <-chan struct{}) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-changed:
			cancel()
		case <-ctx.Done():
		}
	}()
	return a.Stream.CatchUp(ctx)
}

// sawWrongKey reports whether a login of this node has found a wrong key at a pinned source. The leader cannot know
// that while its link lasts, and a node without a majority has no leader.
func (a *Admission) sawWrongKey(f *logins.Following) bool {
	return f.Source.TLS == wire.TLSPinned && a.WrongKey(f.Source.Addr())
}

// trusted reports whether applications may connect to the source. With --source-tls=pinned, they may do so once the
// source has shown the remembered key to the leader, and until it shows another one to the leader or to this node.
func (a *Admission) trusted(f *logins.Following) bool {
	if f.Source.TLS != wire.TLSPinned {
		return true
	}
	if a.sawWrongKey(f) {
		return false
	}
	last := a.sourceKey.Load()
	if a.Stream.Cluster().Leading() != nil {
		if f.Puller != nil {
			last = linkstatus.KeyOf(f.Puller.Status(), last)
		}
	} else if l, _ := a.Links.Of(a.Stream.Cluster().LeaderName()); l != nil {
		switch {
		case l.KeyRefused:
			last = new(false)
		case l.Running == "Yes":
			last = new(true)
		}
	}
	a.sourceKey.Store(last)
	if last == nil {
		return f.Setting.Stopped // no node will look at the key
	}
	return *last
}
