package bench

import (
	"context"
	"fmt"
	"slices"
)

// portCheck measures what the check of each response costs, on both flavours.
func (b *bench) portCheck(ctx context.Context) error {
	for _, flavour := range []struct {
		name  string
		start setUp
	}{
		{"MySQL", (*trio).startForPort},
		{"MariaDB", func(t *trio, ctx context.Context) error {
			t.size = 2
			if err := t.startKingbusOnMariaDB(ctx); err != nil {
				return err
			}
			return t.servers[0].Exec(ctx, pointTable)
		}},
	} {
		err := b.withTrio(ctx, flavour.start, func(t *trio) error { return t.compareChecks(ctx, flavour.name) })
		if err != nil {
			return fmt.Errorf("%s: %w", flavour.name, err)
		}
	}
	return nil
}

// compareChecks lets one follower check each response, and the other one accept the window. For one reader, a bare
// proxy that pings the source before each response shows the least cost of any question.
func (t *trio) compareChecks(ctx context.Context, flavour string) error {
	b := t.b
	leader, err := t.nodes.leader(ctx)
	if err != nil {
		return err
	}
	checking := t.nodes.after(leader)
	accepting := t.nodes.after(checking)
	accepting.env = append(accepting.env, "KINGBUS_PRIMARY_ACCEPT_WINDOW=true")
	if err := accepting.stop(true); err != nil {
		return err
	}
	if err := accepting.start(""); err != nil {
		return err
	}
	if err := accepting.awaitReady(ctx); err != nil {
		return err
	}
	bare, address, err := startBareProxy(t.servers[0].Addr(), b.password)
	if err != nil {
		return err
	}
	defer bare.Kill()
	all := []proxy{
		{name: "checked", address: checking.primary, pid: checking.pid()},
		{name: "window", address: accepting.primary, pid: accepting.pid()},
		{name: "ping", address: address, pid: bare.Cmd.Process.Pid},
	}
	for _, l := range []struct {
		name, query string
		clients     int
		proxies     []proxy
	}{
		{"1 reader", pointRead, 1, all}, {"16 readers", pointRead, portClients, all[:2]},
		{"1 writer", insertRow(100), 1, all[:2]}, {"16 writers", insertRow(100), portClients, all[:2]},
	} {
		if err := b.queryWith(ctx, flavour+", "+l.name, l.query, l.clients, slices.Clone(l.proxies)); err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
	}
	return nil
}

// queryWith connects some clients to each proxy, and records all runs of one statement.
func (b *bench) queryWith(ctx context.Context, load, query string, clients int, proxies []proxy) (err error) {
	var all []*proxy
	for i := range proxies {
		p := &proxies[i]
		if p.conns, err = b.connect(ctx, p.address, clients); err != nil {
			return err
		}
		defer p.conns.close()
		all = append(all, p)
	}
	for range b.cfg.Runs {
		if err := b.queryInTurns(ctx, load, query, all); err != nil {
			return err
		}
	}
	return nil
}
