// Package credentials changes the passwords and keys that the cluster stores. It tries each new login first.
package credentials

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/logins"
	"kingbus/internal/failover/trust"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/stream"
)

// Keeper implements follow.Cluster and admin.Credentials, which have the contracts of its methods.
type Keeper struct {
	Settings  *config.Config
	Stream    *stream.Stream
	Variables *variable.Store
	Users     *account.Store
	Follow    *follow.Store
	Following *logins.Current
	Fleet     *fleet.Fleet
	Logins    *logins.Logins
	Trust     *trust.Verifier
}

// Address implements follow.Cluster.
func (c *Keeper) Address(s follow.Setting) string { return c.Logins.SourceOf(s).Addr() }

// Manages implements follow.Cluster.
func (c *Keeper) Manages(address string) bool { return c.Trust.NameAt(address) != "" }

// Keys implements admin.Credentials.
func (c *Keeper) Keys() map[string]follow.Keys { return c.Trust.Keys() }

// Known implements admin.Credentials.
func (c *Keeper) Known() []archive.Server { return c.Trust.Known() }

// Rotate implements admin.Credentials.
func (c *Keeper) Rotate(ctx context.Context, password string) error {
	now, _, err := c.Follow.Setting()
	if err != nil {
		return err
	}
	next := now
	next.Password = password
	if err := c.Logins.TryLink(ctx, next); err != nil {
		return fmt.Errorf("%w: %w", admin.ErrLogin, err)
	}
	if err := c.Follow.Rotate(ctx, now, password); err != nil {
		return err
	}
	if err := c.SharePassword(ctx); err != nil || password == now.Password {
		return err
	}
	return c.changedByHand(ctx)
}

// TryTLS returns an error if the link can log in now, and could not with another value of source-tls. So a value that
// may repair a link is never refused.
func (c *Keeper) TryTLS(ctx context.Context, mode variable.SourceTLS) error {
	next := *c.Logins
	next.TLS = func() variable.SourceTLS { return mode }
	setting, _, err := c.Follow.Setting()
	now, then := c.Logins.SourceOf(setting), next.SourceOf(setting)
	if err != nil || now.Host == "" || now.TLS == then.TLS {
		return nil //nolint:nilerr // the status reports a setting that cannot be read
	}
	next.Dialer = &dialer.Dialer{Policy: trust.New(&next, c.Fleet.Store.Servers).Policy, Route: next.Route}
	defer next.Dialer.Close()
	if err := next.TryLink(ctx, setting); err != nil && c.Logins.TryLink(ctx, setting) == nil {
		return fmt.Errorf("the link to the source would fail with the TLS mode %s, and commits with semi-sync would "+
			"wait: %w. See docs/security.md#the-source", then.TLS, err)
	}
	return nil
}

// SharePassword stores the link's password for the managed servers that have the same account, and accept
// it. A server that is down gets it if it had the source's password, because replication will change that.
func (c *Keeper) SharePassword(ctx context.Context) error {
	setting, _, err := c.Follow.Setting()
	source, managed := c.Fleet.Source()
	if err != nil || !managed || setting.Password == "" || source.User != c.Logins.SourceOf(setting).User {
		return err
	}
	old := source.Password
	source.Password = setting.Password
	if c.Logins.TryServer(ctx, source) != nil {
		return nil //nolint:nilerr // the link reports a wrong password, and the servers keep theirs
	}
	servers, err := c.Fleet.Store.Servers()
	failed := make([]error, len(servers))
	var group sync.WaitGroup
	for i, s := range servers {
		if s.User != source.User || s.Password == setting.Password {
			continue
		}
		shared := s.Password == old
		s.Password = setting.Password
		group.Go(func() {
			if err := c.Logins.TryServer(ctx, s); err == nil || shared && !wire.IsCode(err, wire.ErAccessDenied) {
				failed[i] = c.Fleet.Store.ChangeLogin(ctx, s)
			}
		})
	}
	group.Wait()
	return errors.Join(append(failed, err)...)
}

// ChangeServer implements admin.Credentials.
func (c *Keeper) ChangeServer(ctx context.Context, name string, change api.ChangeServer) error {
	if err := c.Stream.CatchUp(ctx); err != nil {
		return err
	}
	s, err := c.Fleet.Store.Server(name)
	if err == nil && change.Priority != nil {
		err = c.Fleet.Store.SetPriority(ctx, name, *change.Priority)
	}
	if err == nil {
		err = c.Follow.Accept(ctx, s.Address(), follow.Accept{Key: change.AcceptKey, Next: change.AcceptNextKey})
	}
	if err != nil || change.Password == nil && change.CA == nil {
		return err
	}
	old := s.Password
	if change.Password != nil {
		s.Password = *change.Password
	}
	if change.CA != nil {
		s.CA = *change.CA
	}
	if err = s.Check(); err == nil {
		err = c.Logins.TryServer(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", admin.ErrLogin, err)
	}
	// The link comes first, so that the same request can complete an interrupted one.
	link, _, err := c.Follow.Setting()
	source, _ := c.Fleet.Source()
	if err == nil && source.Name == name && c.Logins.SourceOf(link).User == s.User && link.Password == old {
		err = c.Follow.Rotate(ctx, link, s.Password)
	}
	if err != nil {
		return err
	}
	return c.Fleet.Store.ChangeLogin(ctx, s)
}
