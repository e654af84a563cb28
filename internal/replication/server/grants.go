package server

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/account"
)

// errIllegalGrant is ER_ILLEGAL_GRANT_FOR_TABLE.
const errIllegalGrant = 1144

// granted applies GRANT or REVOKE to an account. p are the privileges that the statement names.
func granted(a account.Account, st *sql.Grant, p account.Privileges) (account.Account, error) {
	on := account.TableGrant{Database: strings.Clone(st.On.Schema), Table: strings.Clone(st.On.Table)}
	switch global := on.Database == ""; {
	case global && st.Revoke:
		a.Privileges &^= p
		if p&account.ReplicationSlave != 0 {
			a.SetTables(nil)
		}
	case global:
		a.Privileges |= p
	case p != account.ReplicationSlave && (p != account.All || !st.Revoke):
		return a, wire.Errorf(errIllegalGrant, "kingbus has only REPLICATION SLAVE for single databases or tables: "+
			"grant the other privileges ON *.*. The MySQL user of `kingbus user alter --reads-user` limits which "+
			"tables an account can read")
	case !st.Revoke:
		a.SetTables(a.Tables.With(on))
	case slices.Contains(a.Tables, on):
		a.SetTables(a.Tables.Without(on))
	case !st.Tolerant:
		return a, noGrant(a.User, a.Host)
	}
	if err := a.Check(); err != nil {
		return a, wire.Errorf(errIllegalGrant, "kingbus: %s: %v", a.Name(), err)
	}
	return a, nil
}

// errRetainPlugin is ER_PASSWORD_CANNOT_BE_RETAINED_ON_PLUGIN_CHANGE.
const errRetainPlugin = 3894

// identify applies the authentication options of a statement to an account.
func identify(a *account.Account, u sql.User, identity account.Identity) error {
	switch {
	case u.Retain:
		if identity.Beside(a) != nil {
			return wire.Errorf(errRetainPlugin, "Current password can not be retained for user %s because "+
				"authentication plugin is being changed.", a.Name())
		}
	case u.Identified:
		identity.On(a)
	case u.Discard:
		a.Retained = nil
	}
	return nil
}
