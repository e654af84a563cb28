package instance

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// MaxUsers is the number of accounts above which they are not read.
const MaxUsers = 20000

// Aspect is a part of an account that can differ between two servers.
type Aspect int

// The aspects. Those from DatabaseGrants on have a table each.
const (
	Authentication Aspect = iota
	// Secret is the password if its hash has no salt. Otherwise it is only whether there is a password.
	Secret
	Limits
	GlobalGrants
	DatabaseGrants
	TableGrants
	ColumnGrants
	RoutineGrants
	DynamicGrants
	Roles
	DefaultRoles
	aspects
)

// User is an account or a role. It has no password hash.
type User struct {
	Name, Host      string
	Locked, Expired bool
	// Plugin is its authentication plugin. It is "" for a role of MariaDB.
	Plugin string
	// Replicates means that it has REPLICATION SLAVE, and no global privilege to write.
	Replicates bool
	// X509 means that it requires a client certificate.
	X509 bool
	// sums has a checksum of each aspect. It is 0 for a table without rows for the account.
	sums [aspects]uint32
}

// String returns the name as MySQL shows it in CURRENT_USER().
func (u User) String() string { return u.Name + "@" + u.Host }

// UserTable has the accounts of a server. It does not change after it is read.
type UserTable struct {
	// All is sorted by name and host. It is empty if there are more than MaxUsers, and TooMany is set then.
	All     []User
	TooMany bool
	// Denied are those of UserTables that the account may not read.
	Denied []string
	known  [aspects]bool
}

// Named returns the accounts of a user.
func (t UserTable) Named(name string) []User {
	from, _ := slices.BinarySearchFunc(t.All, name, func(u User, name string) int { return cmp.Compare(u.Name, name) })
	to := from
	for to < len(t.All) && t.All[to].Name == name {
		to++
	}
	return t.All[from:to]
}

// Find returns the account with a name and a host pattern, or nil.
func (t UserTable) Find(name, host string) *User {
	if i, found := slices.BinarySearchFunc(t.All, User{Name: name, Host: host}, compareUsers); found {
		return &t.All[i]
	}
	return nil
}

func compareUsers(a, b User) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Host, b.Host))
}

// Differences returns the aspects in which an account differs from that of another server, as far as both are known.
func (t UserTable) Differences(u User, other UserTable, its User) (all []Aspect) {
	for a := range aspects {
		hashedAlike := a != Secret || u.sums[Authentication] == its.sums[Authentication]
		if t.known[a] && other.known[a] && hashedAlike && u.sums[a] != its.sums[a] {
			all = append(all, a)
		}
	}
	return all
}

// HasLocalGrants reports whether an account has privileges on some databases, tables or routines, or a role.
// known is false if the tables with these grants are hidden.
func (t UserTable) HasLocalGrants(u User) (has, known bool) {
	return u.sums[DatabaseGrants]|u.sums[TableGrants]|u.sums[RoutineGrants]|u.sums[Roles] != 0, t.known[DatabaseGrants]
}

// grantTable is a table with rows for each account. mysql and maria are its name, or "" if the flavour lacks it.
type grantTable struct {
	aspect       Aspect
	mysql, maria string
	// account has the columns of the user and the host. columns are those to compare.
	account, columns string
}

// databasePrivileges are the columns that mysql.user and mysql.db have in all supported versions.
const databasePrivileges = "select_priv, insert_priv, update_priv, delete_priv, create_priv, drop_priv, grant_priv, " +
	"references_priv, index_priv, alter_priv, create_tmp_table_priv, lock_tables_priv, create_view_priv, " +
	"show_view_priv, create_routine_priv, alter_routine_priv, execute_priv, event_priv, trigger_priv"

