package prepare

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
)

// NewPassword returns a password that MySQL's validate_password accepts. It is derived from the peer secret,
// so all nodes of a cluster get the same one. Without a peer secret, it is random.
func NewPassword(peerSecret string) string {
	const prefix, length = "Kb1-", 26
	if peerSecret == "" {
		return prefix + rand.Text()
	}
	mac := hmac.New(sha256.New, []byte(peerSecret))
	mac.Write([]byte("kingbus: the account at the MySQL servers"))
	return prefix + base32.StdEncoding.EncodeToString(mac.Sum(nil))[:length]
}

// account is an account that kingbus needs at a server.
type account struct {
	Login
	// global are its privileges on *.*. table lists what it may also read, or is "".
	global, table string
	// where says where its password comes from.
	where string
	// expiry ends its CREATE USER.
	expiry string
}

// accountsOf returns the accounts that a server needs. events means that the source has scheduled
// events.
func (p *Plan) accountsOf(s *server, events bool) []account {
	own := account{Login: p.opts.Account, global: s.ManagingGrants(), table: "mysql.user", where: p.passwordFile()}
	definer := "SET_USER_ID"
	switch {
	case p.followsOnly(s):
		own.global, own.table, events = s.FollowingGrants(), "", false
	case s.MariaDB():
		own.table, definer = "mysql.*", "SET USER"
		own.global += ", BINLOG ADMIN" // for sync_binlog in a failover
	default:
		own.global += ", " + instance.CloneGrants + ", SYSTEM_USER"
		own.table += " " + instance.ApplierOptions + " " + instance.ConnectionOptions + " " + instance.MetadataLocks
		own.table += " " + strings.Join(instance.UserTables(), " ") + " " + instance.InventoryTables
		own.table += " " + instance.CurrentStatements
	}
	if !p.followsOnly(s) {
		own.global += ", REFERENCES" // shows the definitions of tables, but not their rows
		own.global += ", " + s.ObjectGrants()
	}
	if p.grantsRewind(s) {
		own.global += ", " + s.RewindGrants()
	}
	if s.Release().MySQLAtLeast(8, 2, 0) {
		definer = "SET_ANY_DEFINER"
	}
	if events { // with this privilege, an account can run statements as any other one
		own.global += ", " + definer
	}
	all := []account{own}
	if p.opts.Backup.User != "" && s.Manageable() {
		global := s.BackupGrants() + ", " + instance.CompareGrants
		all = append(all, account{Login: p.opts.Backup, global: global, where: "--backup-password-file"})
	}
	if p.opts.Reads.User == "" {
		return all
	}
	reads := account{Login: p.opts.Reads, global: "SELECT, SHOW VIEW, RELOAD", where: "reads-password-file"}
	if s.MariaDB() && s.Manageable() {
		reads.global += ", BINLOG MONITOR"
	} else if !s.On("gtid_mode") && p.followsOnly(s) {
		reads.global += ", REPLICATION CLIENT"
	}
	return append(all, reads)
}

// grantsRewind reports whether the account of kingbus gets the privileges to rewind a server.
func (p *Plan) grantsRewind(s *server) bool {
	return (p.opts.Rewind || p.view.Rewinds) && !p.followsOnly(s)
}

// checkAdministrator returns an error unless the administrator may run each step that a server can
// need.
func (p *Plan) checkAdministrator(s *server) error {
	grants, own := []string{"SELECT"}, "CREATE USER"
	for _, a := range p.accountsOf(s, true) {
		grants = append(grants, strings.Split(a.global, ", ")...)
	}
	advice := ""
	if !p.followsOnly(s) {
		own += ", INSERT" // for INSTALL PLUGIN
		advice = ". If the server cannot grant that, --follow-only creates only the accounts"
	}
	slices.Sort(grants)
	missing := append(s.Grants.Missing(own), s.Grants.Ungrantable(strings.Join(slices.Compact(grants), ", "))...)
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("the administrator lacks privileges, or may not grant them. Use another one, or run: "+
		"GRANT %s ON *.* TO %s WITH GRANT OPTION%s", strings.Join(missing, ", "), s.Account, s.Caution()+advice)
}

// checkSeesAll returns an error if partial revokes hide a database from the administrator. The server
// could then look empty, and a copy would replace its data.
func checkSeesAll(s *server) error {
	var fixes []string
	for _, schema := range s.Grants.Revoked("SELECT", "EVENT") {
		fixes = append(fixes, "GRANT SELECT, EVENT ON "+lexer.QuoteName(schema)+".* TO "+s.Account)
	}
	if len(fixes) == 0 {
		return nil
	}
	return fmt.Errorf("the administrator lacks privileges to see all databases. Use another one, or run: %s",
		strings.Join(fixes, "; ")+s.Caution())
}

