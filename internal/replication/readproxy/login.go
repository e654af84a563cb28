package readproxy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/passwordsql"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/account"
)

// An account can have its own login at the MySQL servers, which then decide what it reads. The other accounts
// share the login of Config.Login, except for those with table grants.

// lacksLogin returns the error for an account with table grants and without a login, or nil.
func lacksLogin(a account.Account) error {
	if !a.Partial() || a.ReadsLogin.User != "" {
		return nil
	}
	return wire.Errorf(wire.ErSpecificAccessDenied, "Access denied; an account with table grants needs its own "+
		"MySQL user to read tables: run `kingbus user alter %s --reads-user USER`", input.Shell(a.User+"@"+a.Host))
}

// loginOf returns the login of an account at a server. Each connection for a client gets its login here.
func (b *Backend) loginOf(a account.Account, address string) (wire.ClientConfig, error) {
	if err := lacksLogin(a); err != nil {
		return wire.ClientConfig{}, err
	}
	login, err := b.login(address)
	switch own := a.ReadsLogin; {
	case own.User == "" && b.cfg.NoShared:
		return wire.ClientConfig{}, ErrOff
	case own.User == "":
		return login, err
	case own.User == login.User:
		return wire.ClientConfig{}, fmt.Errorf("the login %s of this account is also the reads-user of this node: "+
			"give the account another one with `kingbus user alter --reads-user`", own.User)
	default: // an error is about the shared password
		login.User, login.Password = own.User, []byte(own.Password)
		return login, nil
	}
}

// suits reports whether an account may still use the connection.
func (c *conn) suits(a account.Account) bool {
	return a.ReadsLogin.User == c.own && (c.own != "" || !a.Partial())
}

// dropUnsuited closes the connection if the account has another login now. It returns an error if the client
// loses state with that.
func (r *Session) dropUnsuited(a account.Account) error {
	// An account without privileges can only release what it holds.
	if r.conn == nil || a.Privileges&anyRead == 0 || r.conn.suits(a) {
		return nil
	}
	r.lose()
	if r.ended {
		return away(errors.New("the login of this account for reads has changed: connect again"))
	}
	return nil
}

// Traits has what the grants of a login depend on at a server.
type Traits struct {
	Version    string
	TLS, GTIDs bool
	// Literal means that _ and % in the database of a grant are no wildcards.
	Literal bool
	// FoldsCase means that the case of names does not matter.
	FoldsCase bool
}

// ReadTraits asks a server. It needs no privilege.
func ReadTraits(ctx context.Context, c instance.Querier) (Traits, error) {
	v, err := instance.Show(ctx, c, "SHOW GLOBAL VARIABLES WHERE Variable_name IN "+
		"('version', 'gtid_mode', 'partial_revokes', 'lower_case_table_names')")
	if err != nil {
		return Traits{}, err
	}
	status, err := instance.Show(ctx, c, "SHOW SESSION STATUS LIKE 'Ssl_cipher'")
	return Traits{
		Version: v["version"], TLS: status["ssl_cipher"] != "", GTIDs: v["gtid_mode"] == "ON",
		Literal: v["partial_revokes"] == "ON", FoldsCase: v["lower_case_table_names"] != "0",
	}, err
}

// Covers reports whether one of the grants includes a table, or a whole database.
func (t Traits) Covers(grants account.TableGrants, on account.TableGrant) bool {
	return slices.ContainsFunc(grants, func(g account.TableGrant) bool {
		return t.same(g.Database, on.Database) && (g.Table == "" || t.same(g.Table, on.Table))
	})
}

func (t Traits) same(a, b string) bool { return a == b || t.FoldsCase && strings.EqualFold(a, b) }

