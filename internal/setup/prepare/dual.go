package prepare

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/passwordsql"
)

// This file gives an account two passwords. MySQL has RETAIN CURRENT PASSWORD for that. MariaDB tries several
// authentication methods, which may have the same plugin.

// method is a plugin with a password hash, as in MariaDB's mysql.global_priv.
type method struct {
	Plugin string `json:"plugin"`
	Hash   string `json:"authentication_string"`
}

// identity is how a user logs in from one host. The methods of a MySQL have no real hashes.
type identity struct {
	name    string // quoted
	methods []method
}

// identities are those of a user at a server.
type identities []identity

var passwordPlugins = []string{"caching_sha2_password", "sha256_password", "mysql_native_password", "ed25519", "parsec"}

func hasDualPasswords(st instance.State) bool {
	return st.Release().MySQLAtLeast(8, 0, 14) || st.MariaDB() && st.Release().AtLeast(10, 4, 0)
}

// readIdentities returns a final error for an account without a password.
func readIdentities(ctx context.Context, c mysqlctl.Conn, user string) (all identities, err error) {
	from := "JSON_OBJECT('plugin', plugin, 'authentication_string', LEFT(authentication_string, 1)) AS priv, " +
		"JSON_CONTAINS_PATH(user_attributes, 'one', '$.additional_password') AS retained FROM mysql.user"
	if c.MariaDB() {
		from = "priv AS priv FROM mysql.global_priv"
	}
	rows, err := instance.Rows(ctx, c, "SELECT host AS host, "+from+" WHERE user = "+instance.Literal(user))
	for _, row := range rows {
		id := identity{name: instance.QuoteAccount(user + "@" + row["host"])}
		var priv struct {
			method
			Or []method `json:"auth_or"` // an empty element stands for method
		}
		if err := json.Unmarshal([]byte(row["priv"]), &priv); err != nil {
			return nil, fmt.Errorf("the account %s: %w", id.name, err)
		}
		if row["retained"] == "1" {
			priv.Or = []method{{}, {}}
		} else if len(priv.Or) == 0 {
			priv.Or = []method{{}}
		}
		for _, m := range priv.Or {
			if m.Plugin == "" {
				m = priv.method
			}
			if m.Hash == "" || !slices.Contains(passwordPlugins, m.Plugin) {
				return nil, Final(fmt.Errorf("%s logs in with %s, without a password of its own: name the other "+
					"accounts with --account", id.name, m.Plugin))
			}
			id.methods = append(id.methods, m)
		}
		all = append(all, id)
	}
	return all, err
}

// dual reports whether an identity has more than one password.
func (all identities) dual() bool {
	return slices.ContainsFunc(all, func(id identity) bool { return len(id.methods) > 1 })
}

// have reports whether an identity at a MariaDB has a password hash.
func (all identities) have(hash string) bool {
	return slices.ContainsFunc(all, func(id identity) bool {
		return slices.ContainsFunc(id.methods, func(m method) bool { return m.Hash == hash })
	})
}

// hidden returns a copy whose statements show no hash.
func (all identities) hidden() (out identities) {
	for _, id := range all {
		out = append(out, identity{id.name, []method{{id.methods[0].Plugin, "<hash>"}}})
	}
	return out
}

// alter returns one statement for all identities. clause gets the newest method of each.
func (all identities) alter(clause func(method) string) string {
	var parts []string
	for _, id := range all {
		parts = append(parts, id.name+" "+clause(id.methods[len(id.methods)-1]))
	}
	return "ALTER USER " + strings.Join(parts, ", ")
}

func (m method) via() string {
	return "IDENTIFIED VIA " + m.Plugin + " USING " + instance.Literal(m.Hash)
}

// adding returns the statement that adds a password. It would remove the older one of two.
// rotation.around keeps it out of the binlog of each server that allows this.
func (all identities) adding(s *server, password string) (string, error) {
	var refusal error
	statement := all.alter(func(m method) string {
		var clause passwordsql.Clause
		var err error
		if s.MariaDB() {
			clause, err = s.passwords.Using(m.Plugin, password)
			clause.SQL = m.via() + " OR " + clause.SQL
		} else {
			clause, err = s.passwords.Identified(password)
			clause.SQL += " RETAIN CURRENT PASSWORD"
		}
		refusal = cmp.Or(refusal, err)
		return clause.SQL
	})
	return statement, refusal
}

// discarding returns the statement that keeps only the newest password.
func (all identities) discarding(maria bool) string {
	if maria {
		return all.alter(method.via)
	}
	return all.alter(func(method) string { return "DISCARD OLD PASSWORD" })
}
