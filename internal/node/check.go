package node

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"kingbus/internal/check"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/source"
	"kingbus/internal/switchover"
)

// inspect implements admin.Config.Inspect. A source that is not managed is asked with the account for
// replication.
func (n *Node) inspect(ctx context.Context) (check.Servers, error) {
	f := n.following.Load()
	address := f.source.Addr()
	if address == "" {
		return check.Servers{}, nil
	}
	managed, err := n.servers.Servers()
	if err != nil {
		return check.Servers{}, err
	}
	src := check.Target{Server: check.Server{Name: address, Address: address}}
	src.On = func(ctx context.Context, do func(mysqlctl.Conn) error) error { return n.onSource(ctx, f, do) }
	current, isManaged := n.servers.Source()
	dial := mysqlctl.Network(nil).Through(&n.dialer)
	var replicas []check.Target
	for _, s := range managed {
		t := check.Target{Server: check.Server{Name: s.Name, Address: s.Address(), Managed: true}}
		t.On = func(ctx context.Context, do func(mysqlctl.Conn) error) error { return dial.On(ctx, s, do) }
		if isManaged && s.Name == current.Name {
			src = t
		} else {
			replicas = append(replicas, t)
		}
	}
	src.Pinned = f.source.TLS == wire.TLSPinned
	inspected := make(chan check.Servers, 1)
	go func() { inspected <- check.Inspect(ctx, src, replicas) }()
	var reads sync.WaitGroup
	reads.Go(func() { // the regular check can be older than a GRANT or a REVOKE
		ctx, cancel := context.WithTimeout(ctx, check.InspectTime)
		defer cancel()
		n.reads.Check(ctx)
	})
	defer reads.Wait()
	list, err := n.servers.List(ctx)
	servers := <-inspected
	addRefusals(servers.Replicas, list)
	return servers, err
}

// addRefusals adds to each replica why a switchover to it would be refused.
func addRefusals(replicas []check.Server, list []switchover.Listed) {
	var underway gtid.Set // a replica of the source itself can be ahead of kingbus
	if i := slices.IndexFunc(list, func(l switchover.Listed) bool { return l.Source }); i >= 0 {
		underway = list[i].Errant
	}
	for _, l := range list {
		if i := slices.IndexFunc(replicas, func(r check.Server) bool { return r.Name == l.Name }); i >= 0 {
			replicas[i].Refusal, replicas[i].Errant = l.Obstacle, l.Errant.Subtract(underway).Count()
		}
	}
}

// onSource calls do with a connection that has the login of the link to the source.
func (n *Node) onSource(ctx context.Context, f *following, do func(mysqlctl.Conn) error) error {
	trust, err := wire.LoadClientTLS(f.source.TLSFiles)
	if err != nil {
		return fmt.Errorf("TLS towards the source: %w", err)
	}
	c, err := source.Login(ctx, n.sourceLogin(f, trust))
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // it has only read
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	return do(mysqlctl.Over(c))
}
