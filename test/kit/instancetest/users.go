package instancetest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// User is an account of a fake server.
type User struct {
	Name, Host, Plugin string
	Locked, Replicates bool
	X509               bool
	// Grants stands for its privileges on databases. 0 is none.
	Grants int
}

// OwnHost is the address from which a fake server sees kingbus.
const OwnHost = "10.0.0.1"

// users answers the queries about accounts and their clients.
func (s *Server) users(sql string) (columns []string, rows [][]string) {
	flag := map[bool]string{false: "0", true: "1"}
	switch {
	case strings.Contains(sql, " user AS compared, "):
		for _, u := range s.Users {
			rows = append(rows, []string{
				u.Name, u.Host, flag[u.Locked], "0", flag[u.Replicates], u.Plugin, flag[u.X509], "1", "1", "1", "1",
			})
		}
		return strings.Fields("compared host locked expired replicates plugin x509 login secret limits global"), rows
	case strings.Contains(sql, " AS grants FROM "):
		for _, u := range s.Users {
			if u.Grants != 0 && strings.Contains(sql, " FROM mysql.db ") {
				rows = append(rows, []string{u.Name, u.Host, fmt.Sprint(u.Grants)})
			}
		}
		return strings.Fields("user host grants"), rows
	case strings.Contains(sql, " FROM performance_schema.accounts "):
		return column(nil)
	case sql == "SHOW GLOBAL STATUS LIKE 'Com%'":
		return row("Variable_name Value", "Com_create_user", fmt.Sprint(s.AccountStatements))
	case s.Clients == nil:
	case sql == "SELECT CONNECTION_ID() AS id":
		return row("id", "1")
	case sql == "SHOW PROCESSLIST":
		rows = [][]string{{"1", "u", OwnHost + ":40000", "Query"}}
		for i, user := range slices.Sorted(maps.Keys(s.Clients)) {
			rows = append(rows, []string{fmt.Sprint(i + 2), user, s.Clients[user], "Sleep"})
		}
		return strings.Fields("Id User Host Command"), rows
	}
	return nil, nil
}