// database returns a database as the object of a GRANT.
func (t Traits) database(name string) string {
	if !t.Literal {
		name = strings.NewReplacer(`\`, `\\`, "_", `\_`, "%", `\%`).Replace(name)
	}
	return account.TableGrant{Database: name}.SQL()
}

// object returns what a line of SHOW GRANTS names. A pattern also includes other databases.
func (t Traits) object(g instance.Grant) (on account.TableGrant, pattern bool) {
	if t.Literal || g.Table != "" {
		return account.TableGrant{Database: g.Schema, Table: g.Table}, false
	}
	on.Database = strings.NewReplacer(`\\`, `\`, `\_`, "_", `\%`, "%").Replace(g.Schema)
	return on, strings.ContainsAny(strings.NewReplacer(`\\`, "", `\_`, "", `\%`, "").Replace(g.Schema), "_%")
}

// LoginSQL returns the statements that create the login of an account, with what the account may read. They
// revoke nothing. password is the clause for the password of the login.
func (t Traits) LoginSQL(a account.Account, password passwordsql.Clause) []string {
	name := instance.QuoteAccount(a.ReadsLogin.User + "@%")
	identified := name + " " + password.SQL
	if t.TLS {
		identified += " REQUIRE SSL"
	}
	all := []string{"GRANT USAGE ON *.* TO " + identified}
	if v := version.Of(t.Version); v.MySQLAtLeast(5, 7, 6) || v.AtLeast(10, 4, 3) {
		all[0] = "CREATE USER IF NOT EXISTS " + identified + " PASSWORD EXPIRE NEVER"
	}
	grant := func(p account.Privileges, on string) {
		if text := "GRANT " + p.String() + " ON " + on + " TO " + name; p != 0 && !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	global, whole := a.Privileges&account.Reload, a.Privileges&anyRead&^account.Reload
	if !t.GTIDs { // for the position of a snapshot
		global |= account.ReplicationClient
	}
	if !a.Partial() {
		global |= whole
	}
	grant(global, "*.*")
	if global&account.Select != 0 { // table grants hide the definitions of views
		all = append(all, "GRANT SHOW VIEW ON *.* TO "+name)
	}
	for _, g := range a.Tables {
		if whole&account.Select == 0 || t.Covers(a.Tables, account.TableGrant{Database: g.Database}) {
			grant(whole, t.database(g.Database))
			continue
		}
		// The binlog has the DDL of the whole database, and tools stop at that of an unknown table.
		grant(whole&^account.Select|account.References, t.database(g.Database))
		grant(account.Select, g.SQL())
	}
	if password.Unlogged { // also the grants, which would stop a replica that lacks the user
		return append(passwordsql.LogsOff(all...), instance.State{}.Unlogged(all...)...)
	}
	return all
}

// LoginCheck compares the login of an account with its table grants.
type LoginCheck struct {
	// Address is the read server.
	Address string
	// Excess has privileges of the login that go beyond the table grants, as "PRIVILEGE ON OBJECT".
	Excess []string
	// Unreadable has the table grants for which the login shows no SELECT.
	Unreadable []string
}

// CheckLogin logs in at the read server with the login of an account.
func (b *Backend) CheckLogin(ctx context.Context, a account.Account) (found LoginCheck, err error) {
	if found.Address, err = b.cfg.Address(); err != nil {
		return found, err
	}
	login, err := b.loginOf(a, found.Address)
	if err != nil {
		return found, err
	}
	c, err := b.dial(ctx, login)
	if err != nil {
		return found, err
	}
	defer func() { _ = c.client.Quit() }() // it has only read
	t, err := ReadTraits(ctx, c.client)
	if err != nil || !a.Partial() {
		return found, err
	}
	grants, err := instance.ReadGrants(ctx, c.client)
	found.Excess, found.Unreadable = t.excess(a, grants), t.unreadable(a, grants)
	return found, err
}

func (t Traits) excess(a account.Account, grants instance.Grants) (all []string) {
	for _, g := range grants {
		on, pattern := t.object(g)
		allowed := []string{"USAGE", "RELOAD", "FLUSH_TABLES", "REPLICATION CLIENT", "BINLOG MONITOR"}
		visible := func(x account.TableGrant) bool { return t.same(x.Database, on.Database) }
		if !pattern && slices.ContainsFunc(a.Tables, visible) {
			allowed = append(allowed, "REFERENCES", "LOCK TABLES")
		}
		if g.Revoked || !pattern && t.Covers(a.Tables, on) {
			continue
		}
		more := slices.Concat(g.Privileges, g.Narrow)
		more = slices.DeleteFunc(more, func(name string) bool { return slices.Contains(allowed, name) })
		if len(more) > 0 {
			all = append(all, strings.Join(more, ", ")+" ON "+g.On)
		}
	}
	return all
}

func (t Traits) unreadable(a account.Account, grants instance.Grants) (all []string) {
	for _, wanted := range a.Tables {
		readable := false
		for _, g := range grants { // a partial revoke follows its global grant
			on, _ := t.object(g)
			selects := g.Has("SELECT") || slices.Contains(g.Narrow, "SELECT")
			if selects && (g.On == Everything || t.Covers(account.TableGrants{on}, wanted)) {
				readable = !g.Revoked
			}
		}
		if !readable && a.Privileges&account.Select != 0 {
			all = append(all, wanted.String())
		}
	}
	return all
}
