package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/account"
	"kingbus/internal/storage/stream"
)

// The statements about accounts, and the privileges that they need.

// changeTimeout limits how long a statement may wait for a change of the cluster.
const changeTimeout = 10 * time.Second

// MySQL's error codes for accounts (ER_…).
const (
	errCannotUser           = 1396
	errNotValidPassword     = 1819
	errPasswordFormat       = 1827
	errWrongStringLength    = 1470
	errPluginNotLoaded      = 1524
	errTargetLogNotFound    = 1373
	errWrongDatetimeLiteral = 1525
)

// may returns an error unless the account has one of the privileges, or SUPER. Without
// Config.Users, every account has all privileges except SUPER.
func (c *session) may(p account.Privileges) error {
	if c.server.cfg.Users == nil {
		if p == account.Super {
			return wire.Errorf(wire.ErNotSupportedYet, "this kingbus does not support changes of accounts")
		}
		return nil
	}
	has := c.server.cfg.Users.Privileges(c.ws.User, c.ws.AccountHost, c.ws.AccountID)
	if has&(p|account.Super) != 0 {
		return nil
	}
	names := p.Names()
	if p == account.ReplicationClient {
		names = []string{"SUPER", "REPLICATION CLIENT"}
	}
	return wire.Errorf(
		wire.ErSpecificAccessDenied,
		"Access denied; you need (at least one of) the %s privilege(s) for this operation",
		strings.Join(names, ", "),
	)
}

// mayReplicate is mayDump for the commands of a replica. A refusal may stop the replica for good, so it
// needs the latest accounts.
func (c *session) mayReplicate(ctx context.Context) (account.TableGrants, error) {
	tables, refusal := c.mayDump()
	if refusal == nil || c.server.cfg.RefreshAccounts == nil {
		return tables, refusal
	}
	doubt := c.server.cfg.RefreshAccounts(ctx)
	if tables, refusal = c.mayDump(); refusal != nil && doubt != nil {
		return nil, doubt
	}
	return tables, refusal
}

// change applies a change of accounts.
func (c *session) change(
	ctx context.Context,
	verb string,
	decide func(*account.Table) ([]account.Change, error),
) error {
	ctx, cancel := c.beginChange(ctx)
	defer cancel()
	c.setChangesAccounts(true)
	var names []string
	err := c.server.cfg.Users.Change(ctx, func(t *account.Table) ([]account.Change, error) {
		changes, err := decide(t)
		names = nil
		for _, ch := range changes {
			names = append(names, ch.Name())
		}
		return changes, err
	})
	if err == nil && names != nil {
		c.log.Info("accounts changed", "statement", verb, "accounts", names)
	}
	return c.changed(err)
}

// beginChange returns the context for a change of the settings of the cluster.
func (c *session) beginChange(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx = journal.WithActor(ctx, c.actor())
	return context.WithTimeout(meta.WithCatchUp(ctx, c.server.cfg.Stream.CatchUp), changeTimeout)
}

// actor names the account in events.
func (c *session) actor() string { return "account " + c.ws.User + "@" + c.ws.AccountHost }

var errUncertain = wire.Errorf(
	wire.ErUnknown,
	"kingbus: no node could make the change in time: a majority of the nodes must be up and connected (see "+
		"`kingbus status`). It may still be applied: check, and repeat the statement if it was not",
)

// changed returns the error that the client gets for a change that failed.
func (c *session) changed(err error) error {
	var w *wire.Error
	switch {
	case err == nil, errors.As(err, &w):
		return err
	case errors.Is(err, meta.ErrUncertain),
		errors.Is(err, context.DeadlineExceeded),
		errors.Is(err, context.Canceled):
		c.log.Warn("the cluster could not carry out a statement", "error", err)
		return errUncertain
	}
	return err
}

// named returns the account that a statement names.
func (c *session) named(n sql.UserName) (user, host string) {
	if n.Current {
		return c.ws.User, c.ws.AccountHost
	}
	return strings.Clone(n.User), strings.Clone(n.Host)
}

// cannotUser returns MySQL's error, which lists all accounts for which a statement failed.
func cannotUser(verb sql.UserVerb, names []string) error {
	why := "does not exist"
	if verb == sql.CreateUser {
		why = "already exists"
	}
	for i, name := range names {
		names[i] = name + " (User account " + why + ")"
	}
	return wire.Errorf(errCannotUser, "Operation %s failed for %s", verb, strings.Join(names, ","))
}