// lookAtAccounts sets s.accounts.
func (p *Plan) lookAtAccounts(ctx context.Context, s *server) error {
	for _, a := range p.accountsOf(s, p.source().events) {
		exists, expires := false, false
		err := p.on(ctx, s, func(c mysqlctl.Conn) error {
			row, err := instance.Row(ctx, c, "SELECT 1 FROM mysql.user WHERE user = "+instance.Literal(a.User))
			if exists = row != nil; exists {
				expires, err = mayExpire(ctx, c, s, a.User)
			} else if err == nil && a.User == p.opts.Account.User {
				err = s.lookAtUnlisted(ctx, c)
			}
			return err
		})
		name := instance.QuoteAccount(a.User + "@%")
		if s.Has("default_password_lifetime") {
			a.expiry = neverExpires
		}
		if expires {
			s.accounts = append(s.accounts, "ALTER USER IF EXISTS "+name+neverExpires)
			p.needsAccounts = true
		}
		switch {
		case err != nil:
		case exists:
			name, a, err = p.missingOf(ctx, s, a)
		case s == p.source() || !p.followsOnly(s):
			err = p.checkPolicy(s, a)
		}
		if wire.IsCode(err, errExpired, errMustChange) {
			if expires {
				p.owe("the password of %s has expired at %s. Run this command again afterwards, to check its "+
					"privileges", a.User, s.Name)
				continue
			}
			err = fmt.Errorf("%w. Set the password of %s again with ALTER USER, after SET sql_log_bin = 0", err, a.User)
		}
		if err != nil {
			return err
		}
		statements, err := a.statements(s, name, p.source().tls && s.tls && !p.opts.Plaintext)
		if err != nil {
			return err
		}
		onlyCompares := a.User == p.opts.Backup.User && a.global == instance.CompareGrants ||
			exists && a.User == p.opts.Account.User && a.table == "" && strings.Contains(s.ObjectGrants(), a.global)
		p.needsAccounts = p.needsAccounts || len(statements) > 0 && !onlyCompares
		s.accounts = append(s.accounts, statements...)
	}
	return nil
}

// missingOf logs in with an account. It returns its full name, and the account with only those
// privileges that it lacks.
func (p *Plan) missingOf(ctx context.Context, s *server, a account) (name string, _ account, err error) {
	name, grants, err := p.auditedAccount(ctx, s, a.User)
	if name != "" || err != nil {
		a.global = strings.Join(grants.Missing(a.global), ", ")
		return name, a, err
	}
	err = p.opts.Dial.On(ctx, s.as(a.Login), func(c mysqlctl.Conn) (err error) {
		st, err := instance.Need(ctx, c, instance.Privileges)
		name, a.global = st.Account, strings.Join(st.Grants.Missing(a.global), ", ")
		if err != nil || a.table == "" {
			return err
		}
		tables := strings.Fields(strings.Replace(a.table, "mysql.*", "mysql.user", 1))
		if _, err = c.Query(ctx, "SELECT 1 FROM "+strings.Join(tables, ", ")+" LIMIT 0"); instance.Denied(err) {
			return nil
		}
		a.table = ""
		return err
	})
	switch {
	case !wire.IsCode(err, wire.ErAccessDenied):
	case s.renewed[a.Login] != "":
		name, err = s.renewed[a.Login], nil
	case p.opts.ResetPasswords && p.mayReset(s, a):
		name, err = p.resetPassword(ctx, s, a)
	default:
		err = p.foreignAccount(ctx, s, a)
	}
	return name, a, err
}

// mayReset reports whether a new password for an account leaves the nodes their access to a server.
func (p *Plan) mayReset(s *server, a account) bool {
	follows := s == p.source() && p.view.Connected && a.User == cmp.Or(p.view.User, p.opts.LinkUser)
	return !follows && (!s.managed || a.User != p.opts.Account.User)
}

// resetPassword adds the statements that give an account its password. It returns the name that gets the privileges.
func (p *Plan) resetPassword(ctx context.Context, s *server, a account) (string, error) {
	identified, err := s.identified(a.Login)
	if err != nil {
		return "", err
	}
	names, err := p.namesAt(ctx, s, a.User)
	for _, name := range names {
		s.accounts = append(s.accounts, "ALTER USER IF EXISTS "+name+" "+identified)
	}
	p.warn("%s gets the password of %s at %s. Clients with the former one can no longer log in", a.User, a.where,
		s.Name)
	name := instance.QuoteAccount(a.User + "@%")
	if len(names) > 0 && !slices.Contains(names, name) {
		name = names[0]
	}
	return name, cmp.Or(err, p.checkPolicy(s, a))
}

