// Package orphans ends the sessions that a node has left behind at the source. If the machine of a node or its
// network fails, the source sees no connection close. It keeps each session, with its locks, for hours.
//
// Each node tells all others which sessions it forwards, because any of them may lead next. The leader ends a
// session only if all of this holds:
//
//   - A node has listed its connection id and its port, and the source has not restarted since.
//   - That node has dropped the session, has restarted, or is silent both in the cluster and at the source.
//   - The session waits for its client. So it is in no commit, and none can begin.
//
// The leader reports what else the node may have left, unless the node was stopped normally.
package orphans

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/verdict"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/raftlog/meta"
)

// Config has what a Keeper needs.
type Config struct {
	// Name is that of this node. Port is nil without primary-listen.
	Name    string
	Port    *primaryproxy.Forwarder
	Reports *meta.Reports
	// CleanStart means that no earlier process of this node has ended with open connections: see Marker.
	CleanStart bool
	// ReportNow sends the report to all nodes. It must not wait.
	ReportNow func()
	// Send calls Receive at another node.
	Send func(ctx context.Context, node string, l List) error
	// Host asks the source for the host of this node in its process list.
	Host func(context.Context) (string, error)
	// Situation returns the present state of the cluster. It must not wait.
	Situation func() Situation
	// OnSource calls do with a connection to the source.
	OnSource func(ctx context.Context, do func(mysqlctl.Conn) error) error
	// CatchUp returns nil if this node has all settings of a majority.
	CatchUp func(context.Context) error
	Log     *slog.Logger
}

// List has the sessions of a node. It is a request, because it is too long for a report. Nodes send it to each
// other, so the names in JSON must not change.
type List struct {
	Node string `json:"node"`
	// Process is that of the node's report. Uptime also orders the lists of one process.
	Process int64         `json:"process"`
	Uptime  time.Duration `json:"uptime"`
	// Host is how the source names the node, or "".
	Host string `json:"host,omitempty"`
	// Sessions are grouped by the address of their server.
	Sessions map[string][]primaryproxy.Session `json:"sessions,omitempty"`
}

func (l List) count() (n int) {
	for _, some := range l.Sessions {
		n += len(some)
	}
	return n
}

// report is the section "orphans" of the reports.
type report struct {
	// Process is another number after each start.
	Process int64 `json:"process"`
	// CleanStart is that of Config. Stopping means that a normal stop has begun.
	CleanStart bool `json:"clean_start,omitempty"`
	Stopping   bool `json:"stopping,omitempty"`
	// Recent are the newest sessions at the server Source. A report has them before their logins are complete.
	Source string                 `json:"source,omitempty"`
	Recent []primaryproxy.Session `json:"recent,omitempty"`
	// Left is set by the leader.
	Left []verdict.Orphans `json:"left,omitempty"`
}

const (
	// listEvery, and listEach for each session, is the pause after a list. sendTime limits its request.
	listEvery, listEach = 500 * time.Millisecond, 200 * time.Microsecond
	sendTime            = 3 * time.Second
	// A report has up to maxRecent sessions that are younger than recentTime.
	maxRecent, recentTime = 64, 3 * time.Second
	// New sessions cause one report every reportEvery on average, and up to reportBurst at once.
	reportEvery, reportBurst = 20 * time.Millisecond, 25
)

// Keeper shares the sessions of its node, and ends orphans while the node leads. It is safe for concurrent use.
type Keeper struct {
	cfg      Config
	process  int64
	started  time.Time
	section  meta.Section[report]
	host     atomic.Pointer[string]
	left     atomic.Pointer[[]verdict.Orphans]
	recent   atomic.Pointer[report] // has only Process, Source and Recent
	stopping atomic.Bool
	book     book
}

// New returns a Keeper.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, process: rand.Int64() | 1, started: time.Now()}
	k.host.Store(new(""))
	k.left.Store(new([]verdict.Orphans))
	k.recent.Store(&report{Process: k.process})
	k.book.hear(cfg.Name, k.own(), k.started)
	k.section = meta.NewSection[report](cfg.Reports, "orphans")
	k.section.Report(k.own)
	k.section.Watch(func(node string, r report) { k.book.hear(node, r, time.Now()) })
	return k
}

func (k *Keeper) own() report {
	r := *k.recent.Load()
	r.Left, r.CleanStart, r.Stopping = *k.left.Load(), k.cfg.CleanStart, k.stopping.Load()
	return r
}

// AnnounceStop tells the other nodes that this one is about to close its connections.
func (k *Keeper) AnnounceStop() {
	k.stopping.Store(true)
	k.cfg.ReportNow()
}

func (k *Keeper) reportOf(node string) (report, bool) {
	if node == k.cfg.Name {
		return k.own(), true
	}
	return k.section.Of(node)
}

// Left returns the sessions that a leader has not ended.
func (k *Keeper) Left(leader string) []verdict.Orphans {
	r, _ := k.reportOf(leader)
	return r.Left
}