// users executes CREATE USER, ALTER USER, DROP USER and SET PASSWORD.
func (c *session) users(ctx context.Context, st *sql.Users) error {
	own := c.may(account.Super) != nil
	if own {
		if !c.ownPassword(st) {
			return c.may(account.Super)
		}
		if !c.server.ownPasswords.again(c.ws.User+"@"+c.ws.AccountHost, c.server.cfg.Now()) {
			return wire.Errorf(
				wire.ErUnknown,
				"kingbus: an account can change its own password %d times within %s",
				ownPasswordTimes,
				ownPasswordWithin,
			)
		}
	}
	// Hash passwords only once, because the function that decides may run several times.
	var changes []account.Change
	identities := make([]account.Identity, len(st.Users))
	for i, u := range st.Users {
		user, host := c.named(u.UserName)
		ch := account.Change{Account: account.Account{User: user, Host: host}, Drop: st.Verb == sql.DropUser}
		if st.Verb == sql.CreateUser {
			if err := account.CheckName(user, host); err != nil {
				return badName(err)
			}
		}
		if st.Verb == sql.CreateUser {
			ch.ID = account.NewID()
		}
		if u.Identified || st.Verb == sql.CreateUser {
			var err error
			if identities[i], err = identityOf(u); err != nil {
				return err
			}
		}
		changes = append(changes, ch)
	}
	return c.change(ctx, string(st.Verb), func(t *account.Table) ([]account.Change, error) {
		var out []account.Change
		var failed []string
		for i, ch := range changes {
			old, there := t.Get(ch.User, ch.Host)
			twice := slices.ContainsFunc(
				changes[:i],
				func(o account.Change) bool { return o.User == ch.User && o.Host == ch.Host },
			)
			if there == (st.Verb == sql.CreateUser) || twice {
				if !st.Tolerant || twice {
					failed = append(failed, ch.Name())
				}
				continue
			}
			if st.Verb == sql.AlterUser {
				ch.Account = old
			}
			if own && old.ID != c.ws.AccountID { // created again, but not yet applied on this node
				return nil, c.may(account.Super)
			}
			if err := identify(&ch.Account, st.Users[i], identities[i]); err != nil {
				return nil, err
			}
			if st.Require != 0 {
				ch.RequireTLS = st.Require == sql.RequireSSL
			}
			if st.Lock != 0 {
				ch.Locked = st.Lock == sql.LockOn
			}
			out = append(out, ch)
		}
		if failed != nil {
			return nil, cannotUser(st.Verb, failed)
		}
		return out, nil
	})
}

// ownPassword reports whether a statement changes only the session's own password.
func (c *session) ownPassword(st *sql.Users) bool {
	if st.Verb != sql.AlterUser || st.Require != 0 || st.Lock != 0 || len(st.Users) != 1 || st.Users[0].Retain {
		return false
	}
	user, host := c.named(st.Users[0].UserName)
	if !st.Users[0].HasPassword || user != c.ws.User || host != c.ws.AccountHost || c.server.cfg.Users == nil {
		return false
	}
	a, there := c.server.cfg.Users.Table().Get(user, host)
	return there && a.ID == c.ws.AccountID
}

func badName(err error) error {
	var long *account.NameError
	if errors.As(err, &long) {
		return wire.Errorf(errWrongStringLength, "%v", err)
	}
	return wire.Errorf(errCannotUser, "%v", err)
}

// identityOf returns the stored form of the authentication options.
func identityOf(u sql.User) (i account.Identity, err error) {
	if u.HasHash && u.Hash == "" {
		return i, wire.Errorf(errPasswordFormat, "The password hash doesn't have the expected format.")
	}
	i, err = account.NewIdentity(u.Plugin, u.Password, u.Hash)
	switch {
	case errors.Is(err, account.ErrPlugin):
		err = wire.Errorf(errPluginNotLoaded, "Plugin '%s' is not loaded", clip(u.Plugin, 64))
	case errors.Is(err, account.ErrHash):
		err = wire.Errorf(errPasswordFormat, "The password hash doesn't have the expected format.")
	case errors.Is(err, account.ErrPassword) && u.Password == "":
		err = wire.Errorf(
			errNotValidPassword,
			"Your password does not satisfy the current policy requirements: kingbus has no accounts without "+
				"password",
		)
	case err != nil:
		err = wire.Errorf(
			errNotValidPassword, "Your password does not satisfy the current policy requirements: %v", err,
		)
	}
	return i, err
}

// grant executes GRANT and REVOKE.
func (c *session) grant(ctx context.Context, st *sql.Grant) error {
	if err := c.may(account.Super); err != nil {
		return err
	}
	p, err := account.ParsePrivileges(st.Privileges...)
	if err != nil {
		return wire.Errorf(wire.ErNotSupportedYet, "%v", err)
	}
	verb := "GRANT"
	if st.Revoke {
		verb = "REVOKE"
	}
	return c.change(ctx, verb, func(t *account.Table) ([]account.Change, error) {
		var out []account.Change
		for _, name := range st.Users {
			user, host := c.named(name)
			a, there := t.Get(user, host)
			switch {
			case !there && st.Revoke && st.Tolerant:
				continue
			case !there && st.Revoke:
				return nil, noGrant(user, host)
			case !there:
				return nil, wire.Errorf(
					wire.ErCantCreateUserWithGrant,
					"You are not allowed to create a user with GRANT",
				)
			}
			a, err := granted(a, st, p)
			if err != nil {
				return nil, err
			}
			out = append(out, account.Change{Account: a})
		}
		return out, nil
	})
}

