package ports

import (
	"context"
	"sync/atomic"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/routing"
	"kingbus/internal/mysql/wire"
)

// The port forwards only to a server that the cluster has accepted as its source. The leader does that with each link,
// which the stream records with its address. But while there is no link, a restored server can appear at that address.
// So the node then looks at the server itself before a new connection. That also works while replication is stopped.

const (
	// RecognizeEvery is the time between two calls of Recognize.
	RecognizeEvery = 2 * time.Second
	// knownTime is how long a server counts as unchanged. No restore is faster, so a switchover needs no look.
	knownTime = time.Second
)

// sighting is what a node last knew about the server at an address.
type sighting struct {
	address string
	at      time.Time
	// stranger is why that server is not the accepted one, or "".
	stranger string
}

// sightings has the last sighting, or nil.
type sightings struct{ atomic.Pointer[sighting] }

// of returns the last sighting if it concerns an address.
func (s *sightings) of(address string) sighting {
	if last := s.Load(); last != nil && last.address == address {
		return *last
	}
	return sighting{}
}

// unaccepted returns why the cluster has not accepted the server at the source's address, or "". It does not wait.
func (p *Port) unaccepted(address string) string {
	if address == "" || p.Emergency.Open() {
		return ""
	}
	host, port := p.Stream.LinkedTo()
	f := p.Logins.LinkFor(address)
	// If the cluster's setting names no server, each node may have its own way to the source.
	if host == "" || f.Setting.Host != "" && (host != f.Source.Host || port != f.Source.Port) {
		return "kingbus has not begun to follow " + address
	}
	if why := p.seen.of(address).stranger; why != "" {
		return "the server at " + address + " " + why
	}
	return ""
}

// noteLink notes that the leader vouches for the source at an address.
func (p *Port) noteLink(address string) { p.seen.Store(&sighting{address: address, at: time.Now()}) }

// lookAt compares the server at an address with the stream. Its results are those of
// primaryproxy.Config.Opening.
func (p *Port) lookAt(ctx context.Context, address string) (wait bool, err error) {
	if last := p.seen.of(address); last.stranger == "" && time.Since(last.at) < knownTime {
		return false, nil
	}
	puller, err := p.Uplink.NewPuller(p.Logins.LinkFor(address))
	if err != nil {
		return false, nil //nolint:nilerr // the status shows why this node cannot follow the source
	}
	began := time.Now()
	why, err := puller.Stranger(ctx)
	switch {
	case err != nil:
		return routing.Unanswered(ctx, err)
	case p.seen.of(address).at.Before(began): // otherwise, the leader has accepted it meanwhile
		p.seen.Store(&sighting{address, began, why})
	}
	return why != "", nil
}

// Recognize looks at a source that the leader or this node has refused, even if no client connects. It also checks the
// pinned key while the port holds its connections, because no leader does that then.
func (p *Port) Recognize(ctx context.Context) {
	address, link := p.Router.LastKnown(), p.Fleet.Host.Link()
	if address != "" && (link.Diverged || p.seen.of(address).stranger != "") {
		_, _ = p.lookAt(ctx, address) // the status has the errors of the link
	}
	f := p.Following.Load()
	if p.Admission.sawWrongKey(f) || f.Source.TLS == wire.TLSPinned && p.forwarder.Status().Suspended {
		ctx, cancel := context.WithTimeout(ctx, fleet.SlowTime)
		defer cancel()
		_ = p.Uplink.LoginAt(ctx, f.Source.Addr()) // the login records the result for Admission.WrongKey
	}
}
