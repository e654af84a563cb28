package node

import (
	"context"
	"errors"
	"slices"
	"sync"

	"kingbus/internal/admin/check"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/replication/readproxy"
	"kingbus/internal/settings/account"
)

func (c credentials) Uses(user string) bool {
	return user == c.cfg.Reads.User || user == c.following.Load().source.User ||
		slices.ContainsFunc(c.roster.Now().Managed(), func(s mysqlctl.Server) bool { return s.User == user })
}

func (c credentials) ReadsSQL(ctx context.Context, a account.Account) (statements []string, err error) {
	f := c.following.Load()
	if f.source.Addr() == "" {
		return nil, errors.New("no source is configured")
	}
	err = c.onSource(ctx, f, func(conn mysqlctl.Conn) error {
		traits, err := readproxy.ReadTraits(ctx, conn)
		statements = traits.LoginSQL(a)
		return err
	})
	return statements, err
}

// inspectGrants asks the MySQL servers about the accounts with table grants, or with a login for reads.
func (n *Node) inspectGrants(ctx context.Context) (found check.Grants) {
	ctx, cancel := context.WithTimeout(ctx, check.InspectTime)
	defer cancel()
	var granted account.TableGrants
	for _, a := range n.users.Table().All() {
		if !a.Locked && (a.Partial() || a.ReadsLogin.User != "") {
			found.Accounts, granted = append(found.Accounts, check.Grantee{Account: a}), granted.With(a.Tables...)
		}
	}
	var logins sync.WaitGroup
	logins.Go(func() { // one at a time, because the server may have few free connections
		for i := range found.Accounts {
			if g := &found.Accounts[i]; g.ReadsLogin.User != "" {
				g.Login, g.LoginErr = n.reads.CheckLogin(ctx, g.Account)
			}
		}
	})
	if len(granted) > 0 {
		logins.Go(func() { _, _ = n.consoles.readers(ctx) }) // other nodes report stopped clients only on request
		logins.Go(func() { found.Tables, found.TablesErr = n.inspectTables(ctx, granted, n.hiddenStatementTables()) })
		found.KeysErr = n.onAccounts(ctx, func(c mysqlctl.Conn) (err error) {
			if found.Source, err = readproxy.ReadTraits(ctx, c); err == nil {
				found.Keys, err = instance.ReadForeignKeys(ctx, c)
			}
			return err
		})
	}
	logins.Wait()
	return found
}

func (n *Node) hiddenStatementTables() account.TableGrants {
	tables, _ := account.ParseTableGrants(n.variables.Values().HiddenStatementTables) // package variable has checked it
	return tables
}

func (n *Node) inspectTables(ctx context.Context, granted, listed account.TableGrants) (found check.Tables, err error) {
	err = n.onAccounts(ctx, func(c mysqlctl.Conn) (err error) {
		found, err = check.InspectTables(ctx, c, granted, listed)
		return err
	})
	return found, err
}

func (c credentials) Unmatched(ctx context.Context, grants account.TableGrants) (account.TableGrants, error) {
	ctx, cancel := context.WithTimeout(ctx, check.InspectTime)
	defer cancel()
	found, err := c.inspectTables(ctx, grants, nil)
	return found.Unmatched, err
}
