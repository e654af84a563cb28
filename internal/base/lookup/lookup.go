// Package lookup finds the addresses of host names, and connects to them.
//
// The system waits 5 s for a dead resolver before it asks the next one. That is longer than most time limits of a
// node. So a look-up that gets no response is repeated with less patience for each resolver. A node also keeps the
// last addresses of its servers and peers, and uses them while look-ups are slow or fail: see Keep.
//
// Callers keep the name as the server's address. So certificates and pinned keys are checked as without this package.
package lookup

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"kingbus/internal/base/notify"
)

const (
	// patience is how long a resolver or an address may be silent before the next one gets its turn.
	patience = 300 * time.Millisecond
	// quick is how long a caller waits for a look-up if the last addresses are kept.
	quick = 100 * time.Millisecond
	// A result serves callers without another look-up for freshFor. After a look-up that was not quick, that is
	// restFor, which lasts until the next refresh.
	freshFor = time.Second
	restFor  = 2 * refreshEvery

	refreshEvery = 5 * time.Second
	// refreshTime limits a look-up of Keep.
	refreshTime = 20 * time.Second
	// keptFor is how long a name stays after Keep has last listed it.
	keptFor = time.Minute
)

// system belongs to the process, as its resolvers do.
var system = &cache{
	patient:   net.DefaultResolver.LookupNetIP,
	impatient: impatientResolver(new(net.Dialer).DialContext).LookupNetIP,
}

// Addresses returns the addresses of a host name or an IP address. The caller must not change them.
func Addresses(ctx context.Context, host string) ([]netip.Addr, error) {
	return system.addresses(ctx, host)
}

// Keep refreshes the names in a list of HOST:PORT until ctx ends. Their last addresses outlast any outage of the
// resolvers.
func Keep(ctx context.Context, list func() []string) { system.keep(ctx, list) }

// cache has the kept names, and the results of the last seconds.
type cache struct {
	patient, impatient func(ctx context.Context, network, host string) ([]netip.Addr, error)

	mu    sync.Mutex
	names map[string]entry
}

type entry struct {
	addresses   []netip.Addr
	fresh, kept time.Time // until then
}

func (c *cache) addresses(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil
	}
	c.mu.Lock()
	last := c.names[host]
	c.mu.Unlock()
	switch now := time.Now(); {
	case last.addresses == nil:
	case now.Before(last.fresh):
		return last.addresses, nil
	case now.Before(last.kept):
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, quick)
		defer cancel()
	}
	return c.refresh(ctx, host)
}

// refresh looks a name up. If that fails, it returns the kept addresses. Even "not found" removes none, because
// the only resolver that knows the name may be down, and the next one then denies it at once.
func (c *cache) refresh(ctx context.Context, host string) ([]netip.Addr, error) {
	began := time.Now()
	found, err := c.ask(ctx, host)
	took := time.Since(began)
	c.change(host, func(e *entry) {
		if err == nil {
			e.addresses = found
		}
		found, e.fresh = e.addresses, time.Now().Add(freshFor)
		if took >= quick*9/10 { // the caller's limit has begun earlier
			e.fresh = time.Now().Add(restFor)
		}
	})
	if found == nil {
		return nil, err
	}
	return found, nil
}

// change removes the outdated entries, and then changes one.
func (c *cache) change(host string, f func(*entry)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.names == nil {
		c.names = map[string]entry{}
	}
	now := time.Now()
	maps.DeleteFunc(c.names, func(_ string, e entry) bool { return !now.Before(e.fresh) && !now.Before(e.kept) })
	e := c.names[host]
	f(&e)
	c.names[host] = e
}

// ask asks the resolvers. Only the patient look-up decides that there is no address: all resolvers may be slow.
func (c *cache) ask(ctx context.Context, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var sooner []netip.Addr
	var group sync.WaitGroup
	group.Go(func() {
		if !notify.Pause(ctx, patience) {
			return
		}
		if found, err := c.impatient(ctx, "ip", host); err == nil {
			sooner = found
			cancel()
		}
	})
	found, err := c.patient(ctx, "ip", host)
	cancel()
	group.Wait()
	if err != nil && sooner != nil {
		found, err = sooner, nil
	}
	for i := range found {
		found[i] = found[i].Unmap()
	}
	return found, err
}

// impatientResolver fails if one of its queries gets no response in time. Go would otherwise return only one kind of
// address, or go on to the next search domain, where the name can belong to another host.
func impatientResolver(dial DialFunc) *net.Resolver {
	return &net.Resolver{PreferGo: true, StrictErrors: true, Dial: briefly(dial)}
}

// briefly closes each connection to a resolver early. Go then asks the next resolver.
func briefly(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		c, err := dial(ctx, network, address)
		if err == nil {
			time.AfterFunc(patience, func() { _ = c.Close() }) // Go would replace a deadline
		}
		return c, err
	}
}

func (c *cache) keep(ctx context.Context, list func() []string) {
	var group sync.WaitGroup
	defer group.Wait()
	var pending sync.Map // so that one slow name does not delay the others
	for ; ctx.Err() == nil; notify.Pause(ctx, notify.Next(refreshEvery)) {
		var hosts []string
		for _, address := range list() {
			if host, _, named := split(address); named && !slices.Contains(hosts, host) {
				hosts = append(hosts, host)
			}
		}
		for _, host := range hosts {
			c.change(host, func(e *entry) { e.kept = time.Now().Add(keptFor) })
			if _, busy := pending.LoadOrStore(host, true); busy {
				continue
			}
			group.Go(func() {
				defer pending.Delete(host)
				ctx, cancel := context.WithTimeout(ctx, refreshTime)
				defer cancel()
				_, _ = c.refresh(ctx, host) // a connection reports the error
			})
		}
	}
}
