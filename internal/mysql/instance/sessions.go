package instance

import (
	"context"
	"slices"
	"strconv"
	"strings"
)

// Origin is where a session comes from, as the server sees it.
type Origin struct {
	ID, User string
	// Host is an address or a name. Port is the client's port, or 0 for a Unix socket.
	Host string
	Port uint16
}

// readSessions uses SHOW PROCESSLIST, because all versions have it, and it needs no disk space.
func (s *State) readSessions(ctx context.Context, c Conn) error {
	own, err := Row(ctx, c, "SELECT CONNECTION_ID() AS id")
	if err != nil {
		return err
	}
	rows, err := Rows(ctx, c, "SHOW PROCESSLIST")
	s.Sessions = nil
	for _, row := range rows {
		if session, client := sessionOf(row); session.ID == own["id"] {
			s.OwnSession = session
		} else if client {
			s.Sessions = append(s.Sessions, session)
		}
	}
	if len(s.Grants.Missing("PROCESS")) > 0 { // the server then shows only the account's own sessions
		s.Hide(Sessions, grantFor(Sessions, c.MariaDB()))
	}
	return err
}

// sessionOf parses a row of SHOW PROCESSLIST. client is false for the server's own threads, for replicas, and
// for a connection that has not logged in.
func sessionOf(row map[string]string) (s Origin, client bool) {
	s = Origin{ID: row["Id"], User: row["User"], Host: row["Host"]}
	if i := strings.LastIndexByte(s.Host, ':'); i >= 0 {
		if port, err := strconv.ParseUint(s.Host[i+1:], 10, 16); err == nil {
			s.Host, s.Port = s.Host[:i], uint16(port)
		}
	}
	return s, (s.Port != 0 || s.Host == "localhost") &&
		!slices.Contains([]string{"system user", "event_scheduler", "unauthenticated user"}, s.User) &&
		!slices.Contains([]string{
			"Daemon", "Connect", "Killed", "Binlog Dump", "Binlog Dump GTID", "Register Replica", "Register Slave",
		}, row["Command"])
}
