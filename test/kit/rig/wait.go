package rig

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// Between returns a random duration of at least least, and less than most.
func Between(r *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(r.Int64N(int64(most-least)))
}

// AwaitReplica waits until a replica has exactly the transactions of a set. No client may write meanwhile.
func AwaitReplica(t *testing.T, rep *mysqltest.Instance, executed gtid.Set) {
	t.Helper()
	awaitGTIDs(t, rep, func(got gtid.Set) error {
		if !executed.ContainsSet(got) {
			return wait.Abort(fmt.Errorf("it has %v, which is more than %v", got, executed))
		}
		return wait.That(got.Equal(executed), "it has %v, want %v", got, executed)
	})
}

// AwaitAtLeast waits until a replica has the transactions of a set. Clients may write meanwhile.
func AwaitAtLeast(t *testing.T, rep *mysqltest.Instance, least gtid.Set) {
	t.Helper()
	awaitGTIDs(t, rep, func(got gtid.Set) error {
		return wait.That(got.ContainsSet(least), "it has %v, want at least %v", got, least)
	})
}

// AwaitCaughtUp waits until a replica has exactly the transactions of a source. Writes must have ended. A
// statement whose client has given up may still commit, so each check asks the source again.
func AwaitCaughtUp(t *testing.T, rep, source *mysqltest.Instance) {
	t.Helper()
	awaitGTIDs(t, rep, func(got gtid.Set) error {
		want, err := readExecuted(t.Context(), source)
		return cmp.Or(err, wait.That(got.Equal(want), "it has %v, and %s has %v", got, source.Name, want))
	})
}

// awaitGTIDs waits until check accepts the executed GTIDs of a replica. If the wait fails, it logs the
// errors that have stopped replication.
func awaitGTIDs(t *testing.T, rep *mysqltest.Instance, check func(gtid.Set) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*wait.Limit())
	defer cancel()
	arrived := false
	defer func() {
		if arrived {
			return
		}
		rows, err := rep.Query(ctx, `SELECT service_state, last_error_number, last_error_message, last_error_timestamp
				FROM performance_schema.replication_connection_status;
			SELECT service_state, last_error_number, last_error_message
				FROM performance_schema.replication_applier_status_by_worker`)
		t.Logf("the replication threads of %s: %v, %v", rep.Name, rows, err)
	}()
	wait.For(t, "the transactions on "+rep.Name, Paced(PollPause, func() error {
		got, err := readExecuted(ctx, rep)
		if err != nil {
			return err
		}
		return check(got)
	}))
	arrived = true
}

// AwaitCommits waits for commits whose clients have given up. kingbus may have them before they count
// as executed.
func AwaitCommits(t *testing.T, inst *mysqltest.Instance) {
	t.Helper()
	AwaitValue(t, inst, "SELECT @@GLOBAL.gtid_owned", "")
}

// AwaitWriters waits until the sessions of stopped writers have ended. The last statement of a
// writer that has given up may not even have begun.
func AwaitWriters(t *testing.T, src *mysqltest.Instance) {
	t.Helper()
	AwaitValue(t, src, "SELECT COUNT(*) FROM information_schema.processlist WHERE db = 'e2e'", "0")
}

// PollPause and CommandPause are additional pauses between two checks of a wait. A check that asks a
// node or a server takes about a millisecond of CPU time, and one that starts a process many more.
const (
	PollPause    = 30 * time.Millisecond
	CommandPause = 200 * time.Millisecond
)

// Paced returns a check for wait.For that sleeps before each call of check but the first.
func Paced(d time.Duration, check func() error) func() error {
	called := false
	return func() error {
		if called {
			time.Sleep(d)
		}
		called = true
		return check()
	}
}

// AwaitValue waits until the first value that a query returns is want. The query may fail meanwhile: a replica
// may lack the table, and kingbus ends connections when it fences a server.
func AwaitValue(t *testing.T, inst *mysqltest.Instance, sql, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
	defer cancel()
	wait.For(t, fmt.Sprintf("%q from %s on %s", want, sql, inst.Name), Paced(PollPause, func() error {
		got, err := inst.QueryValue(ctx, sql)
		return cmp.Or(err, wait.That(got == want, "got %q", got))
	}))
}

// Pause sleeps, but not longer than ctx.
func Pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// AwaitPosition waits until a MariaDB replica has reached the GTID position of the source. The last statements
// may still be committing there.
func AwaitPosition(t *testing.T, src, rep *mysqltest.Instance) {
	t.Helper()
	position := func(inst *mysqltest.Instance, name string) gtid.Position {
		text, err := inst.QueryValue(context.Background(), "SELECT @@GLOBAL."+name)
		if err != nil {
			t.Fatal(err)
		}
		at, err := gtid.ParsePosition(text)
		if err != nil {
			t.Fatal(err)
		}
		return at
	}
	wait.For(t, rep.Name+" to have the position of the source", Paced(PollPause, func() error {
		got, want := position(rep, "gtid_slave_pos"), position(src, "gtid_binlog_pos")
		return wait.That(got.Equal(want), "it is at %v, the source at %v", got, want)
	}))
}