func noGrant(user, host string) error {
	return wire.Errorf(
		wire.ErNonexistingGrant, "There is no such grant defined for user '%s' on host '%s'", clip(user, 64),
		clip(host, 64),
	)
}

// showGrants executes SHOW GRANTS.
func (c *session) showGrants(st *sql.Show) (*sql.ResultSet, error) {
	user, host := c.ws.User, c.accountHost()
	if st.User != "" {
		user, host = st.User, strings.ToLower(st.Host)
	}
	p := account.ReplicationSlave | account.ReplicationClient
	var tables account.TableGrants
	if users := c.server.cfg.Users; users != nil {
		own := user == c.ws.User && host == c.ws.AccountHost
		if !own && c.may(account.Super) != nil {
			return nil, c.NoDatabase("mysql")
		}
		a, there := users.Table().Get(user, host)
		if !there || own && a.ID != c.ws.AccountID && c.may(account.Super) != nil {
			return nil, noGrant(user, host)
		}
		p, tables = a.Privileges, a.Tables
	} else if user != c.ws.User {
		return nil, c.NoDatabase("mysql")
	}
	to := " TO " + lexer.QuoteName(user) + "@" + lexer.QuoteName(host)
	rs := result(text(fmt.Sprintf("Grants for %s@%s", user, host), 1024))
	rs.Rows = [][]sql.Value{{sql.String("GRANT " + p.String() + " ON *.*" + to)}}
	for _, g := range tables {
		rs.Rows = append(rs.Rows, []sql.Value{sql.String("GRANT REPLICATION SLAVE ON " + g.SQL() + to)})
	}
	return rs, nil
}

func (c *session) NoDatabase(name string) error {
	return wire.Errorf(
		wire.ErDBAccessDenied, "Access denied for user '%s'@'%s' to database '%s'", c.ws.User,
		c.accountHost(), name,
	)
}

// accountHost returns the host of the account, or % if there are no accounts.
func (c *session) accountHost() string {
	if c.ws.AccountHost == "" {
		return "%"
	}
	return c.ws.AccountHost
}

// purge executes PURGE BINARY LOGS. As in MySQL, files that a connected replica still needs stay.
func (c *session) purge(ctx context.Context, st *sql.Purge) error {
	if err := c.may(account.Super); err != nil {
		return err
	}
	var before stream.When
	if st.Before != nil {
		v, err := c.sql.Eval(st.Before)
		if err != nil {
			return err
		}
		t, ok := c.sql.Time(v)
		if !ok {
			return wire.Errorf(errWrongDatetimeLiteral, "Incorrect DATETIME value: '%s'", clip(v.Text(), 64))
		}
		before = stream.At(t) // NOW() is the source's clock, too
	} else if st.To == "" { // which is not the name of a file
		return errNoLog
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	plan, err := stream.PurgeRequest{To: st.To, Before: before}.Run(ctx, c.server.cfg.Stream)
	if errors.Is(err, stream.ErrNoFile) && len(plan.Remove) == 0 {
		return errNoLog
	}
	if plan.HeldBack {
		c.log.Warn("PURGE BINARY LOGS kept files that a connected replica, the archive or a slot still needs",
			"asked", st.To, "before", plan.Keep)
	}
	if len(plan.Remove) > 0 {
		c.log.Info("PURGE BINARY LOGS", "before", plan.Keep)
	}
	return c.changed(err)
}

var errNoLog = wire.Errorf(errTargetLogNotFound, "Target log not found in binlog index")

// An account without SUPER can change its own password ownPasswordChanges times within
// ownPasswordWithin. Each change adds an entry to the log, and delays the changes of others.
const (
	ownPasswordTimes  = 5
	ownPasswordWithin = time.Minute
)

// recently counts the actions of accounts within ownPasswordWithin.
type recently struct {
	mu   sync.Mutex
	done map[string][]time.Time
}

// again reports whether the account may do it once more. If so, it counts the action.
func (r *recently) again(name string, now time.Time) bool {
	const most = 4096
	r.mu.Lock()
	defer r.mu.Unlock()
	done := slices.DeleteFunc(r.done[name], func(t time.Time) bool { return now.Sub(t) >= ownPasswordWithin })
	if len(done) >= ownPasswordTimes {
		return false
	}
	if r.done == nil || len(r.done) >= most {
		r.done = map[string][]time.Time{}
	}
	r.done[strings.Clone(name)] = append(done, now)
	return true
}
