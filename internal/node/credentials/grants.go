package credentials

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/passwordsql"
	"kingbus/internal/node/inspection"
	"kingbus/internal/replication/readproxy"
	"kingbus/internal/settings/account"
)

// Uses implements admin.Credentials.
func (c *Keeper) Uses(user string) bool {
	return user == c.Settings.Reads.User || user == c.Following.Load().Source.User ||
		slices.ContainsFunc(c.Fleet.Store.Now().Managed(), func(s mysqlctl.Server) bool { return s.User == user })
}

// ReadsSQL implements admin.Credentials.
func (c *Keeper) ReadsSQL(ctx context.Context, a account.Account) (out api.ReadsSQL, err error) {
	f := c.Following.Load()
	if f.Source.Addr() == "" {
		return out, errors.New("no source is configured")
	}
	err = c.Logins.OnSource(ctx, f, func(conn mysqlctl.Conn) error {
		traits, err := readproxy.ReadTraits(ctx, conn)
		if err != nil {
			return err
		}
		variables, err := instance.Show(ctx, conn, "SHOW GLOBAL VARIABLES")
		if err != nil {
			return err
		}
		source, err := passwordsql.Read(ctx, conn, instance.State{Version: traits.Version, Variables: variables})
		if err != nil {
			return err
		}
		clause, err := source.Identified(a.ReadsLogin.Password)
		if err != nil {
			return fmt.Errorf("%w: %w", admin.ErrLoggedPassword, err)
		}
		out = api.ReadsSQL{Statements: traits.LoginSQL(a, clause), Unlogged: clause.Unlogged}
		return nil
	})
	return out, err
}

// Unmatched implements admin.Credentials.
func (c *Keeper) Unmatched(ctx context.Context, grants account.TableGrants) (account.TableGrants, error) {
	ctx, cancel := context.WithTimeout(ctx, check.InspectTime)
	defer cancel()
	found, err := inspection.Tables(ctx, c.Logins, grants, nil)
	return found.Unmatched, err
}