// Lost reports whether another node has been silent for so long that it is not only being restarted.
func (k *Keeper) Lost(node string) bool {
	return time.Since(k.book.heard(node)) > lostAfter*time.Second
}

// HadClients reports whether another node was heard from within some time, and had open sessions in its last list or
// report. They may have ended since, because only a new or dropped session causes a list.
func (k *Keeper) HadClients(node string, within time.Duration) bool {
	k.book.mu.Lock()
	defer k.book.mu.Unlock()
	n := k.book.nodes[node]
	return n != nil && time.Since(n.heard) < within && len(n.listed)+len(n.recent) > 0
}

// Receive takes the list of a node.
func (k *Keeper) Receive(_ context.Context, l List) (struct{}, error) {
	err := k.book.take(l, time.Now())
	if err == nil {
		k.cfg.Log.Debug("a node has listed its sessions", "peer", l.Node, "sessions", l.count())
	}
	return struct{}{}, err
}

// Share sends the sessions of the port to all nodes until ctx ends.
func (k *Keeper) Share(ctx context.Context) error {
	var senders sync.WaitGroup
	defer senders.Wait()
	senders.Go(func() { k.learnHost(ctx) })
	senders.Go(func() { k.reportRecent(ctx) })
	for started := map[string]bool{}; ctx.Err() == nil; notify.Pause(ctx, notify.Next(time.Second)) {
		for _, node := range k.book.names() {
			if !started[node] {
				started[node] = true
				senders.Go(func() { k.sendTo(ctx, node) })
			}
		}
	}
	return nil
}

// reportRecent reports new sessions at once. A short connection can hold a lock before any list has it.
func (k *Keeper) reportRecent(ctx context.Context) {
	var paid time.Time // the reports so far have used the budget up to this time
	for ctx.Err() == nil {
		changed, last := k.cfg.Port.SessionsChanged(), k.recent.Load()
		next := &report{Process: k.process}
		next.Source, next.Recent = k.cfg.Port.Newest(maxRecent, recentTime)
		k.recent.Store(next)
		var aged <-chan time.Time
		if len(next.Recent) > 0 {
			aged = time.After(time.Second)
			if !slices.Equal(next.Recent, last.Recent) {
				k.cfg.ReportNow()
			}
		}
		paid = time.Now().Add(max(time.Until(paid), -reportBurst*reportEvery) + reportEvery)
		notify.Pause(ctx, time.Until(paid))
		select {
		case <-ctx.Done():
		case <-changed:
		case <-aged:
		}
	}
}

// learnHost asks each source once how it names this node, when the port has been used.
func (k *Keeper) learnHost(ctx context.Context) {
	var forwarded uint64
	for known, avoided := "", false; notify.Pause(ctx, notify.Next(time.Second)); {
		port, now := k.cfg.Port.Status(), k.cfg.Situation()
		if port.Target == known && now.AvoidsLoopback == avoided {
			forwarded = port.Forwarded
		}
		if port.Forwarded == forwarded || !now.Calm {
			continue
		}
		host, err := k.cfg.Host(ctx)
		if err != nil {
			k.cfg.Log.Debug("cannot ask the source how it sees this node", "error", err)
			notify.Pause(ctx, max(pauseAfter(err), loginEvery))
			continue
		}
		known, avoided = port.Target, now.AvoidsLoopback
		k.host.Store(&host)
	}
}

// sendTo sends a list to one node after each change, and after each start of that node.
func (k *Keeper) sendTo(ctx context.Context, node string) {
	type version struct {
		sessions <-chan struct{}
		host     string
		receiver int64
	}
	var sent version
	for mark := 0; ctx.Err() == nil; {
		r, up := k.reportOf(node)
		now, pause := version{k.cfg.Port.SessionsChanged(), *k.host.Load(), r.Process}, time.Duration(0)
		if now != sent {
			pause = listEvery
		}
		if up && now != sent {
			sessions, next := k.cfg.Port.Sessions(mark)
			l := List{k.cfg.Name, k.process, time.Since(k.started), now.host, sessions}
			if k.send(ctx, node, l) {
				sent, mark = now, next
			}
			pause += time.Duration(l.count()) * listEach
		}
		notify.Pause(ctx, pause)
		select {
		case <-ctx.Done():
		case <-now.sessions:
		case <-time.After(notify.Next(time.Second)):
		}
	}
}

func (k *Keeper) send(ctx context.Context, node string, l List) bool {
	if node == k.cfg.Name {
		return k.book.take(l, time.Now()) == nil
	}
	ctx, cancel := context.WithTimeout(ctx, sendTime)
	defer cancel()
	err := k.cfg.Send(ctx, node, l)
	if err != nil {
		k.cfg.Log.Debug("cannot send the forwarded sessions; retrying", "peer", node, "error", err)
	}
	return err == nil
}
