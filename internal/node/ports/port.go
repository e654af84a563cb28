// Package ports runs primary-listen, the port that forwards applications to the source. It connects primaryproxy,
// routing and orphans, and asks the other nodes about their ports.
package ports

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/base/lookup"
	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/logins"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/orphans"
	"kingbus/internal/failover/routing"
	"kingbus/internal/failover/uplink"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/stream"
)

// Networks is the setting primary-networks. Call Allow before any other use. It is safe for concurrent use.
type Networks struct {
	list atomic.Pointer[input.Networks]
}

// Allow puts a value of the setting into effect.
func (w *Networks) Allow(networks string) {
	list, _ := input.ParseNetworks(networks) // package variable has checked them
	w.list.Store(&list)
}

// Config has what a Port needs.
type Config struct {
	Settings     *config.Config
	Log          *slog.Logger
	Stream       *stream.Stream
	Variables    *variable.Store
	Following    *logins.Current
	Fleet        *fleet.Fleet
	Logins       *logins.Logins
	Uplink       *uplink.Keeper
	Monitor      *detect.Monitor
	Router       *routing.Router
	Emergency    *routing.Emergency
	Admission    *Admission
	Applications *Applications
	Networks     *Networks
	Route        *lookup.Route
	Requests     *meta.Requests
	Reports      *meta.Reports
	Journal      *journal.Recorder
	// Addresses has a report of each running node.
	Addresses meta.Section[*mysqlctl.Node]
	// Cluster returns this node's view of its cluster.
	Cluster func() api.Cluster
	// AvoidsLoopback is lookup.Route.Avoid, and LoginFails is that of routing.Surroundings.
	AvoidsLoopback, LoginFails func() bool
}

// Port is primary-listen, and what a node knows about the ports of the others. A node with that setting calls Mark,
// Open and WatchPaths, in this order. Any other node calls only WatchPaths. Both do so before any part runs.
type Port struct {
	Config
	// These three are nil without primary-listen.
	listener  *net.TCPListener
	forwarder *primaryproxy.Forwarder
	drainer   *routing.Drainer

	draining  atomic.Bool
	seen      sightings
	readiness *routing.Readiness
	orphans   *orphans.Keeper
	// cleanStart is that of orphans.Config.
	cleanStart bool
}

// New returns a Port that is not open yet.
func New(cfg Config) *Port { return &Port{Config: cfg} }

// Open creates the forwarder for a listener, and makes it known to the operators and to the verdict.
func (p *Port) Open(l net.Listener) {
	log := p.Log.With("part", "primary")
	log.Info("forwarding connections of applications to the source", "address", l.Addr().String())
	f := primaryproxy.New(primaryproxy.Config{
		Allowed:  p.allows,
		Cut:      p.noteCut,
		Log:      log,
		Login:    p.Uplink.LoginAt,
		NoTarget: p.noPrimary,
		Opening:  p.opening,
		Route:    p.Route,
		Prover:   func(to string) primaryproxy.Prover { return p.prover(log, to) },
	})
	p.listener, p.forwarder, p.drainer = l.(*net.TCPListener), f, routing.NewDrainer(f)
	p.Applications.ports = f.Ports
	meta.Handle(p.Requests, requestDrain, p.drainer.Answer)
	meta.Handle(p.Requests, requestOverdue, p.answerOverdue)
	p.notePort() // the forwarder must not have a target yet
	p.answerConnections()
}

// Exposed reports whether the port is open, and other machines can reach it.
func (p *Port) Exposed() bool {
	return p.listener != nil && !p.listener.Addr().(*net.TCPAddr).IP.IsLoopback()
}

// closed reports whether the port admits nobody, because primary-networks is missing. A node that does not know its
// cluster yet has no source either, and tells its clients to try another node.
func (p *Port) closed() bool {
	return len(*p.Networks.list.Load()) == 0 && p.Exposed() && p.Stream.HasIdentity()
}

// allows implements primaryproxy.Config.Allowed.
func (p *Port) allows(client netip.Addr) bool {
	if list := *p.Networks.list.Load(); len(list) > 0 {
		return list.Contains(client)
	}
	return !p.closed()
}

// Serve forwards the connections of an open port until ctx ends, and closes its listener.
func (p *Port) Serve(ctx context.Context) error { return p.forwarder.Serve(ctx, p.listener) }

