package trust

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/base/lookup"
	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/archive"
)

const (
	// freshFor is how long a Guard uses what it has read. A command can run for hours.
	freshFor = 5 * time.Second
	// readTime limits the reads during a login. Some logins have only 3 s, and a refusal must not become a timeout.
	readTime = 1500 * time.Millisecond
)

// NoTLS stands for the key of a server that offers no TLS.
const NoTLS = "none"

// ErrRefused matches the error of a Guard for a server that has not proven who it is.
var ErrRefused = errors.New("so kingbus did not send the password")

// Guard verifies the servers at which a command logs in, with what Verifier.Known has returned at a node. It pins
// no key. A nil Guard knows no server. The methods are safe for concurrent use.
type Guard struct {
	read func(context.Context) ([]archive.Server, error)
	// lags means that read can be a moment behind the cluster.
	lags bool

	mu    sync.Mutex
	known []archive.Server
	at    time.Time // of the last read
}

// NewGuard returns a Guard that asks a node with read.
func NewGuard(ctx context.Context, read func(context.Context) ([]archive.Server, error)) (*Guard, error) {
	known, err := read(ctx)
	return &Guard{read: read, known: known, at: time.Now()}, err
}

// ArchiveGuard returns a Guard that reads an archive. It needs no key. An archive without an intact state has no
// servers, because a restore must still work. The readers of its binlog report the corruption.
func ArchiveGuard(ctx context.Context, a *archive.Archive) (*Guard, error) {
	g, err := NewGuard(ctx, func(ctx context.Context) ([]archive.Server, error) {
		state, err := a.State(ctx)
		if err != nil && !errors.Is(err, archive.ErrNoState) && !errors.As(err, new(*archive.DamagedError)) {
			return nil, fmt.Errorf("read the keys of the servers from the archive: %w", err)
		}
		return state.Servers, nil
	})
	g.lags = true
	return g, err
}

type acceptedKey struct{}

// Accepting returns a context whose logins also trust a server with one of some keys, which an operator has named.
func Accepting(ctx context.Context, keys []string) context.Context {
	return context.WithValue(ctx, acceptedKey{}, keys)
}

// Accepted returns the keys of Accepting.
func Accepted(ctx context.Context) []string {
	keys, _ := ctx.Value(acceptedKey{}).([]string)
	return keys
}

// Policy is the dialer.Policy of a command.
func (g *Guard) Policy(address string, target dialer.Target) (dialer.Trust, error) {
	out, err := dialer.Stranger(address, target)
	return g.Add(address, out), err
}

// Add returns a Trust that also refuses what the Guard refuses at a TCP address.
func (g *Guard) Add(address string, to dialer.Trust) dialer.Trust {
	if g != nil {
		to.CheckKey = func(ctx context.Context, chain []*x509.Certificate) error { return g.check(ctx, address, chain) }
	}
	return to
}

// check reads again before it refuses, because the cluster may just have accepted a new key.
func (g *Guard) check(login context.Context, address string, chain []*x509.Certificate) error {
	ctx, cancel := context.WithTimeout(login, readTime)
	defer cancel()
	err := verify(login, g.servers(ctx, freshFor), address, chain)
	for again := err != nil; again; {
		err = verify(login, g.servers(ctx, 0), address, chain)
		again = err != nil && g.lags && notify.Pause(ctx, readTime/6)
	}
	return err
}

// servers returns what is at most so old. If that cannot be read, the last result still applies.
func (g *Guard) servers(ctx context.Context, age time.Duration) []archive.Server {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.at) >= age {
		if known, err := g.read(ctx); err == nil {
			g.known = known
		}
		g.at = time.Now()
	}
	return g.known
}

// verify returns nil if the server at an address may get a password. chain is empty without TLS.
func verify(ctx context.Context, known []archive.Server, address string, chain []*x509.Certificate) error {
	shown := ""
	if len(chain) > 0 {
		shown = wire.KeyFingerprint(chain[0])
	}
	if slices.Contains(Accepted(ctx), cmp.Or(shown, NoTLS)) {
		return nil
	}
	var refusal error
	for _, s := range serversAt(ctx, known, address) {
		err := proves(s, shown, chain)
		if err == nil {
			return nil
		}
		next := "renew its certificate, or correct its CA in the cluster"
		if key, changed := errors.AsType[*follow.KeyError](err); changed {
			next = "run `" + key.Command(s.Name) + "` if the change was on purpose"
		}
		refusal = fmt.Errorf("%w, %w. Check the server, and %s. To trust it only for this command, add --accept-key %s",
			err, ErrRefused, next, cmp.Or(shown, NoTLS))
	}
	return refusal
}

// proves returns nil if the server's CA has signed a chain, or if the cluster remembers its key. A server with
// neither has nothing to prove.
func proves(s archive.Server, shown string, chain []*x509.Certificate) error {
	if s.CA != "" {
		roots, mode := x509.NewCertPool(), wire.TLSVerifyCA
		roots.AppendCertsFromPEM([]byte(s.CA)) // an empty pool verifies nothing
		if s.VerifyHost {
			mode = wire.TLSVerifyIdentity
		}
		host, _, _ := net.SplitHostPort(s.Address) // a malformed address has no valid certificate
		if err := mode.Verify(chain, roots, host); err == nil || s.Key == "" {
			return err
		}
	}
	return follow.Keys{Key: s.Key, Next: s.NextKey}.Check(shown)
}

// serversAt returns the known servers that an address may mean. People also use a server's name, another name of
// its machine, its IP address, or localhost.
func serversAt(ctx context.Context, known []archive.Server, address string) []archive.Server {
	if i := slices.IndexFunc(known, func(s archive.Server) bool { return s.Address == address }); i >= 0 {
		return known[i : i+1]
	}
	host, port, _ := net.SplitHostPort(address) // the command has connected to it
	return slices.DeleteFunc(slices.Clone(known), func(s archive.Server) bool {
		knownHost, knownPort, _ := net.SplitHostPort(s.Address)
		return knownPort != port || !sameName(host, knownHost) && !sameName(host, s.Name) &&
			!sameMachine(ctx, host, knownHost)
	})
}

func sameName(a, b string) bool {
	return strings.EqualFold(strings.TrimSuffix(a, "."), strings.TrimSuffix(b, "."))
}

// sameMachine reports whether two hosts have a common address, or one is loopback and the other is this machine.
// Two addresses that are written as loopback can have different servers.
func sameMachine(ctx context.Context, a, b string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	ofA, _ := lookup.Addresses(ctx, a) // a host without addresses equals no other
	ofB, _ := lookup.Addresses(ctx, b)
	shared := func(ip netip.Addr) bool {
		return slices.ContainsFunc(ofB, func(other netip.Addr) bool { return other.Unmap() == ip.Unmap() })
	}
	if slices.ContainsFunc(ofA, shared) {
		return true
	}
	return slices.ContainsFunc(slices.Concat(ofA, ofB), netip.Addr.IsLoopback) &&
		(!lookup.IsLoopback(a) || !lookup.IsLoopback(b)) && lookup.IsOwn(ctx, a) && lookup.IsOwn(ctx, b)
}