var grantTables = []grantTable{
	{DatabaseGrants, "mysql.db", "mysql.db", "user, host", "db, " + databasePrivileges},
	{TableGrants, "mysql.tables_priv", "mysql.tables_priv", "user, host", "db, table_name, table_priv"},
	{
		ColumnGrants, "mysql.columns_priv", "mysql.columns_priv", "user, host",
		"db, table_name, column_name, column_priv",
	},
	{RoutineGrants, "mysql.procs_priv", "mysql.procs_priv", "user, host", "db, routine_name, routine_type, proc_priv"},
	{DynamicGrants, "mysql.global_grants", "", "user, host", "priv, with_grant_option"},
	{Roles, "mysql.role_edges", "", "to_user, to_host", "from_user, from_host"},
	// MariaDB grants each role to its creator, with the admin option.
	{Roles, "", "mysql.roles_mapping WHERE admin_option = 'N'", "user, host", "role"},
	{DefaultRoles, "mysql.default_roles", "", "user, host", "default_role_user, default_role_host"},
}

// UserTables returns the tables of a MySQL that Users and Clients read beside mysql.user. All are optional.
func UserTables() (names []string) {
	for _, t := range grantTables {
		if t.mysql != "" {
			names = append(names, t.mysql)
		}
	}
	return append(names, loginCounts)
}

// briefly returns a SELECT that the server itself ends if it waits for a lock or runs long. Otherwise, each query
// behind a commit that waits for kingbus would leave a session.
func briefly(c Conn, query string) string {
	if c.MariaDB() {
		return "SET STATEMENT lock_wait_timeout = 1, max_statement_time = 5 FOR SELECT " + query
	}
	return "SELECT /*+ SET_VAR(lock_wait_timeout = 1) MAX_EXECUTION_TIME(5000) */ " + query
}

// checksum returns the expression for the checksum of some columns. The server computes it, so no hash leaves it.
func checksum(columns string) string { return "CRC32(CONCAT_WS(',', " + columns + "))" }

// usersQuery selects the fields of a User, and then the aspects before DatabaseGrants.
func usersQuery(c Conn) string {
	locked, from := "account_locked = 'Y'", "mysql.user"
	more := "CAST(JSON_EXTRACT(user_attributes, '$.Restrictions') AS CHAR)" // partial revokes
	if c.MariaDB() {
		locked, more = "JSON_VALUE(priv, '$.account_locked') IN ('1', 'true')", "default_role"
		from += " JOIN mysql.global_priv USING (host, user)"
	}
	return briefly(c, strings.Join([]string{
		"user AS compared", "host", locked, "password_expired = 'Y'", "repl_slave_priv = 'Y' AND insert_priv = 'N'",
		"plugin", "ssl_type IN ('X509', 'SPECIFIED')", checksum("plugin, ssl_type"),
		"IF(plugin IN ('mysql_native_password', 'ed25519'), CRC32(SHA2(authentication_string, 256)), " +
			"LENGTH(authentication_string) > 0)",
		checksum("max_questions, max_updates, max_connections, max_user_connections"),
		checksum(databasePrivileges + ", reload_priv, process_priv, file_priv, show_db_priv, super_priv, " +
			"repl_client_priv, create_user_priv, " + more),
	}, ", ")+fmt.Sprintf(" FROM %s LIMIT %d", from, MaxUsers+1))
}

func sumOf(text []byte) uint32 {
	sum, _ := strconv.ParseUint(string(text), 10, 32) // 0 for NULL
	return uint32(sum)
}

