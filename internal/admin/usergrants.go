package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/settings/account"
	"kingbus/internal/setup/prepare"
)

// changeGrants applies the privileges and the tables of a change. In the API, the tables limit REPLICATION SLAVE. So
// a change of the privileges alone never gives an account with table grants the whole binlog.
func changeGrants(a *account.Account, c api.UserChange) (err error) {
	privileges, tables := a.Listed(), a.Tables
	if c.Privileges != nil {
		if privileges, err = account.ParsePrivileges(*c.Privileges...); err != nil {
			return err
		}
	}
	switch {
	case c.Tables == nil && privileges&account.ReplicationSlave == 0:
		tables = nil
	case c.Tables == nil:
	case slices.Equal(*c.Tables, []string{api.AllTables}):
		privileges, tables = privileges|account.ReplicationSlave, nil
	default:
		if tables, err = account.ParseTableGrants(*c.Tables...); len(tables) == 0 {
			return cmp.Or(err, fmt.Errorf("the list of tables is empty: name some, or %s for all", api.AllTables))
		}
	}
	if len(tables) > 0 {
		privileges &^= account.ReplicationSlave
	}
	a.Privileges = privileges
	a.SetTables(tables)
	return nil
}

// changeLogin applies the login for reads of a change. Accounts with the same user share its password.
func (s *Server) changeLogin(a *account.Account, c api.UserChange, all *account.Table) error {
	switch {
	case c.ReadsUser == nil || *c.ReadsUser == a.ReadsLogin.User:
	case *c.ReadsUser == "":
		a.ReadsLogin = account.Login{}
	case s.cfg.Logins != nil && s.cfg.Logins.Uses(*c.ReadsUser):
		return fmt.Errorf("the nodes log in as %s for other purposes: choose a new name for this login", *c.ReadsUser)
	default:
		a.ReadsLogin = account.Login{User: *c.ReadsUser, Password: prepare.NewPassword("")}
		for _, other := range all.All() {
			if other.ReadsLogin.User == *c.ReadsUser {
				a.ReadsLogin = other.ReadsLogin
			}
		}
	}
	a.ReadsLogin.Password = cmp.Or(c.ReadsPassword, a.ReadsLogin.Password)
	return nil
}

// readsSQL is logged like a change, because its response has a password.
func (s *Server) readsSQL(ctx context.Context, r *http.Request, _ api.None) (out api.ReadsSQL, _ string, err error) {
	user, host := r.PathValue("user"), strings.ToLower(r.PathValue("host"))
	a, there := s.cfg.Users.Table().Get(user, host)
	if !there {
		return out, "", noAccount(user, host)
	}
	if a.ReadsLogin.User == "" || s.cfg.Logins == nil {
		return out, "", NewError(api.CodeConflict, "the account "+a.Name()+" has no MySQL user of its own",
			"run `kingbus user alter "+input.Shell(user+"@"+host)+" --reads-user USER`")
	}
	out, err = s.cfg.Logins.ReadsSQL(ctx, a)
	if errors.Is(err, ErrLoggedPassword) {
		return out, "", NewError(api.CodeConflict, err.Error(), "change that at the source, and try again")
	}
	if err != nil {
		return out, "", NewError(api.CodeConflict, "the statements depend on the settings of the source: "+err.Error(),
			"try again when the source responds")
	}
	return out, "read the MySQL login of account " + a.Name(), nil
}

func (s *Server) checkGrants(r *http.Request) (out api.GrantsCheck, _ error) {
	user, host := r.PathValue("user"), strings.ToLower(r.PathValue("host"))
	a, there := s.cfg.Users.Table().Get(user, host)
	if !there {
		return out, noAccount(user, host)
	}
	if !a.Partial() || s.cfg.Logins == nil {
		return out, nil
	}
	unmatched, err := s.cfg.Logins.Unmatched(r.Context(), a.Tables)
	if err != nil {
		out.Unknown = err.Error()
	}
	out.Unmatched = unmatched.Strings()
	return out, nil
}

// tableGrants returns the accounts with table grants.
func (s *Server) tableGrants() (all []api.User) {
	for _, a := range s.cfg.Users.Table().All() {
		if a.Partial() {
			all = append(all, s.user(a))
		}
	}
	return all
}
