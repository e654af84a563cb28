package logins

import (
	"context"
	"errors"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/program"
)

// OnSource calls do with a connection that has the login of the link to the source.
func (l *Logins) OnSource(ctx context.Context, f *Following, do func(mysqlctl.Conn) error) error {
	c, err := source.Login(ctx, l.SourceLogin(f))
	if err != nil {
		return err
	}
	defer func() { _ = c.Quit() }() // it has only read
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	return do(mysqlctl.Over(c))
}

// PollSource calls do with the managing account's lasting connection, or else with a login of the link.
func (l *Logins) PollSource(ctx context.Context, do func(mysqlctl.Conn) error) error {
	if s, managed := l.Fleet.Source(); managed {
		return l.Fleet.Polling().On(ctx, s, do)
	}
	return l.OnSource(ctx, l.Following.Load(), do)
}

// OnServer calls do with a connection to a managed server. Any other name means the source.
func (l *Logins) OnServer(ctx context.Context, name string, do func(mysqlctl.Conn) error) error {
	all, err := l.Fleet.Store.Servers()
	if err != nil {
		return err
	}
	s, managed := l.Fleet.Source()
	if i := slices.IndexFunc(all, func(s mysqlctl.Server) bool { return s.Name == name }); i >= 0 {
		s, managed = all[i], true
	}
	if managed {
		return mysqlctl.Patiently(l.Dialer).On(ctx, s, do)
	}
	return l.OnSource(ctx, l.Following.Load(), do)
}

// OnTables calls do with a connection to the source, for the definitions of tables. It tries the
// accounts that kingbus has there until one sees the tables: do returns schema.ErrNotFound otherwise.
func (l *Logins) OnTables(ctx context.Context, do func(instance.Querier) error) error {
	return l.OnAccounts(ctx, func(c mysqlctl.Conn) error { return do(c.Client) })
}

// OnAccounts is OnTables for a function that needs the whole connection.
func (l *Logins) OnAccounts(ctx context.Context, do func(mysqlctl.Conn) error) error {
	f := l.Following.Load()
	if f.Source.Addr() == "" {
		return errors.New("no source is configured")
	}
	var accounts []func() error
	if s, managed := l.Fleet.Source(); managed {
		accounts = append(accounts, func() error { return mysqlctl.Network(nil).Through(l.Dialer).On(ctx, s, do) })
	}
	if l.Settings.Reads.User != "" {
		accounts = append(accounts, func() error { return l.asReader(ctx, f.Source.Addr(), do) })
	}
	for _, try := range accounts {
		if err := try(); err == nil || ctx.Err() != nil {
			return err
		}
	}
	return l.OnSource(ctx, f, do)
}

// asReader calls do with a connection that has the login for forwarded reads.
func (l *Logins) asReader(ctx context.Context, address string, do func(mysqlctl.Conn) error) error {
	login, err := l.ReadsLogin(address)
	if err != nil {
		return err
	}
	c, err := l.Dialer.Dial(ctx, login)
	if err != nil {
		return err
	}
	defer func() { _ = c.Quit() }() // it has only read
	return do(mysqlctl.Over(c))
}

// tryTime limits a login that only shows whether it works.
const tryTime = 3 * time.Second

// TryServer logs in at a managed server.
func (l *Logins) TryServer(ctx context.Context, s mysqlctl.Server) error {
	ctx, cancel := context.WithTimeout(ctx, tryTime)
	defer cancel()
	c, err := mysqlctl.Network(nil).Through(l.Dialer)(ctx, s)
	if err != nil {
		return err
	}
	mysqlctl.Quit(c)
	return nil
}

// TryLink logs in at the source as the link does. An expired password may fail only at a statement.
func (l *Logins) TryLink(ctx context.Context, s follow.Setting) error {
	limit := tryTime
	if l.Settings.Source.PasswordCommand != "" {
		limit += program.SecretTime
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return l.OnSource(ctx, &Following{Setting: s, Source: l.SourceOf(s)}, func(c mysqlctl.Conn) error {
		_, err := c.Query(ctx, "SELECT @@GLOBAL.SERVER_ID")
		return err
	})
}
