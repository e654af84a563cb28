// Package inspection collects the facts for `kingbus check` from the servers and the nodes. Package check judges them.
package inspection

import (
	"context"
	"errors"
	"slices"
	"sync"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/base/formats"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/logins"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/trust"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/node/archiving"
	"kingbus/internal/node/consoles"
	"kingbus/internal/node/ports"
	"kingbus/internal/node/rehearsal"
	"kingbus/internal/replication/readproxy"
	"kingbus/internal/settings/account"
	"kingbus/internal/storage/stream"
)

// Inspector asks the servers and the nodes. It is safe for concurrent use.
type Inspector struct {
	Stream    *stream.Stream
	Users     *account.Store
	Following *logins.Current
	Fleet     *fleet.Fleet
	Logins    *logins.Logins
	Trust     *trust.Verifier
	Dialer    *dialer.Dialer
	Reads     *readproxy.Backend
	Rehearsal *rehearsal.Rehearsal
	Port      *ports.Port
	Consoles  *consoles.Consoles
	Archiver  *archiving.Archiver
	Needs     *archiving.Needs
	Machine   *Machine
	// Cluster returns this node's view of its cluster.
	Cluster func() api.Cluster
	// HiddenStatementTables returns the tables in the variable of that name.
	HiddenStatementTables func() account.TableGrants
}

// Inspect implements admin.Config.Inspect.
func (in *Inspector) Inspect(ctx context.Context) (servers check.Servers, err error) {
	defer func() {
		servers.Partial, servers.Accepted = in.Fleet.Store.Now().PartialFindings(), in.Fleet.Store.Accepted()
		servers.Compared, servers.Differing = in.Fleet.Store.Comparisons(), in.Fleet.DifferenceFindings()
	}()
	f := in.Following.Load()
	if f.Source.Addr() == "" {
		return servers, nil
	}
	var reads sync.WaitGroup
	reads.Go(func() { // the regular check can be older than a GRANT or a REVOKE
		ctx, cancel := context.WithTimeout(ctx, check.InspectTime)
		defer cancel()
		in.Reads.Check(ctx)
	})
	reads.Go(func() { in.Rehearsal.Ask(ctx) })
	defer reads.Wait()
	if servers, err = in.inspectServers(ctx, f); err == nil && servers.Source.Error == "" {
		in.inspectDonors(ctx, &servers)
		servers.Machines = in.inspectMachines(ctx, servers)
		servers.Applications = in.Port.Applications.Inspect(ctx)
		if d := servers.Definitions; d == nil || !d.Visible {
			servers.Definitions = in.inspectDefinitions(ctx, &servers.EncryptedTables)
		}
		servers.Grants = in.inspectGrants(ctx)
		in.Port.AwaitPorts(ctx)
		reads.Wait() // the account of the link may have few connections
		servers.Source.Findings = append(servers.Source.Findings, in.inspectLink(ctx, f, servers.Source)...)
	}
	return servers, err
}

// inspectLink returns what concerns only the account of the link, if that is not the managing account of a managed
// source. The status and the voters report a login that fails.
func (in *Inspector) inspectLink(ctx context.Context, f *logins.Following, src check.Server) (found health.Findings) {
	current, managed := in.Fleet.Source()
	if !managed || current.User == f.Source.User || src.Findings.Contains(health.InitConnect) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, check.InspectTime)
	defer cancel()
	_ = in.Logins.OnSource(ctx, f, func(c mysqlctl.Conn) error {
		s, err := instance.Read(ctx, c, instance.Settings|instance.Privileges)
		accepted := in.Fleet.Store.Accepted()
		found = health.Judge(health.Case{State: s, Name: src.Name, Following: true, Accepted: accepted})
		return err
	})
	return slices.DeleteFunc(found, func(f health.Finding) bool { return f.ID != health.InitConnect })
}

