package managed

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
func Examine(ctx context.Context, s Server) (Server, error) {
	err := On(ctx, s, func(c Conn) error {
		st, err := c.State(ctx)
		if err != nil {
			return err
		}
		s.UUID = st.UUID
		needs := FollowGrants
		if c.MariaDB() {
			needs = MariaFollowGrants
		}
		missing, err := c.missingGrants(ctx, needs)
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
		return c.startsClosed(ctx)
	})
	return s, err
}

// Unguarded returns why kingbus does not make the server start read-only, or "". For a MariaDB, see also Started.
func (c Conn) Unguarded(ctx context.Context) (string, error) {
	why, err := c.followedOnly(ctx)
	if err == nil && why == "" {
		if err = c.startsClosed(ctx); errors.Is(err, errStartsWritable) {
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

// ErrLockedOut is returned for a server at which some accounts cannot log in, or perhaps not. A newer
// MySQL may not have their authentication plugin on, such as mysql_native_password since 8.4.
var ErrLockedOut = errors.New("some accounts may not be able to log in to it")

// lockedOut returns ErrLockedOut and the names of the accounts with plugins that are active at the old
// source, but not at this server. To see the accounts, kingbus needs a privilege that old managing
// accounts lack.
func (c Conn) lockedOut(ctx context.Context, st, old State) error {
	var missing []string
	for _, plugin := range strings.Split(old.logins, ",") {
		if plugin != "" && !strings.Contains(","+st.logins+",", ","+plugin+",") {
			missing = append(missing, literal(plugin))
		}
	}
	if len(missing) == 0 {
		return nil
	}
	plugins := strings.Join(missing, ", ")
	open := "account_locked = 'N'"
	if c.MariaDB() { // its table does not have the column
		open = "TRUE"
	}
	rows, err := c.rows(ctx, 1, "SELECT CONCAT(user, '@', host) AS account FROM mysql.user "+
		"WHERE "+open+" AND plugin IN ("+plugins+") ORDER BY user, host LIMIT 20")
	if wire.IsCode(err, wire.ErTableAccessDenied) {
		return fmt.Errorf("%w: the authentication plugin %s is not active there, and kingbus cannot see which "+
			"accounts use it. GRANT SELECT ON mysql.user TO the managing account, or switch with --lock-out",
			ErrLockedOut, plugins)
	}
	if err != nil || len(rows) == 0 {
		return err
	}
	var accounts []string
	for _, row := range rows {
		accounts = append(accounts, string(row[0]))
	}
	return fmt.Errorf("%w: %s. The authentication plugin %s is not active there. "+
		"ALTER USER … IDENTIFIED WITH caching_sha2_password BY …, or switch with --lock-out", ErrLockedOut,
		strings.Join(accounts, ", "), plugins)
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
		err := c.exec(ctx, "ALTER DEFINER = "+account(string(row[0]))+" EVENT mysql.`kingbus checks privileges` ENABLE")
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

// account quotes the name of an account.
func account(name string) string {
	user, host := name, ""
	if at := strings.LastIndexByte(name, '@'); at >= 0 {
		user, host = name[:at], name[at+1:]
	}
	return literal(user) + "@" + literal(host)
}
