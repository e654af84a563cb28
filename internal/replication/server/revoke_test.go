package server

import (
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/wait"
)

// TestRevokedSessions: a change of an account ends exactly the sessions that could no longer log in that way.
func TestRevokedSessions(t *testing.T) {
	for statement, left := range map[string]int{
		"DROP USER u": 0, "ALTER USER u ACCOUNT LOCK": 0, "ALTER USER u REQUIRE SSL": 3,
		"ALTER USER u IDENTIFIED BY 'other'": 6,
	} {
		t.Run(statement, func(t *testing.T) {
			virtual(t, func(t *testing.T) { testRevokedSessions(t, statement, left) })
		})
	}
}

func testRevokedSessions(t *testing.T, statement string, left int) {
	r, _ := madeRig(t, 1, 1, 100, withRoot(t))
	root := dial(t, r.addr, "root", testPassword, wire.TLSRequired)
	play(t, root, []step{{"CREATE USER u IDENTIFIED BY 'p'", "OK"}, {"GRANT REPLICATION SLAVE ON *.* TO u", "OK"}})
	for i, mode := range []wire.TLSMode{wire.TLSRequired, wire.TLSDisabled} {
		login := func() *wire.Client { return dial(t, r.addr, "u", "p", mode) }
		login() // stays idle
		dump := login()
		play(t, dump, []step{{"SET @source_binlog_checksum = 'CRC32'", "OK"}})
		waiting := "SELECT WAIT_FOR_EXECUTED_GTID_SET('" + sourceUUID + ":9')"
		for c, command := range map[*wire.Client][]byte{
			dump:    dumpGTIDPayload("", 4, 0, uint32(9+i), encodeSet(t, sourceUUID+":1")),
			login(): append([]byte{wire.ComQuery}, waiting...),
		} {
			if err := c.Command(command); err != nil {
				t.Fatal(err)
			}
		}
	}
	awaitSessions := func(want, plain int) {
		t.Helper()
		wait.For(t, "the sessions", func() error {
			var all, busy, withoutTLS int
			for _, c := range r.server.list() {
				if c.ws.User != "u" {
					continue
				}
				all++
				c.mu.Lock()
				if c.mu.stop != nil || c.mu.waiting != nil {
					busy++
				}
				c.mu.Unlock()
				if c.ws.TLSState() == nil {
					withoutTLS++
				}
			}
			return wait.That(all == want && busy == want*2/3 && withoutTLS == plain,
				"%d sessions, %d busy, %d without TLS", all, busy, withoutTLS)
		})
	}
	awaitSessions(6, 3)
	play(t, root, []step{{statement, "OK"}})
	awaitSessions(left, max(0, left-3))
	play(t, root, []step{{"SELECT 1", "1"}})
}

// TestDropOwnAccount: the session gets the result of its statement, and then ends.
func TestDropOwnAccount(t *testing.T) {
	virtual(t, func(t *testing.T) {
		_, root := rootOfUsersRig(t)
		play(t, root, []step{{"DROP USER root", "OK"}})
		if _, err := root.Query(t.Context(), "SELECT 1"); err == nil {
			t.Error("the session goes on")
		}
	})
}
