package instance

import "testing"

func TestSessionOf(t *testing.T) {
	for _, tc := range []struct {
		user, shown, command, host string
		port                       uint16
		client                     bool
	}{
		{"app", "k1:4000", "Sleep", "k1", 4000, true},
		{"app", "fd00::1:4000", "Query", "fd00::1", 4000, true},
		{"app", "localhost", "Query", "localhost", 0, true},
		{"definer", "%", "Query", "%", 0, false},
		{"repl", "r1:4000", "Binlog Dump GTID", "r1", 4000, false},
		{"event_scheduler", "localhost", "Daemon", "localhost", 0, false},
		{"unauthenticated user", "c1:4000", "Connect", "c1", 4000, false},
	} {
		s, client := sessionOf(map[string]string{"User": tc.user, "Host": tc.shown, "Command": tc.command})
		if s.Host != tc.host || s.Port != tc.port || client != tc.client {
			t.Errorf("%+v: got %+v, %v", tc, s, client)
		}
	}
}
