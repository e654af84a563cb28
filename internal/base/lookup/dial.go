package lookup

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// DialFunc is the type of net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Dial replaces the DialContext of a net.Dialer without options.
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return Before(new(net.Dialer).DialContext)(ctx, network, address)
}

// Before returns a function that looks the host up, and calls dial with IP addresses. So a time limit of dial does
// not include the look-up. The errors are those of a net.Dialer.
func Before(dial DialFunc) DialFunc { return system.before(dial) }

func (c *cache) before(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, port, named := split(address)
		if !named || network != "tcp" {
			return dial(ctx, network, address)
		}
		found, err := c.addresses(ctx, host)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
		return dialAny(ctx, dial, found, port)
	}
}

// split splits HOST:PORT. named is false unless the host needs a look-up.
func split(address string) (host, port string, named bool) {
	host, port, _ = net.SplitHostPort(address) // the host is then empty
	_, err := netip.ParseAddr(host)
	return host, port, host != "" && err != nil
}

// dialAny returns the first connection, or the error of the first address. The other addresses get their turn when
// the first one fails, or is silent.
func dialAny(ctx context.Context, dial DialFunc, ips []netip.Addr, port string) (net.Conn, error) {
	first := net.JoinHostPort(ips[0].String(), port)
	if len(ips) == 1 {
		return dial(ctx, "tcp", first)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	failed, others := make(chan struct{}), make(chan net.Conn, 1)
	go func() {
		defer close(others)
		select {
		case <-ctx.Done():
			return
		case <-failed:
		case <-time.After(patience):
		}
		if c, err := dialAny(ctx, dial, ips[1:], port); err == nil {
			others <- c
			cancel()
		}
	}()
	c, err := dial(ctx, "tcp", first)
	if err == nil {
		cancel()
	} else {
		close(failed)
	}
	if other := <-others; other != nil {
		if err != nil {
			return other, nil
		}
		_ = other.Close()
	}
	return c, err
}
