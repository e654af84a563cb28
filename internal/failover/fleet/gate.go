package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"kingbus/internal/base/lookup"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/follow"
)

// Gate asks roster.Roster.Gate about a server that the caller knows only by its address.
type Gate struct {
	fleet *Fleet

	mu      sync.Mutex
	trusted map[string]time.Time // when each server last showed no reason for distrust, by name
}

// NewGate returns a Gate.
func NewGate(f *Fleet) *Gate { return &Gate{fleet: f, trusted: map[string]time.Time{}} }

// trustTime is how long forwarded reads rely on the GTIDs that a server has shown.
const trustTime = 2 * time.Second

// Unreadable returns an error if a server must get no reads. The server may have several addresses, so Unreadable
// asks for its mysqlctl.Server.UUID if the cluster may distrust any server.
func (g *Gate) Unreadable(ctx context.Context, address string, identify func() (string, error)) error {
	now := g.fleet.Now()
	if !now.MayDistrust() {
		return nil
	}
	uuid, err := identify()
	if err != nil {
		return err
	}
	host, port, _ := net.SplitHostPort(address) // the UUID is enough
	number, _ := strconv.ParseUint(port, 10, 16)
	s := mysqlctl.Server{Host: host, Port: uint16(number), UUID: uuid}
	if err := g.check(ctx, now, health.BlocksReads, s); err != nil {
		return fmt.Errorf("%w. Meanwhile, set reads-from to another server", err)
	}
	return nil
}

// ForOperators is roster.ForOperators. It also refuses a source that the cluster distrusts.
func (g *Gate) ForOperators() meta.Keeper { return gated{roster.ForOperators(g.fleet.Stream), g} }

type gated struct {
	meta.Keeper
	gate *Gate
}

func (k gated) ChangeSettings(ctx context.Context, revision uint64, values roster.Change) error {
	var to mysqlctl.Server // its host and its port
	_ = json.Unmarshal(values[follow.Key], &to)
	// With another revision, the change fails, and its caller decides again.
	if now := k.gate.fleet.Now(); to.Host != "" && now.MayDistrust() {
		for _, s := range now.Managed() {
			if s.Port == to.Port && sameHost(ctx, s.Host, to.Host) {
				to = s
			}
		}
		if err := k.gate.check(ctx, now, health.BlocksFollowing, to); err != nil {
			return err
		}
	}
	return k.Keeper.ChangeSettings(ctx, revision, values)
}

// sameHost reports whether two names are known to have a common address.
func sameHost(ctx context.Context, a, b string) bool {
	ctx, cancel := context.WithTimeout(ctx, CheckTime)
	defer cancel()
	if a == b {
		return true
	}
	first, _ := lookup.Addresses(ctx, a)
	second, _ := lookup.Addresses(ctx, b)
	return slices.ContainsFunc(first, func(ip netip.Addr) bool { return slices.Contains(second, ip) })
}

// check judges the server with the address or the UUID of s.
func (g *Gate) check(ctx context.Context, now *roster.Roster, use health.Effect, s mysqlctl.Server) error {
	s = known(now, s)
	// The records come first, because a rewind can block queries. The data of the present source are the truth.
	if err := now.Gate(use, s, roster.Observed{}); err != nil || strings.EqualFold(s.UUID, g.fleet.SourceUUID()) {
		return err
	}
	skips := now.SkipsSyncs(s.UUID)
	g.mu.Lock()
	recent := time.Since(g.trusted[s.Name]) < trustTime
	g.mu.Unlock()
	if recent && !skips && use == health.BlocksReads {
		return nil
	}
	l := Listed{err: errors.New("it is not managed, so run `kingbus server add`")}
	if now.Manages(s.Name) {
		ctx, cancel := context.WithTimeout(ctx, CheckTime)
		defer cancel()
		l = g.fleet.Polling().Look(ctx, s, instance.Role|instance.GTIDs)
	}
	if l.err != nil && skips { // no record names the servers that have removed transactions
		return fmt.Errorf("%s has skipped syncs for a failover, and kingbus cannot see whether it has restarted: %w",
			s.Name, l.err)
	}
	if err := now.Gate(use, s, l.seen); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.trusted[s.Name] = time.Now()
	return nil
}

// known returns the managed server with the address of s, or else with its UUID. Without one, it gives s a name.
func known(now *roster.Roster, s mysqlctl.Server) mysqlctl.Server {
	found := s
	found.Name = s.Address()
	if w, unfinished := now.Unfinished(s); unfinished {
		found.Name, found.UUID = w.Server, w.UUID
		return found
	}
	for _, managed := range now.Managed() {
		if managed.Address() == s.Address() {
			return managed
		}
		if s.UUID != "" && strings.EqualFold(managed.UUID, s.UUID) {
			found = managed
		}
	}
	return found
}
