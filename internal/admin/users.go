package admin

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"kingbus/internal/admin/api"
	"kingbus/internal/settings/account"
)

// Users manages the accounts. *account.Store implements it.
type Users interface {
	Table() *account.Table
	Own(user, host string) bool
	Change(ctx context.Context, decide func(*account.Table) ([]account.Change, error)) error
}

// briefUser returns a change for the log, without secrets.
func briefUser(c api.UserChange) string {
	if c.Password != "" {
		c.Password = hidden
	}
	if c.Hash != "" {
		c.Hash = hidden
	}
	if c.ReadsPassword != "" {
		c.ReadsPassword = hidden
	}
	return brief(c)
}

func (s *Server) users(*http.Request) ([]api.User, error) {
	out := []api.User{}
	for _, a := range s.cfg.Users.Table().All() {
		out = append(out, s.user(a))
	}
	return out, nil
}

func (s *Server) user(a account.Account) api.User {
	return api.User{
		User: a.User, Host: a.Host, Plugin: a.Plugin, Privileges: a.Listed().Names(), RequireTLS: a.RequireTLS,
		Locked: a.Locked, OfNode: s.cfg.Users.Own(a.User, a.Host), Tables: a.Tables.Strings(),
		ReadsUser: a.ReadsLogin.User, OldPassword: a.Retained != nil,
	}
}

// changedAccount applies a change to an account.
func (s *Server) changedAccount(a account.Account, c api.UserChange) (account.Account, error) {
	err := s.changeLogin(&a, c, s.cfg.Users.Table())
	if err == nil {
		err = changeGrants(&a, c)
	}
	if err = cmp.Or(err, a.Check()); err != nil {
		return a, &failure{code: api.CodeBadRequest, err: err}
	}
	if c.DiscardOldPassword {
		a.Retained = nil
	}
	if c.RequireTLS != nil {
		a.RequireTLS = *c.RequireTLS
	}
	if c.Locked != nil {
		a.Locked = *c.Locked
	}
	return a, nil
}

// identityOf returns the stored form of the password.
func identityOf(c api.UserChange) (account.Identity, error) {
	i, err := account.NewIdentity(c.Plugin, c.Password, c.Hash)
	if err != nil {
		return i, &failure{code: api.CodeBadRequest, err: err}
	}
	return i, nil
}

func (s *Server) addUser(ctx context.Context, _ *http.Request, c api.UserChange) (string, error) {
	a := account.Account{User: c.User, Host: strings.ToLower(c.Host), ID: account.NewID(), RequireTLS: true}
	if a.Host == "" {
		a.Host = "%"
	}
	if err := account.CheckName(a.User, a.Host); err != nil {
		return "", &failure{code: api.CodeBadRequest, err: err}
	}
	if c.RetainCurrentPassword {
		return "", fail(api.CodeBadRequest, "a new account has no password to retain")
	}
	identity, err := identityOf(c)
	if err != nil {
		return "", err
	}
	identity.On(&a)
	if a, err = s.changedAccount(a, c); err != nil {
		return "", err
	}
	return "account " + a.Name() + " created: " + briefUser(c), s.cfg.Users.Change(
		ctx,
		func(t *account.Table) ([]account.Change, error) {
			if _, there := t.Get(a.User, a.Host); there {
				return nil, fail(api.CodeConflict, "the account "+a.Name()+" exists already")
			}
			return []account.Change{{Account: a}}, nil
		},
	)
}

func (s *Server) changeUser(ctx context.Context, r *http.Request, c api.UserChange) (string, error) {
	if c.User != "" || c.Host != "" {
		return "", fail(api.CodeBadRequest, "an account cannot be renamed: create a new one, and drop this one")
	}
	identified := c.Password != "" || c.Hash != "" || c.Plugin != ""
	if c.RetainCurrentPassword && (!identified || c.DiscardOldPassword) {
		return "", fail(api.CodeBadRequest, "to retain the current password, give a new one, and discard none")
	}
	var identity account.Identity
	if identified {
		var err error
		if identity, err = identityOf(c); err != nil {
			return "", err
		}
	}
	return s.onUser(ctx, r, "changed: "+briefUser(c), func(a account.Account) (account.Change, error) {
		if c.RetainCurrentPassword {
			if err := identity.Beside(&a); err != nil {
				return account.Change{}, &failure{code: api.CodeBadRequest, err: err}
			}
		} else if identified {
			identity.On(&a)
		}
		a, err := s.changedAccount(a, c)
		return account.Change{Account: a}, err
	})
}

func (s *Server) dropUser(ctx context.Context, r *http.Request) (string, error) {
	return s.onUser(ctx, r, "dropped", func(a account.Account) (account.Change, error) {
		return account.Change{Account: a, Drop: true}, nil
	})
}

// onUser changes the account that the request names. did describes the change for the log, and do
// makes it.
func (s *Server) onUser(
	ctx context.Context,
	r *http.Request,
	did string,
	do func(account.Account) (account.Change, error),
) (string, error) {
	user, host := r.PathValue("user"), strings.ToLower(r.PathValue("host"))
	name := account.Name(user, host)
	return "account " + name + " " + did, s.cfg.Users.Change(ctx, func(t *account.Table) ([]account.Change, error) {
		a, there := t.Get(user, host)
		if !there {
			return nil, noAccount(user, host)
		}
		c, err := do(a)
		return []account.Change{c}, err
	})
}

func noAccount(user, host string) error {
	return NewError(api.CodeNotFound, "no such account: "+account.Name(user, host),
		"`kingbus user list` shows the accounts")
}
