package instance

import (
	"context"
	"regexp"
	"strconv"
	"strings"

	"kingbus/internal/mysql/wire"
)

// expiry matches the lifetime of a password in SHOW CREATE USER, unless it is the default.
var expiry = regexp.MustCompile(` PASSWORD EXPIRE (?:NEVER|INTERVAL (\d+) DAY)`)

// quota matches the limit of connections in SHOW CREATE USER, unless it is the default.
var quota = regexp.MustCompile(` MAX_USER_CONNECTIONS ([1-9]\d*)`)

func (s *State) readPassword(ctx context.Context, c Conn) error {
	if !s.Has("default_password_lifetime") {
		return nil
	}
	shown, err := Column(ctx, c, "SHOW CREATE USER CURRENT_USER()")
	days := s.Variables["default_password_lifetime"]
	if own := expiry.FindStringSubmatch(strings.Join(shown, "")); own != nil {
		days = own[1]
	}
	s.PasswordDays, _ = strconv.Atoi(days) // 0 for NEVER
	limit := s.Variables["max_user_connections"]
	if own := quota.FindStringSubmatch(strings.Join(shown, "")); own != nil {
		limit = own[1]
	}
	s.Quota, _ = strconv.Atoi(limit)
	return err
}

func (s *State) readPlugins(ctx context.Context, c Conn) (err error) {
	s.Logins, err = Column(ctx, c, "SELECT plugin_name FROM information_schema.plugins "+
		"WHERE plugin_type = 'AUTHENTICATION' AND plugin_status = 'ACTIVE'")
	return err
}

func (s *State) readAccounts(ctx context.Context, c Conn) error {
	if !s.Knows(Plugins) || !s.Controllable() {
		s.Known &^= Accounts
		return nil
	}
	active, open := "''", "account_locked = 'N' AND "
	for _, plugin := range s.Logins {
		active += ", " + Literal(plugin)
	}
	if c.MariaDB() { // its table does not have the column
		open = ""
	}
	rows, err := Rows(ctx, c, "SELECT plugin AS plugin, CONCAT(user, '@', host) AS account FROM mysql.user WHERE "+
		open+"plugin NOT IN ("+active+") ORDER BY user, host LIMIT 1000")
	s.Stranded = map[string][]string{}
	for _, row := range rows {
		s.Stranded[row["plugin"]] = append(s.Stranded[row["plugin"]], row["account"])
	}
	if err == nil && c.MariaDB() {
		s.Writers, err = Column(ctx, c, `SELECT grantee FROM information_schema.user_privileges
			WHERE privilege_type = 'READ_ONLY ADMIN' AND grantee NOT LIKE '%@''localhost'''
			AND grantee <> CONCAT('''', REPLACE(CURRENT_USER(), '@', '''@'''), '''') ORDER BY grantee LIMIT 20`)
	}
	return err
}

// readDefiners leaves out two kinds of server. Galera would run the ALTER on all its nodes, and stop their
// commits for it. Behind the lock of a backup, the ALTER would wait.
func (s *State) readDefiners(ctx context.Context, c Conn) error {
	if s.Grouped() || s.ApplierLock != "" || s.Block.Lock != "" {
		s.Known &^= Definers
		return nil
	}
	definers, err := Column(ctx, c, `SELECT DISTINCT definer FROM information_schema.events
		WHERE status IN ('REPLICA_SIDE_DISABLED', 'SLAVESIDE_DISABLED') ORDER BY definer LIMIT 20`)
	s.Definers = map[string]string{}
	for _, definer := range definers {
		// The server checks the privileges before it looks for the event, and there is none of that name.
		_, err := c.Query(ctx,
			"ALTER DEFINER = "+QuoteAccount(definer)+" EVENT mysql.`kingbus checks privileges` ENABLE")
		if wire.IsCode(err, wire.ErSpecificAccessDenied) {
			s.Definers[definer] = err.Error()
		}
	}
	return err
}
