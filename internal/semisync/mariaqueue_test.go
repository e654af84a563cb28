package semisync

import (
	"context"
	"testing"

	"kingbus/internal/hook"
	"kingbus/internal/source"
	"kingbus/test/kit/mysqltest"
	kitwait "kingbus/test/kit/wait"
)

// TestMariaQueuedCommits connects to a MariaDB whose waiting commits block SHOW BINARY LOGS and SHOW BINLOG
// EVENTS. kingbus must send neither statement, and must still check the source before it acknowledges.
func TestMariaQueuedCommits(t *testing.T) {
	const row = "INSERT INTO d.t (b) VALUES ('x');"
	for _, flavour := range []mysqltest.Flavour{mysqltest.MariaDB1011, mysqltest.MariaDB118} {
		for name, tc := range map[string]struct {
			change string
			want   source.Kind
		}{
			"unchanged":     {change: "DO 1"},
			"rotated":       {change: "FLUSH BINARY LOGS;" + row + "FLUSH BINARY LOGS;" + row},
			"new server_id": {change: "SET GLOBAL server_id = 77"},
			"reset":         {"RESET MASTER", source.KindBehind},
			"reused GTIDs":  {"RESET MASTER;" + row + row + row + row, source.KindReset},
			"reused GTIDs, new server_id": {
				"RESET MASTER;" + row + row + row + row + "SET GLOBAL server_id = 77", source.KindReset,
			},
		} {
			t.Run(string(flavour)+"/"+name, func(t *testing.T) {
				t.Parallel()
				r := newRigOf(t, flavour, ModeAuto, nil)
				r.exec(makeTable + "; INSERT INTO d.t (b) VALUES (REPEAT('x', 30000))")
				r.awaitStream("the row", hasGTIDs(3))
				r.stop()
				r.killDumps()
				r.exec(tc.change)
				commits := r.queueCommits()
				before := r.listings()
				p := r.follow(hook.Set{Storage: []hook.Storage{r.replica}, RelayIO: []hook.RelayIO{r.replica}})
				if tc.want != "" {
					kitwait.For(t, "a refusal", func() error {
						return kitwait.That(p.Status().Problem != nil, "status %+v", p.Status())
					})
					if got := p.Status().Problem; got.Kind != tc.want {
						t.Errorf("got %s: %v; want %s", got.Kind, got, tc.want)
					}
					if len(commits) > 0 || r.count("yes_tx") != "0" {
						t.Error("the source has confirmed a commit that kingbus does not have")
					}
				} else {
					r.awaitResult(commits)
					r.awaitResult(commits)
					r.sameEnd("SHOW MASTER STATUS")
				}
				if after := r.listings(); after != before {
					t.Errorf("the source has counted %s statements that wait for commits; before: %s", after, before)
				}
				r.src.Kill()
			})
		}
	}
}

// killDumps ends the dump threads that are left of a link. MariaDB refuses RESET MASTER while one runs.
func (r *rig) killDumps() {
	r.t.Helper()
	r.exec("KILL USER repl")
	r.awaitProcesses("user = 'repl'", "0")
}

// queueCommits starts a commit that waits for an acknowledgement, and one that waits for the first.
func (r *rig) queueCommits() <-chan error {
	r.t.Helper()
	r.exec("SET GLOBAL ~wait_point = 'AFTER_SYNC'; " + switchOn)
	done := make(chan error, 2)
	commit := func() { done <- r.src.Exec(context.Background(), "INSERT INTO d.t (b) VALUES ('waits')") }
	go commit()
	r.awaitCount("wait_sessions", "1")
	const position = "SELECT @@GLOBAL.gtid_binlog_pos"
	first, err := r.src.QueryValue(r.t.Context(), position)
	if err == nil {
		go commit()
		_, err = r.src.Await(r.t.Context(), position, func(rows [][]string) bool { return rows[0][0] != first })
	}
	if err != nil {
		r.t.Fatal(err)
	}
	return done
}

// listings returns how often a MariaDB was asked for its binlog files or their events.
func (r *rig) listings() string {
	r.t.Helper()
	n, err := r.src.QueryValue(r.t.Context(), "SELECT SUM(variable_value) FROM information_schema.global_status "+
		"WHERE variable_name IN ('COM_SHOW_BINLOGS', 'COM_SHOW_BINLOG_EVENTS')")
	if err != nil {
		r.t.Fatal(err)
	}
	return n
}