// foreignAccount returns the error for an account with an unknown password. Its cluster may be lost, so that
// commits wait. A logged DROP USER would then block all logins.
func (p *Plan) foreignAccount(ctx context.Context, s *server, a account) error {
	if now := p.opts.Rotated[a.User].Current; now != "" && now != a.Password { // a reset would undo the rotation
		if accepted, _ := p.accepts(ctx, s, Login{a.User, now}); accepted {
			return fmt.Errorf("a rotation has changed the password of %s, and %s has another one. Move that file "+
				"away, and run this command again, which writes the present password there", a.User, a.where)
		}
	}
	names, err := p.namesAt(ctx, s, a.User)
	if err != nil {
		return err
	}
	drop := "DROP USER IF EXISTS " + strings.Join(names, ", ")
	statements, where := s.Unlogged(drop), "each server"
	if p.followsOnly(s) && !p.commitsWait(p.source()) { // as planAccounts creates it
		statements, where = p.source().Writing(drop), "the source"
	}
	reset := ""
	if p.mayReset(s, a) {
		reset = " If the password is lost, as after a disaster, run this command again with --reset-passwords, " +
			"which sets those of all accounts of kingbus."
	}
	return fmt.Errorf("%s has the account %s already, but refuses the password of %s from this machine. "+
		"Another node or another cluster may have created it. Put its password into that file.%s If nothing uses the "+
		"account, run `%s` on %s instead", s.Name, a.User, a.where, reset, strings.Join(statements, "; "), where)
}

// statements returns those that give an account its privileges at a server. They always begin with its
// creation, because a GRANT would stop a replica that lacks the account.
func (a account) statements(s *server, name string, tls bool) ([]string, error) {
	if a.global == "" && a.table == "" {
		return nil, nil
	}
	identified, err := s.identified(a.Login)
	if err != nil {
		return nil, err
	}
	create := "CREATE USER IF NOT EXISTS " + name + " " + identified
	if tls {
		create += " REQUIRE SSL"
	}
	statements := []string{create + a.expiry}
	if a.global != "" {
		statements = append(statements, "GRANT "+a.global+" ON *.* TO "+name)
	}
	for table := range strings.FieldsSeq(a.table) {
		statements = append(statements, "GRANT SELECT ON "+table+" TO "+name)
	}
	return statements, nil
}

// as returns the server with another login.
func (s *server) as(l Login) mysqlctl.Server {
	other := s.Server
	other.User, other.Password = l.User, l.Password
	return other
}

// planAccounts creates the accounts. Replicas get them outside of their binlog, so that no step
// waits for replication. The binlog of the source has them for all other replicas.
func (p *Plan) planAccounts() {
	src, what := p.source(), "create the accounts of kingbus, or complete them"
	if p.grantsRewind(src) {
		what += "; for rewinds, " + p.opts.Account.User + " may read and change all rows"
	}
	if !p.needsAccounts {
		what = "grant what comparisons need: " + p.opts.Account.User + " may list routines and triggers"
		if p.opts.Backup.User != "" {
			what += ", and " + p.opts.Backup.User + " may read all rows"
		}
		before := len(p.Steps)
		defer func() { p.optional = len(p.Steps) - before }()
	}
	waits := p.commitsWait(src)
	logged := !waits && src.Channel == nil // with a channel, it would be an errant transaction
	for _, s := range p.replicas() {
		// A replica stops at a privilege that its version does not have.
		logged = logged && p.accountsOf(s, src.events)[0] == p.accountsOf(src, src.events)[0]
		// A MariaDB keeps semi-sync until it is managed. Its applier would wait with a lock on all accounts.
		logged = logged && (!s.MariaDB() || !p.commitsWait(s) || s.Channel == nil)
		if len(s.accounts) > 0 && (!p.followsOnly(s) || (waits || src.unlogged) && s.Service() == "") {
			p.addSQL(s, what, s.Unlogged(s.accounts...)...)
		}
	}
	switch {
	case len(src.accounts) == 0:
	case src.unlogged:
		p.warn("%s refuses password hashes, so the accounts of kingbus stay out of its binlog, and do not replicate: "+
			"name each replica", src.Name)
		p.addSQL(src, what, src.Unlogged(src.accounts...)...)
	case p.followsOnly(src) && waits:
		p.warn("commits may wait at %s, so the accounts of kingbus do not replicate: name each replica", src.Name)
		p.addSQL(src, what, src.Unlogged(src.accounts...)...)
	case logged || p.followsOnly(src):
		p.addSQL(src, what, src.Writing(src.accounts...)...)
	default:
		p.addSQL(src, what, src.Unlogged(src.accounts...)...)
	}
}