// inspectDefinitions asks the accounts that an undo would use, until one sees the definitions of tables.
// It sets encrypted if one of them sees an encrypted table.
func (in *Inspector) inspectDefinitions(ctx context.Context, encrypted *bool) (found *check.Definitions) {
	ctx, cancel := context.WithTimeout(ctx, check.InspectTime)
	defer cancel()
	err := in.Logins.OnAccounts(ctx, func(c mysqlctl.Conn) error {
		s, err := instance.Read(ctx, c, instance.Settings|instance.Privileges)
		found = check.DefinitionsOf(s)
		*encrypted = *encrypted || err == nil && instance.ShowsEncryptedTable(ctx, c)
		if err == nil && (found == nil || !found.Visible) {
			return schema.ErrNotFound
		}
		return err
	})
	if err != nil && !errors.Is(err, schema.ErrNotFound) {
		return nil
	}
	return found
}

// inspectServers returns the findings of the source and the managed servers.
func (in *Inspector) inspectServers(ctx context.Context, f *logins.Following) (servers check.Servers, err error) {
	current, managed := in.Fleet.Source()
	if !managed {
		return in.inspectUnmanaged(ctx, f)
	}
	list, err := in.Fleet.List(ctx)
	list = in.withDefinitions(ctx, current, list)
	for _, l := range list {
		s := check.Server{
			Name: l.Name, Address: l.Address(), Managed: true, Error: verdict.Plain(l.Error), State: l.Read(),
			Findings: append(l.Findings, in.Fleet.Unverifying(l)...),
		}
		if l.Name == current.Name {
			servers.Source = s
		} else {
			servers.Replicas = append(servers.Replicas, s)
		}
	}
	return servers, err
}

// withDefinitions returns the list with the findings about the objects that the replicas lack, if the source has
// answered.
func (in *Inspector) withDefinitions(ctx context.Context, source mysqlctl.Server, list []fleet.Listed) []fleet.Listed {
	if !slices.ContainsFunc(list, func(l fleet.Listed) bool { return l.Source && l.Name == source.Name }) {
		return list
	}
	before, found := in.Fleet.Now(), make([]health.Findings, len(list))
	var asked sync.WaitGroup
	for i, l := range list {
		asked.Go(func() { found[i] = in.Fleet.MissingTables(ctx, source, l) })
	}
	asked.Wait()
	if !in.Fleet.Now().Same(before, formats.DistrustKey) { // a record has begun or ended
		if again, err := in.Fleet.List(ctx); err == nil {
			list = again
		}
	}
	for _, f := range slices.Concat(found...) {
		for i, l := range list {
			if l.Name == f.Server && !l.Findings.Contains(f.ID) {
				list[i].Findings = append(l.Findings, f)
			}
		}
	}
	return list
}

// inspectUnmanaged asks a source that is not managed, with the account for replication.
func (in *Inspector) inspectUnmanaged(ctx context.Context, f *logins.Following) (check.Servers, error) {
	src := check.Target{Server: check.Server{Name: f.Source.Addr(), Address: f.Source.Addr()}, More: instance.Password}
	encrypted := false
	src.On = func(ctx context.Context, do func(mysqlctl.Conn) error) error {
		return in.Logins.OnSource(ctx, f, func(c mysqlctl.Conn) error {
			err := do(c)
			encrypted = err == nil && instance.ShowsEncryptedTable(ctx, c)
			return err
		})
	}
	managed, err := in.Fleet.Store.Servers()
	dial := mysqlctl.Network(nil).Through(in.Dialer)
	var replicas []check.Target
	for _, s := range managed {
		t := check.Target{Server: check.Server{Name: s.Name, Address: s.Address(), Managed: true}}
		t.On = func(ctx context.Context, do func(mysqlctl.Conn) error) error { return dial.On(ctx, s, do) }
		replicas = append(replicas, t)
	}
	like := health.Case{Pinned: in.Fleet.Host.Link().Pinned, Accepted: in.Fleet.Store.Accepted(), Following: true}
	like.Expiring = in.Trust.Expiring(f.Source.Addr())
	like.Nodes = fleet.NodeAddresses(in.Fleet.Host.Nodes(), f.Source.Host)
	servers := check.Inspect(ctx, src, replicas, like)
	servers.EncryptedTables = encrypted
	return servers, err
}
