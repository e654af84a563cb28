package readproxy

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/readonly"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/account"
)

// anyRead are the privileges for forwarded reads.
const anyRead = account.References | account.Select | account.Reload | account.LockTables

// may returns an error unless the account has one of the privileges for forwarded reads. SUPER does
// not include them.
func (r *Session) may(p account.Privileges) error { return allows(r.cfg.Client.Account(), p) }

// mayRun returns an error unless the account has a privilege for a statement. A node that may have missed a revocation
// forwards only definitions, which CDC clients need to read its binlog.
func (r *Session) mayRun(read readonly.Statement) error {
	if err := r.may(neededFor(read)); err != nil {
		return err
	}
	beyond := read.Kind == readonly.Data || read.Kind == readonly.Lock || read.Histograms
	if cutOff := r.backend.cfg.CutOff; beyond && cutOff != nil && cutOff() {
		return wire.Errorf(wire.ErServerShutdown, "kingbus: this node has no leader, and may lack the latest "+
			"accounts, so it forwards no reads of rows and no locks; use another node, or the MySQL server itself")
	}
	return nil
}

func allows(a account.Account, p account.Privileges) error {
	if a.Privileges&p != 0 {
		return lacksLogin(a)
	}
	return wire.Errorf(
		wire.ErSpecificAccessDenied,
		"Access denied; you need (at least one of) the %s privilege(s) for this operation: kingbus would forward it "+
			"to a MySQL server. GRANT %s ON *.* TO the account, on any node of kingbus",
		strings.Join(p.Names(), ", "), p.Names()[0],
	)
}

// Enabled reports whether this node forwards reads for the account. Without a shared login, that holds only for an
// account that has its own, or needs one.
func (r *Session) Enabled() bool {
	a := r.cfg.Client.Account()
	return r.backend.Enabled() || r.backend != nil && (a.ReadsLogin.User != "" || a.Partial())
}

// Available reports whether the session has a connection to the read server, or may open one to
// read tables or their definitions.
func (r *Session) Available() bool { return r.conn != nil || r.MayRead() }

// MayRead reports whether the account may read tables or their definitions.
func (r *Session) MayRead() bool {
	return r.Enabled() && r.may(account.References|account.Select) == nil
}

// neededFor returns privileges. The account needs one of them for the statement. A statement that
// only begins or ends something also needs one, because it takes a connection to the read server.
func neededFor(read readonly.Statement) account.Privileges {
	switch read.Kind {
	case readonly.Data:
		return account.Select
	case readonly.Definitions:
		return account.References | account.Select
	case readonly.Lock:
		if strings.HasPrefix(read.Text, "LOCK TABLES `") {
			return account.LockTables
		}
		return account.Reload
	}
	return anyRead
}

// releases reports whether a statement only gives back what the session holds on the read server.
// It needs no privilege: an account that has lost its privileges must not keep a lock.
func releases(read readonly.Statement) bool {
	return read.Kind == readonly.Unlock || read.Text == "COMMIT" || read.Text == "ROLLBACK"
}

// Allow returns the error for the client if this session may not run a statement on the read
// server.
func (r *Session) Allow(read readonly.Statement) error {
	switch {
	case !r.Enabled():
		return away(ErrOff)
	case r.conn != nil && releases(read):
		return nil
	}
	if err := r.mayRun(read); err != nil {
		return err
	}
	// MySQL shows the values in histograms to a login with any privilege on the table, such as REFERENCES.
	single := func(g account.TableGrant) bool { return g.Table != "" }
	if read.Histograms && slices.ContainsFunc(r.cfg.Client.Account().Tables, single) {
		return wire.Errorf(wire.ErSpecificAccessDenied, "Access denied; information_schema.COLUMN_STATISTICS has "+
			"values of tables that this account may not read. Give mysqldump --column-statistics=0")
	}
	if level, _ := r.cfg.SQL.Own("transaction_isolation"); isSerializable(level) {
		return wire.Errorf(
			wire.ErNotSupportedYet,
			"kingbus forwards no reads at the isolation level SERIALIZABLE, which lock rows: use REPEATABLE READ",
		)
	}
	for _, name := range read.SystemVariables {
		if slices.Contains([]string{"gtid_executed", "gtid_purged", "server_id", "server_uuid"}, name) {
			return wire.Errorf(
				wire.ErNotSupportedYet,
				"kingbus answers @@%s itself, and cannot do so in a statement that reads tables: SELECT it alone", name,
			)
		}
	}
	return nil
}
