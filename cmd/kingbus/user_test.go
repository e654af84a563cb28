package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/wait"
)

// TestUserCommands creates accounts on one node, with commands and with statements, and logs in
// with them on another node.
func TestUserCommands(t *testing.T) {
	t.Parallel()
	n1 := newMember(t, "n1", quickElections...).start()
	n1.settled(1)
	n2 := newMember(t, "n2", append(quickElections, "--join")...).start()
	n1.want(0, []string{"n2 is a voter now"}, "node", "add", "n2", n2.addr)
	password := filepath.Join(t.TempDir(), "pw")
	if err := os.WriteFile(password, []byte(secret+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	n2.want(0, []string{"account dba@% added"}, "user", "add", "dba", "--super", "--password-file", password)
	n1.want(cli.ExitFailed, []string{"the account 'dba'@'%' exists already", "what to do: "}, "user", "add", "dba",
		"--password-file", password)
	n1.want(cli.ExitUsage, []string{"no terminal to ask"}, "user", "add", "x")
	n1.want(cli.ExitFailed, []string{"no such account: 'x'@'10.%'"}, "user", "drop", "x@10.%")
	n1.want(0, []string{"dba   %     REPLICATION SLAVE, REPLICATION CLIENT, SUPER"}, "user", "list")
	if r := call(t, []string{"KINGBUS_ADMIN_LISTEN=" + n1.admin}, "user", "list"); r.code != cli.ExitFailed ||
		!strings.Contains(r.stderr, "--admin-token-file") {
		t.Errorf("without the token: %+v", r)
	}
	if r := call(t, []string{"KINGBUS_ADMIN_LISTEN=" + n1.admin, "KINGBUS_ADMIN_TOKEN_FILE=" + n2.tokenFile()},
		"user", "list"); r.code != cli.ExitFailed {
		t.Errorf("with the token of another node: %+v", r)
	}
	for _, m := range []*member{n1, n2} { // the leader and a follower
		c, err := m.login("dba")
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range []string{"CREATE USER u@localhost IDENTIFIED BY '" + secret + "'",
			"GRANT REPLICATION SLAVE ON *.* TO u@localhost"} {
			if _, err := c.Exec(t.Context(), s); err != nil {
				t.Errorf("%s, on %s: %v", s, m.name, err)
			}
		}
		_ = c.Close()
		// When a change is reported as done, it must be visible on this node.
		if c, err = m.login("u"); err != nil {
			t.Errorf("on %s: %v", m.name, err)
		} else {
			_ = c.Close()
		}
		m.want(0, []string{"account u@localhost changed"}, "user", "alter", "u@localhost", "--locked")
		if c, err = m.login("u"); err == nil {
			_ = c.Close()
			t.Errorf("locked on %s, and logged in", m.name)
		}
		m.want(0, []string{"account u@localhost dropped"}, "user", "drop", "u@localhost")
	}

	// A new account needs TLS. Dropping it on one node ends its sessions on all.
	n1.want(0, []string{"must use TLS"}, "user", "add", "tool", "--password-file", password)
	n1.want(0, []string{"only with TLS"}, "user", "list")
	var sessions []*wire.Client
	for _, m := range []*member{n1, n2} {
		c, err := m.login("tool")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		sessions = append(sessions, c)
	}
	n1.want(0, []string{"dropped"}, "user", "drop", "tool")
	for _, c := range sessions {
		wait.For(t, "the end of a session", func() error {
			_, err := c.Exec(t.Context(), "DO 1")
			return wait.That(err != nil, "it goes on")
		})
	}

	// Without a majority, no change is possible, but logins still work.
	n2.kill()
	c, err := n1.login("dba")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
	defer cancel()
	if _, err := c.Exec(ctx, "DROP USER dba"); err == nil || !strings.Contains(err.Error(), "a majority of") {
		t.Errorf("without a majority: %v", err)
	}
	n1.want(cli.ExitFailed, []string{"what to do: "}, "user", "drop", "dba")
}
