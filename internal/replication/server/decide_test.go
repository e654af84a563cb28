package server

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/readproxy"
)

// TestDecide: who answers a statement is known before it runs. An error in the table is kingbus's
// answer.
func TestDecide(t *testing.T) {
	listener := listen(t)
	with := idleSession(t, func() (string, error) { return listener.Addr().String(), nil })
	without := idleSession(t, func() (string, error) { return "", readproxy.ErrOff })
	const kingbus, server = "kingbus", "the read server"
	for _, tc := range []struct{ text, with, without string }{
		{"SELECT 1", kingbus, kingbus},
		{"SELECT @@gtid_executed", kingbus, kingbus},
		{"SELECT IF(1, 1, RAND())", kingbus, kingbus},
		{"SELECT @@nosuch, RAND()", kingbus, kingbus}, // it returns the error
		{"SELECT RAND()", server, "--reads-user"},
		{"SELECT (SELECT 1)", server, "--reads-user"},
		{"SELECT @a := 5, RAND()", "SELECT that sets @a", "FUNCTION RAND does not exist"},
		{"SELECT SLEEP(1)", "calls of SLEEP", "SLEEP with more than 0 seconds"},
		{"SELECT * FROM shop.orders", server, "--reads-user"},
		{"SELECT * FROM orders", server, "No database selected"},
		{"SELECT * FROM mysql.nosuch", "'mysql.nosuch' doesn't exist", "'mysql.nosuch' doesn't exist"},
		{"SELECT * FROM information_schema.plugins", kingbus, kingbus},
		{"SELECT * FROM information_schema.tables", server, "--reads-user"},
		{"SHOW CREATE TABLE shop.orders", server, "--reads-user"},
		{"SHOW DATABASES", server, kingbus},
		{"SHOW ENGINES", server, kingbus},
		{"SHOW BINARY LOGS", kingbus, kingbus},
		{"SHOW WARNINGS", kingbus, kingbus},
		{"SET autocommit = 1", kingbus, kingbus},
		{"SET TRANSACTION READ ONLY", server, kingbus},
		{"BEGIN", server, kingbus},
		{"COMMIT", kingbus, kingbus}, // no transaction is open
		{"FLUSH TABLES", server, "no tables to flush"},
		{"FLUSH BINARY LOGS", kingbus, kingbus},
		{"DELETE FROM shop.orders", "forward DELETE", "support DELETE"},
		{"ALTER TABLE t ADD c INT", "forward ALTER", "support ALTER"},
		{"ALTER USER ann IDENTIFIED 'x'", "error in your SQL syntax", "error in your SQL syntax"},
		{"PURGE BINARY LOGS", "error in your SQL syntax", "error in your SQL syntax"},
		{"nonsense", "forward NONSENSE", "error in your SQL syntax"},
	} {
		for c, want := range map[*session]string{with: tc.with, without: tc.without} {
			st, err := c.sql.Parse(tc.text)
			d := c.decide(tc.text, st, err)
			got := kingbus
			if d.forward {
				got = server
			} else if d.err != nil {
				got = d.err.Error()
			}
			if !strings.Contains(got, want) {
				t.Errorf("%s: %s, want %s", tc.text, got, want)
			}
		}
	}
	if !with.sql.UserVariable("a").IsNull() {
		t.Error("a decision has set a variable")
	}
	own := dialSilent(t, "127.0.0.1", listener.Addr().String())
	first, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = first.Close() }()
	if first.RemoteAddr().String() != own.LocalAddr().String() {
		t.Error("a decision has connected to the read server")
	}
}

// TestDecideCutOff: a node that may have missed the revocation of an account forwards nothing that reads rows or stops
// writes. CDC clients still get the definitions that they need to read its binlog.
func TestDecideCutOff(t *testing.T) {
	c := idleSessionWith(t, readproxy.Config{
		Address: func() (string, error) { return "", errors.New("no server") }, CutOff: func() bool { return true },
	})
	for text, refused := range map[string]bool{
		"SELECT * FROM shop.orders":                          true,
		"SELECT * FROM information_schema.COLUMN_STATISTICS": true,
		"FLUSH TABLES WITH READ LOCK":                        true,
		"SELECT * FROM information_schema.tables":            false,
		"SHOW CREATE TABLE shop.orders":                      false,
		"SELECT @@gtid_executed":                             false,
	} {
		st, err := c.sql.Parse(text)
		d := c.decide(text, st, err)
		if refused != (d.err != nil) || refused && !wire.IsCode(d.err, wire.ErServerShutdown) {
			t.Errorf("%s: %v", text, d.err)
		}
		if d.err == nil {
			continue
		}
		prepared := &readproxy.Prepared{Statement: d.read}
		r, _ := c.reads.Statement(t.Context(), wire.ComStmtExecute, prepared, nil)
		if r.Refusal == nil || r.Refusal.Error() != d.err.Error() {
			t.Errorf("%s, prepared earlier: %v", text, r.Refusal)
		}
	}
}

// idleSession returns a session that no goroutine runs. address returns the read server.
func idleSession(t testing.TB, address func() (string, error)) *session {
	t.Helper()
	return idleSessionWith(t, readproxy.Config{Address: address})
}

func idleSessionWith(t testing.TB, reads readproxy.Config) *session {
	t.Helper()
	r := newRig(t, func(c *Config) { c.Reads = readproxy.New(reads) })
	client, conn := net.Pipe()
	t.Cleanup(func() { _, _ = client.Close(), conn.Close() })
	pc := newClientConn(conn, time.Minute)
	pc.memory = r.server.cfg.Memory.Client()
	t.Cleanup(pc.memory.Close)
	if err := r.server.open(pc, &wire.Session{User: testUser}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pc.opened.reads.Close)
	return pc.opened
}

// TestShows: a SHOW statement needs only its line in shows. The parser accepts all of their words.
func TestShows(t *testing.T) {
	c := idleSession(t, func() (string, error) { return "", readproxy.ErrOff })
	for what := range shows() {
		st, err := c.sql.Parse("SHOW " + string(what))
		if got, ok := st.(*sql.Show); !ok || got.What != what {
			t.Errorf("SHOW %s: %+v, %v", what, st, err)
		}
	}
}
