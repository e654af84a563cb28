package instance

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"kingbus/internal/mysql/hostpattern"
)

// loginCounts is the table in which a MySQL counts the logins of each user and host since its start.
const loginCounts = "performance_schema.accounts"

// maxClients limits State.Clients.
const maxClients = 10000

// Client is a user that connects from an address or a host name.
type Client struct {
	User string `json:"user"`
	Host string `json:"host"`
}

func loopback(host string) bool {
	addr, _ := netip.ParseAddr(host) // invalid for a name
	return host == "localhost" || addr.Unmap().IsLoopback()
}

// Local reports whether the account admits only clients on the server's machine.
func (u User) Local() bool { return loopback(u.Host) }

// Matches reports whether an account from AccountsFor is certain to match the host of a client.
func (u User) Matches(c Client) bool {
	host, err := hostpattern.Parse(cmp.Or(u.Host, "%"))
	return err == nil && (host.Matches(c.Host) || c.Host == "localhost")
}

// CountsLogins reports whether Clients includes those whose connections are short.
func (s State) CountsLogins() bool {
	return s.Knows(Users) && !s.MariaDB() && !slices.Contains(s.Users.Denied, loginCounts) &&
		s.On("performance_schema") && s.Variables["performance_schema_accounts_size"] != "0"
}

// readClients adds to the clients of an earlier call. It leaves out those on the server's machine. If the reader
// itself comes from there, so do the connections that a node forwards, and only the Unix socket is local.
func (s *State) readClients(ctx context.Context, c Conn) error {
	if !s.Knows(Users) {
		s.Known &^= Clients
		return nil
	}
	if err := s.readSessions(ctx, c); err != nil {
		return err
	}
	if _, hidden := s.Hidden(Sessions); hidden {
		s.Hide(Clients, grantFor(Clients, c.MariaDB()))
	}
	all, err := s.frequentClients(ctx, c)
	for _, session := range s.Sessions {
		if session.Port != 0 {
			all = append(all, Client{session.User, session.Host})
		}
	}
	all = slices.DeleteFunc(all, func(c Client) bool { return loopback(c.Host) && !loopback(s.OwnSession.Host) })
	all = append(all, s.Clients...)
	slices.SortFunc(all, func(a, b Client) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Host, b.Host))
	})
	all = slices.Compact(all)
	s.Clients = all[:min(len(all), maxClients)]
	return err
}

// frequentClients returns the clients of each user that has logged in once a minute since the server's start, on
// average. The process list can miss them. "localhost" can be the Unix socket here, so it does not count.
func (s *State) frequentClients(ctx context.Context, c Conn) (all []Client, err error) {
	const least = 10
	if !s.CountsLogins() {
		return nil, nil
	}
	rows, err := Rows(ctx, c, briefly(c, fmt.Sprintf("user AS user, host AS host, total_connections AS logins FROM %s "+
		"WHERE user IS NOT NULL AND host <> 'localhost' ORDER BY logins DESC LIMIT %d", loginCounts, maxClients)))
	logins := map[string]int64{}
	for _, row := range rows {
		n, _ := strconv.ParseInt(row["logins"], 10, 64) // it is a number
		logins[row["user"]] += n
	}
	for _, row := range rows {
		if logins[row["user"]] >= max(least, int64(s.Uptime/time.Minute)) {
			all = append(all, Client{row["user"], row["host"]})
		}
	}
	return all, err
}

// AccountsFor returns the accounts that a client may get at the server, the most specific one first. There can be
// several, because a server shows either the name or the address of a client, and matches both.
func (s State) AccountsFor(c Client) (all []User) {
	type entry struct {
		User
		host hostpattern.Pattern
	}
	var entries []entry
	for _, u := range s.Users.Named(c.User) {
		if host, err := hostpattern.Parse(cmp.Or(u.Host, "%")); err == nil {
			entries = append(entries, entry{u, host})
		}
	}
	slices.SortFunc(entries, func(a, b entry) int { return a.host.Compare(b.host) })
	_, err := netip.ParseAddr(c.Host)
	named := err != nil
	for _, e := range entries {
		switch {
		case !e.host.Numeric() && s.On("skip_name_resolve"):
		case e.host.Matches(c.Host):
			return append(all, e.User)
		case c.Host == "localhost":
			if e.host.Matches("127.0.0.1") || e.host.Matches("::1") {
				all = append(all, e.User)
			}
		case named == e.host.Numeric() && !e.Local():
			all = append(all, e.User)
		}
	}
	return all
}
