// Package passwordsql gives an account its password in a way that keeps the password out of the binlog. Each
// statement that can be logged takes its password from here.
//
// MySQL replaces a password by its hash before it logs a statement. MariaDB logs the statement as it was sent, so it
// gets the hash. If it refuses hashes, the statement must stay out of the binlog. If that is impossible too, there
// is no statement. Hide keeps the remaining plain text out of the query logs.
package passwordsql

import (
	"context"
	"crypto/sha1" //nolint:gosec // mysql_native_password is defined with it
	"fmt"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// Server says how a server takes passwords. The zero value describes MySQL.
type Server struct {
	// LogsText means that the server logs statements as they were sent.
	LogsText bool
	// RefusesHashes means that a validation plugin must see each password.
	RefusesHashes bool
	// AlwaysLogs is why sql_log_bin = 0 does not work there, or "".
	AlwaysLogs string
}

// Read asks a server. st must have all its variables. Read needs no privilege.
func Read(ctx context.Context, c instance.Querier, st instance.State) (s Server, err error) {
	s.LogsText = st.MariaDB() || !st.Release().MySQLAtLeast(5, 6, 3)
	if service := st.Service(); service != "" {
		s.AlwaysLogs = service + " does not allow sql_log_bin = 0"
	} else if st.On("wsrep_on") {
		s.AlwaysLogs = "Galera ignores sql_log_bin = 0"
	}
	if !st.MariaDB() || !st.On("strict_password_validation") {
		return s, nil
	}
	row, err := instance.Row(ctx, c, "SELECT 1 FROM information_schema.plugins WHERE plugin_status = 'ACTIVE' AND "+
		"plugin_type = 'PASSWORD VALIDATION'")
	s.RefusesHashes = row != nil
	return s, err
}

// Clause is the part of a statement that has the password.
type Clause struct {
	SQL string
	// Unlogged means that the statement must run with sql_log_bin = 0, and so does not reach the replicas.
	Unlogged bool
}

// AllowHashes is the advice for a server that refuses hashes.
const AllowHashes = "run SET GLOBAL strict_password_validation = OFF there, and turn it on again afterwards"

// Identified returns the IDENTIFIED BY clause for a password.
func (s Server) Identified(password string) (Clause, error) {
	if s.LogsText && !s.RefusesHashes {
		return Clause{SQL: "IDENTIFIED BY PASSWORD " + instance.Literal(Hash(password))}, nil
	}
	return s.plain("IDENTIFIED BY "+instance.Literal(password), "it refuses hashes", AllowHashes)
}

// Using returns one method of MariaDB's IDENTIFIED VIA clause.
func (s Server) Using(plugin, password string) (Clause, error) {
	text := plugin + " USING PASSWORD(" + instance.Literal(password) + ")"
	switch {
	case s.RefusesHashes:
		return s.plain(text, "it refuses hashes", AllowHashes)
	case plugin != wire.PluginNative:
		return s.plain(text, "kingbus cannot compute the hashes of "+plugin, "let the account use "+wire.PluginNative)
	}
	return Clause{SQL: plugin + " USING " + instance.Literal(Hash(password))}, nil
}

// plain returns a clause that has a password as plain text. why says why it has no hash.
func (s Server) plain(text, why, advice string) (Clause, error) {
	if s.LogsText && s.AlwaysLogs != "" {
		return Clause{}, fmt.Errorf("its binlog would have the password as plain text, because %s, and %s: %s", why,
			s.AlwaysLogs, advice)
	}
	return Clause{SQL: text, Unlogged: s.LogsText}, nil
}

// Hash returns a password as mysql_native_password stores it.
func Hash(password string) string {
	once := sha1.Sum([]byte(password))           //nolint:gosec // see the import
	return fmt.Sprintf("*%X", sha1.Sum(once[:])) //nolint:gosec // see the import
}