func (s *State) readUsers(ctx context.Context, c Conn) error {
	const fields = 7
	s.Users = UserTable{}
	if !s.Controllable() {
		s.Known &^= Users
		return nil
	}
	res, err := c.Query(ctx, usersQuery(c))
	if err != nil {
		return err
	}
	if len(res.Rows) > MaxUsers {
		s.Users.TooMany = true
		s.Hide(Users, "")
		return nil
	}
	var t UserTable
	for _, row := range res.Rows {
		if len(row) != fields+int(DatabaseGrants) {
			return fmt.Errorf("a row of mysql.user has %d columns", len(row))
		}
		u := User{Name: string(row[0]), Host: strings.ToLower(string(row[1])), Plugin: string(row[5])}
		u.Locked, u.Expired, u.Replicates = sumOf(row[2]) == 1, sumOf(row[3]) == 1, sumOf(row[4]) == 1
		u.X509 = sumOf(row[6]) == 1
		for a := range DatabaseGrants {
			u.sums[a], t.known[a] = sumOf(row[fields+a]), true
		}
		t.All = append(t.All, u)
	}
	slices.SortFunc(t.All, compareUsers)
	if err := t.readGrants(ctx, c); err != nil {
		return err
	}
	s.Users = t
	return nil
}

// readGrants gets one row for each account and table, however many grants there are.
func (t *UserTable) readGrants(ctx context.Context, c Conn) error {
	for _, table := range grantTables {
		from := table.mysql
		if c.MariaDB() {
			from = table.maria
		}
		if from == "" {
			continue
		}
		res, err := c.Query(ctx, briefly(c, fmt.Sprintf("%s, BIT_XOR(%s) AS grants FROM %s GROUP BY %[1]s LIMIT %[4]d",
			table.account, checksum(table.columns), from, 2*MaxUsers)))
		if Denied(err) {
			t.Denied = append(t.Denied, strings.Fields(from)[0])
			continue
		}
		if err != nil {
			return err
		}
		t.known[table.aspect] = true
		for _, row := range res.Rows {
			if len(row) != 3 {
				return fmt.Errorf("a row of %s has %d columns", from, len(row))
			}
			if u := t.Find(string(row[0]), strings.ToLower(string(row[1]))); u != nil {
				u.sums[table.aspect] = sumOf(row[2])
			}
		}
	}
	if c.MariaDB() {
		return nil
	}
	_, err := c.Query(ctx, "SELECT 1 AS counted FROM "+loginCounts+" LIMIT 0")
	if Denied(err) {
		t.Denied, err = append(t.Denied, loginCounts), nil
	}
	return err
}

// LastUsers remembers the Users of one server. The zero value knows nothing.
type LastUsers struct {
	at time.Time
	// statements counts the statements that can change accounts. settled means that the previous read had the
	// same count. A server counts a statement before its commit, so the first read can miss the change.
	statements uint64
	settled    bool
	table      UserTable
	known      bool
	grant      string
}

// usersAge is how long LastUsers is valid at most. It covers a commit that takes longer than two reads.
const usersAge = 5 * time.Minute

// accountStatements matches the counters of the statements that can change accounts.
var accountStatements = regexp.MustCompile(
	`^com_(grant|revoke|flush|set_password|(create|alter|drop|rename)_(user|role))`)

// Add gives a state its Users, and reads them only if they may have changed. The state must have Uptime.
func (l *LastUsers) Add(ctx context.Context, c Conn, s *State, now time.Time) error {
	counters, err := Show(ctx, c, "SHOW GLOBAL STATUS LIKE 'Com%'")
	if err != nil {
		return err
	}
	var statements uint64
	for name, value := range counters {
		if accountStatements.MatchString(name) {
			n, _ := strconv.ParseUint(value, 10, 64) // all are numbers
			statements += n
		}
	}
	same := statements == l.statements && now.Sub(l.at) < min(usersAge, s.Uptime-time.Second)
	if same && l.settled {
		s.Known, s.Users = s.Known|Users, l.table
		delete(s.hidden, Users)
		if !l.known {
			s.Hide(Users, l.grant)
		}
		return nil
	}
	err = s.Add(ctx, c, Users)
	grant, _ := s.Hidden(Users)
	lasting := s.Knows(Users) || grant != "" || s.Users.TooMany
	*l = LastUsers{now, statements, same && lasting, s.Users, s.Knows(Users), grant}
	return err
}
