package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"syscall"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/raftlog/meta"
)

// listen opens the socket for replicas, and returns that of the HTTP API.
func (n *Node) listen() (web net.Listener, err error) {
	if n.mysql, err = listen("mysql-listen", n.cfg.MySQLListen); err != nil {
		return nil, err
	}
	n.addresses = meta.NewSection[*mysqlctl.Node](&n.reports, "address")
	n.addresses.Report(func() *mysqlctl.Node { return new(n.replicaAddress()) })
	if web, err = listen("admin-listen", n.cfg.Admin.Listen); err != nil {
		_ = n.mysql.Close()
		return nil, err
	}
	n.atStop("listeners", func() { _, _ = n.mysql.Close(), web.Close() }) // a server that ran has closed its own
	return web, nil
}

func listen(key, address string) (net.Listener, error) {
	l, err := net.Listen("tcp", address)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf(
			"--%s %s: another program already uses this address: stop that program (`ss -ltnp` shows it), "+
				"or choose another address",
			key,
			address,
		)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return nil, fmt.Errorf("--%s %s: this machine does not have that address", key, address)
	case errors.Is(err, syscall.EACCES):
		return nil, fmt.Errorf("--%s %s: this user may not use the port; any user may use ports from 1024 on", key,
			address)
	case err != nil:
		return nil, fmt.Errorf("--%s: %w", key, err)
	}
	return l, nil
}

// addressPatience is how long a start waits for the addresses on which the node listens.
const addressPatience = 30 * time.Second

// listening returns the addresses on which the node listens.
func (p *Process) listening() []string {
	return []string{p.cfg.Peers.Listen, p.cfg.MySQLListen, p.cfg.PrimaryListen, p.cfg.Admin.Listen}
}

// awaitAddresses waits until this machine has all addresses. When a machine boots, DNS or an interface may
// be late. If an address is still missing at the end, the node reports it when it listens there.
func awaitAddresses(ctx context.Context, log *slog.Logger, addresses []string, has func(address string) error) {
	warned := false
	for began := time.Now(); time.Since(began) < addressPatience; {
		var missing error
		for _, a := range addresses {
			if a != "" {
				missing = errors.Join(missing, has(a))
			}
		}
		if missing == nil {
			return
		}
		if !warned {
			log.Warn("this machine does not have an address of the settings yet; waiting for it", "error", missing,
				"timeout", addressPatience)
			warned = true
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}

// onThisMachine returns an error if the host of an address has no IP address yet, or one that this machine
// does not have. It does not use the port.
func onThisMachine(address string) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil //nolint:nilerr // waiting does not help
	}
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err == nil {
		return l.Close()
	}
	if dns := (*net.DNSError)(nil); errors.As(err, &dns) || errors.Is(err, syscall.EADDRNOTAVAIL) {
		return err
	}
	return nil
}
