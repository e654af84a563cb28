package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/follow"
)

// credentials changes the passwords and keys that the cluster stores. It implements follow.Cluster and
// admin.Credentials, which have the contracts of its methods.
type credentials struct{ *Node }

func (c credentials) Address(s follow.Setting) string { return c.sourceOf(s).Addr() }
func (c credentials) Manages(address string) bool     { return c.trust.nameAt(address) != "" }
func (c credentials) Keys() map[string]follow.Keys    { return c.trust.keys() }

// tryTime limits a login that only shows whether it works.
const tryTime = 3 * time.Second

// tryServer logs in at a managed server.
func (n *Node) tryServer(ctx context.Context, s mysqlctl.Server) error {
	ctx, cancel := context.WithTimeout(ctx, tryTime)
	defer cancel()
	c, err := mysqlctl.Network(nil).Through(&n.dialer)(ctx, s)
	if err != nil {
		return err
	}
	if polite, ok := c.(interface{ Quit() error }); ok {
		_ = polite.Quit() // MariaDB would log an aborted connection
	}
	_ = c.Close()
	return nil
}

// tryLink logs in at the source as the link does. An expired password may fail only at a statement.
func (n *Node) tryLink(ctx context.Context, s follow.Setting) error {
	limit := tryTime
	if n.cfg.Source.PasswordCommand != "" {
		limit += passwordTime
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return n.onSource(ctx, &following{setting: s, source: n.sourceOf(s)}, func(c mysqlctl.Conn) error {
		_, err := c.Query(ctx, "SELECT @@GLOBAL.SERVER_ID")
		return err
	})
}

func (c credentials) Rotate(ctx context.Context, password string) error {
	now, _, err := c.follow.Setting()
	if err != nil {
		return err
	}
	next := now
	next.Password = password
	if err := c.tryLink(ctx, next); err != nil {
		return fmt.Errorf("%w: %w", admin.ErrLogin, err)
	}
	if err := c.follow.Rotate(ctx, now, password); err != nil {
		return err
	}
	return c.SharePassword(ctx)
}

// SharePassword stores the link's password for the managed servers that have the same account, and accept
// it. A server that is down gets it if it had the source's password, because replication will change that.
func (c credentials) SharePassword(ctx context.Context) error {
	setting, _, err := c.follow.Setting()
	source, managed := c.servers.Source()
	if err != nil || !managed || setting.Password == "" || source.User != c.sourceOf(setting).User {
		return err
	}
	old := source.Password
	source.Password = setting.Password
	if c.tryServer(ctx, source) != nil {
		return nil //nolint:nilerr // the link reports a wrong password, and the servers keep theirs
	}
	servers, err := c.roster.Servers()
	failed := make([]error, len(servers))
	var group sync.WaitGroup
	for i, s := range servers {
		if s.User != source.User || s.Password == setting.Password {
			continue
		}
		shared := s.Password == old
		s.Password = setting.Password
		group.Go(func() {
			if err := c.tryServer(ctx, s); err == nil || shared && !wire.IsCode(err, wire.ErAccessDenied) {
				failed[i] = c.roster.ChangeLogin(ctx, s)
			}
		})
	}
	group.Wait()
	return errors.Join(append(failed, err)...)
}

func (c credentials) ChangeServer(ctx context.Context, name string, change api.ChangeServer) error {
	if err := c.stream.CatchUp(ctx); err != nil {
		return err
	}
	s, err := c.roster.Server(name)
	if err == nil && change.Priority != nil {
		err = c.roster.SetPriority(ctx, name, *change.Priority)
	}
	if err == nil {
		err = c.follow.Accept(ctx, s.Address(), follow.Accept{Key: change.AcceptKey, Next: change.AcceptNextKey})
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
		err = c.tryServer(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", admin.ErrLogin, err)
	}
	// The link comes first, so that the same request can complete an interrupted one.
	link, _, err := c.follow.Setting()
	source, _ := c.servers.Source()
	if err == nil && source.Name == name && c.sourceOf(link).User == s.User && link.Password == old {
		err = c.follow.Rotate(ctx, link, s.Password)
	}
	if err != nil {
		return err
	}
	return c.roster.ChangeLogin(ctx, s)
}
