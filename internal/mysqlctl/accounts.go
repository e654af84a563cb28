package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/mysql/wire"
)

// Examine checks that a new server answers, and that its account has the privileges to follow it. If the
// account has those to change its role, too, Examine checks that kingbus can make the server start read-only. It
// returns the server with its UUID.
func (d Dialer) Examine(ctx context.Context, s Server) (Server, error) {
	err := d.On(ctx, s, func(c Conn) error {
		st, err := c.State(ctx)
		if err != nil {
			return err
		}
		s.UUID = st.UUID
		needs := FollowGrants
		if c.MariaDB() {
			needs = MariaFollowGrants
		}
		missing, err := c.MissingGrants(ctx, needs)
		if err == nil && len(missing) > 0 {
			err = fmt.Errorf("the account %s lacks %s: GRANT %s ON *.* TO it. To switch the source, it needs %s",
				s.User, strings.Join(missing, ", "), needs, c.grants())
		}
		if err == nil {
			s.Unguarded, err = c.followedOnly(ctx)
		}
		if err != nil || s.Unguarded != "" { // for a MariaDB, the leader checks the rest: see Started
			return err
		}
		return c.StartsClosed(ctx)
	})
	return s, err
}

// Unguarded returns why kingbus does not make the server start read-only, or "". For a MariaDB, see also Started.
func (c Conn) Unguarded(ctx context.Context) (string, error) {
	why, err := c.followedOnly(ctx)
	if err == nil && why == "" {
		if err = c.StartsClosed(ctx); errors.Is(err, ErrStartsWritable) {
			return err.Error(), nil
		}
	}
	return why, err
}

// followedOnly returns why kingbus can only follow the server, or "". Then it changes nothing there.
func (c Conn) followedOnly(ctx context.Context) (string, error) {
	st, err := c.State(ctx)
	if err != nil {
		return "", err
	}
	limits, err := c.limits(ctx, st)
	return strings.Join(limits, "; "), err
}

// ErrLockedOut is returned for a server at which some accounts cannot log in. A newer
// MySQL may not have their authentication plugin on, such as mysql_native_password since 8.4.
var ErrLockedOut = errors.New("some accounts may not be able to log in to it")

// lockedOut returns ErrLockedOut and the names of the accounts with plugins that are active at the
// old source, but not at this server. It returns nil if kingbus cannot see the accounts: see
// LoginWarning.
func (c Conn) lockedOut(ctx context.Context, st, old State) error {
	plugins := missingLogins(st, old)
	accounts, err := c.accountsWith(ctx, plugins)
	if wire.IsCode(err, wire.ErTableAccessDenied) {
		return nil
	}
	if err != nil || len(accounts) == 0 {
		return err
	}
	return fmt.Errorf("%w: %s. The authentication plugin %s is not active there. "+
		"ALTER USER … IDENTIFIED WITH caching_sha2_password BY …, or switch with --lock-out", ErrLockedOut,
		strings.Join(accounts, ", "), plugins)
}

// LoginWarning returns a warning if the server lacks an authentication plugin of the source, and
// the managing account may not see which accounts use it. Otherwise it returns "". source is the
// state of the source.
func (c Conn) LoginWarning(ctx context.Context, source State) (string, error) {
	if source.logins == "" {
		return "", nil
	}
	st, err := c.State(ctx)
	if err != nil {
		return "", err
	}
	plugins := missingLogins(st, source)
	if _, err = c.accountsWith(ctx, plugins); !wire.IsCode(err, wire.ErTableAccessDenied) {
		return "", err
	}
	return fmt.Sprintf("accounts with the authentication plugin %s cannot log in to it, and kingbus cannot see "+
		"whether there are any: GRANT SELECT ON mysql.user TO the managing account", plugins), nil
}

// missingLogins returns the authentication plugins that are active in old but not in st, as a list
// of SQL literals.
func missingLogins(st, old State) string {
	var missing []string
	for _, plugin := range strings.Split(old.logins, ",") {
		if plugin != "" && !strings.Contains(","+st.logins+",", ","+plugin+",") {
			missing = append(missing, Literal(plugin))
		}
	}
	return strings.Join(missing, ", ")
}

// accountsWith returns up to 20 unlocked accounts that use one of the plugins, a list of SQL
// literals.
func (c Conn) accountsWith(ctx context.Context, plugins string) (accounts []string, err error) {
	if plugins == "" {
		return nil, nil
	}
	open := "account_locked = 'N'"
	if c.MariaDB() { // its table does not have the column
		open = "TRUE"
	}
	rows, err := c.rows(ctx, 1, "SELECT CONCAT(user, '@', host) AS account FROM mysql.user "+
		"WHERE "+open+" AND plugin IN ("+plugins+") ORDER BY user, host LIMIT 20")
	for _, row := range rows {
		accounts = append(accounts, string(row[0]))
	}
	return accounts, err
}

// Warnings returns what will not work after a switch to this server.
func (c Conn) Warnings(ctx context.Context) (out []string, err error) {
	definers, err := c.rows(ctx, 1, `SELECT DISTINCT definer FROM information_schema.events
		WHERE status IN ('REPLICA_SIDE_DISABLED', 'SLAVESIDE_DISABLED') ORDER BY definer LIMIT 20`)
	if err != nil {
		return nil, err
	}
	for _, row := range definers {
		// The server checks the privileges before it looks for the event, and there is none of that name.
		err := c.exec(
			ctx,
			"ALTER DEFINER = "+QuoteAccount(string(row[0]))+" EVENT mysql.`kingbus checks privileges` ENABLE",
		)
		if wire.IsCode(err, wire.ErSpecificAccessDenied) {
			out = append(out, fmt.Sprintf("the events of %s will stay disabled: %v", row[0], err))
		}
	}
	if c.MariaDB() {
		warning, err := c.mariaWriters(ctx)
		if err != nil || warning == "" {
			return out, err
		}
		out = append(out, warning)
	}
	return out, nil
}

// QuoteAccount quotes the name of an account.
func QuoteAccount(name string) string {
	user, host := name, ""
	if at := strings.LastIndexByte(name, '@'); at >= 0 {
		user, host = name[:at], name[at+1:]
	}
	return Literal(user) + "@" + Literal(host)
}