// FollowSource keeps the target of an open port up to date, until ctx ends.
func (p *Port) FollowSource(ctx context.Context) error {
	f, avoided, emergency, last := p.forwarder, p.AvoidsLoopback(), false, ""
	p.Router.WatchPrimary(ctx, func() {
		avoids := p.AvoidsLoopback()
		if avoids != avoided && p.Route.Loops(f.Status().Target) { // the sessions have the accounts of another host
			f.Target("")
		}
		avoided = avoids
		settings := p.Fleet.Store.Now() // before the target, as Follow requires
		began, wasEmergency := time.Now(), emergency
		emergency = p.Emergency.Open()
		target := p.Primary()
		known, followed := p.Router.LastKnown(), p.Fleet.Host.Link().Followed
		if followed || target != "" && last != "" && target != last { // the leader reports a new link a moment later
			p.noteLink(known)
		}
		last = cmp.Or(target, last)
		// An emergency ends without a majority only if it has found another writer, or a wrong key.
		if target != "" || wasEmergency || !p.Admission.trusted(p.Following.Load()) || p.unaccepted(known) != "" {
			f.Target(target)
		} else {
			f.Suspend(known, began) // at a fence, that closes the connections
		}
		p.drainer.Follow(settings)
		p.notePort()
		if !followed {
			f.Suspect()
		}
	})
	return nil
}

// Drain is the first step of a normal stop. All parts still run.
func (p *Port) Drain() {
	p.orphans.AnnounceStop()
	if p.forwarder != nil {
		p.draining.Store(true)
		p.forwarder.Drain(context.Background(), p.Settings.DrainTimeout)
	}
}

// Draining reports whether Drain has begun at an open port.
func (p *Port) Draining() bool { return p.draining.Load() }

// prover returns the proofs for the responses of the source at an address.
func (p *Port) prover(log *slog.Logger, address string) primaryproxy.Prover {
	return p.Router.Prover(routing.ProverConfig{
		Address: address, Log: log, Emergency: p.Emergency, Has: p.Stream.HasExecuted, Watch: p.Stream.Watch,
		Dial: func(ctx context.Context) (mysqlctl.Conn, error) {
			c, err := p.Uplink.SourceSession(ctx, address)
			if err != nil {
				return mysqlctl.Conn{}, err
			}
			return mysqlctl.Over(c), nil
		},
		Leader: uplink.Leader{Requests: p.Requests}.Stored,
	})
}

// Primary returns the address of the server that accepts writes, or "": see routing.Router and unaccepted.
func (p *Port) Primary() string {
	address, err := p.Router.Primary()
	if err != nil {
		p.Log.Error("cannot read the last switch of the source", "error", err, "next_step", uplink.SameVersion)
	}
	if p.unaccepted(address) != "" {
		return ""
	}
	return address
}

// noPrimary returns why Primary has returned "".
func (p *Port) noPrimary() primaryproxy.Reason {
	switch {
	case p.Emergency.Open():
	case p.Admission.sawWrongKey(p.Following.Load()):
		return primaryproxy.SourceUntrusted
	case p.Admission.caughtUp.Load() == nil:
		return primaryproxy.NoMajority
	case !p.Admission.trusted(p.Following.Load()) && p.Admission.sourceKey.Load() != nil:
		// Without a result for the key, no leader has reached the source yet.
		return primaryproxy.SourceUntrusted
	case p.unaccepted(p.Router.LastKnown()) != "":
		return primaryproxy.SourceUnaccepted
	}
	return primaryproxy.NoSource
}

// opening is primaryproxy.Config.Opening. Without a majority, kingbus makes no server writable.
func (p *Port) opening(ctx context.Context, address string) (bool, error) {
	if p.Emergency.Open() {
		return false, nil
	}
	if wait, err := p.lookAt(ctx, address); wait || err != nil {
		return wait, err
	}
	return p.Router.Opening(ctx, address)
}

// Status returns nil without primary-listen.
func (p *Port) Status() *primaryproxy.Status {
	if p.forwarder == nil {
		return nil
	}
	s := p.forwarder.Status()
	s.Address, s.Networks = p.listener.Addr().String(), p.Networks.list.Load().String()
	s.Closed, s.Unaccepted = p.closed(), p.unaccepted(p.Router.LastKnown())
	return &s
}
