package switchover

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/failover/routing"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
)

// stubHost is a Host whose methods a test can replace.
type stubHost struct {
	failover           string
	stalled            atomic.Int64  // kingbus_failover_stalled
	rejoin             func() string // may be nil
	innoDB             *atomic.Bool  // kingbus_source_syncs; may be nil
	afterCrash         *atomic.Bool  // kingbus_failover_accept_loss; may be nil
	window             *atomic.Bool  // kingbus_primary_accept_window; may be nil
	source             func() string
	link               func() fleet.Link
	usable             func() bool
	nodes              func() []mysqlctl.Node
	here               mysqlctl.Node
	follow             func(context.Context, meta.Keeper, mysqlctl.Server) error
	unfollow, refollow func(context.Context, meta.Keeper) error
	attach             func(context.Context, string) (mysqlctl.Replication, error)
	approach           func(mysqlctl.Server) // may be nil
	hook               func(context.Context, string, roster.Switch) error
}

// newStubHost returns a host without a link, which makes c follow a server at once.
func newStubHost(c *fakeCluster) *stubHost {
	nodes := []mysqlctl.Node{{Host: "127.0.0.1", Port: 1}}
	return &stubHost{
		source: func() string { return "" },
		link:   func() fleet.Link { return fleet.Link{} },
		usable: func() bool { return true },
		nodes:  func() []mysqlctl.Node { return nodes },
		follow: func(_ context.Context, _ meta.Keeper, s mysqlctl.Server) error {
			c.follow(s)
			return nil
		},
		unfollow: func(context.Context, meta.Keeper) error { return nil },
		refollow: func(context.Context, meta.Keeper) error { return nil },
		attach: func(_ context.Context, name string) (mysqlctl.Replication, error) {
			c.attached = append(c.attached, name)
			return mysqlctl.Replication{Nodes: nodes, User: "kingbus-" + name, Password: secret}, nil
		},
		hook: func(context.Context, string, roster.Switch) error { return nil },
	}
}

func (h *stubHost) Source() string   { return h.source() }
func (h *stubHost) Link() fleet.Link { return h.link() }
func (h *stubHost) Variables() variable.Values {
	v := variable.Values{Failover: h.failover, FailoverStalled: time.Duration(h.stalled.Load())}
	v.PrimaryAcceptWindow = h.window != nil && h.window.Load()
	v.FailoverAfterCrash = h.afterCrash != nil && h.afterCrash.Load()
	if h.rejoin != nil {
		v.Rejoin = h.rejoin()
	}
	if h.innoDB != nil && h.innoDB.Load() {
		v.SourceSyncs = variable.SyncsInnoDB
	}
	return v
}

func (h *stubHost) Usable() bool           { return h.usable() }
func (h *stubHost) Nodes() []mysqlctl.Node { return h.nodes() }
func (h *stubHost) Here() mysqlctl.Node    { return h.here }

func (h *stubHost) Follow(ctx context.Context, k meta.Keeper, s mysqlctl.Server) error {
	return h.follow(ctx, k, s)
}

func (h *stubHost) Unfollow(ctx context.Context, k meta.Keeper) error { return h.unfollow(ctx, k) }
func (h *stubHost) Refollow(ctx context.Context, k meta.Keeper) error { return h.refollow(ctx, k) }

func (h *stubHost) Attach(ctx context.Context, name string) (mysqlctl.Replication, error) {
	return h.attach(ctx, name)
}

func (h *stubHost) Hook(ctx context.Context, event string, s roster.Switch) error {
	return h.hook(ctx, event, s)
}

// hostOf returns the host of a Runner from newCluster.
func hostOf(r *Runner) *stubHost { return r.fleet.Host.(*stubHost) }

func (h *stubHost) Approach(_ context.Context, s mysqlctl.Server) func() {
	return func() {
		if h.approach != nil {
			h.approach(s)
		}
	}
}

// parts has all that a node offers for its managed servers.
type parts struct {
	*roster.Store
	*fleet.Fleet
	*rejoin.Rejoiner
	*routing.Router
	*Commands
}

func (r *Runner) parts() parts {
	return parts{r.fleet.Store, r.fleet, r.rejoiner, routing.NewRouter(r.fleet), NewCommands(r.fleet)}
}

// configOf returns the Config of a Runner.
func configOf(f *fleet.Fleet, log *slog.Logger) Config {
	return Config{Fleet: f, Rejoiner: rejoin.NewRejoiner(f, nil, nil), Attempt: &detect.Attempt{}, Log: log}
}
