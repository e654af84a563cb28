package operations

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// work is something that people or their tools do during a round.
type work string

const (
	accounts   work = "account statements"
	ddl        work = "DDL"
	backupLock work = "backup lock"
	readLock   work = "global read lock"
	longRead   work = "long read"
	idleKiller work = "killer of idle sessions"
	slowKiller work = "killer of slow statements"
	timeouts   work = "driver timeouts"
)

// The accounts of people. They have neither SYSTEM_USER, nor a privilege that overrides read_only.
var (
	developer = mysqltest.User{Name: "developer", Password: rig.Password, Grants: "CREATE USER, CREATE, ALTER, DROP"}
	backup    = mysqltest.User{Name: "backup", Password: rig.Password, Grants: "SELECT, RELOAD"}
)

// changes has the statements that a developer repeats. Each list can be interrupted, and begun again.
var changes = map[work][]string{
	accounts: {
		"CREATE USER IF NOT EXISTS report IDENTIFIED BY 'First-1'", "GRANT SELECT ON d.* TO report",
		"ALTER USER report IDENTIFIED BY 'Second-2'", "REVOKE SELECT ON d.* FROM report", "DROP USER IF EXISTS report",
	},
	ddl: {
		"ALTER TABLE d.t COMMENT 'orders'", "CREATE TABLE IF NOT EXISTS d.scratch (id INT PRIMARY KEY)",
		"ALTER TABLE d.scratch FORCE", "DROP TABLE IF EXISTS d.scratch",
	},
}

// pauses are between two changes. A replica on a busy machine cannot keep up with more DDL.
var pauses = map[work]time.Duration{accounts: slowPace / 2, ddl: 2 * slowPace}

// The limits are far below those in production, so that they strike within a round.
const (
	killAfter    = 3 * time.Second
	killEvery    = time.Second
	queryTimeout = 500 * time.Millisecond
)

// startWork begins the work of the plan. When it returns, backups have their locks, and developers have made
// their first change.
func (r *round) startWork() (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var people sync.WaitGroup
	stop = func() {
		r.ledger.setTimeout(0)
		cancel()
		people.Wait()
	}
	r.t.Cleanup(stop)
	for _, w := range r.plan.work {
		r.total.worked[w]++
		earlier := r.done.of(w.confirmed())
		for _, s := range r.servers {
			switch w {
			case accounts, ddl:
				people.Go(func() { r.change(ctx, s, w) })
			case idleKiller, slowKiller:
				people.Go(func() { r.killSessions(ctx, s, w) })
			case backupLock, readLock, longRead:
				if s == r.candidate || s != r.source && r.plan.allReplicas {
					people.Go(r.backUp(ctx, s, w))
				}
			case timeouts:
				r.ledger.setTimeout(queryTimeout)
			}
		}
		if changes[w] != nil {
			wait.For(r.t, string(w), func() error {
				return wait.That(r.done.of(w.confirmed()) > earlier, "no statement was confirmed")
			})
		}
	}
	return stop
}

// confirmed returns the name under which the summary counts the statements of a developer.
func (w work) confirmed() string { return string(w) + ", confirmed" }

// change is a developer who changes accounts or tables at a server, whenever it accepts writes.
func (r *round) change(ctx context.Context, s *server, w work) {
	for ; ctx.Err() == nil; rig.Pause(ctx, slowPace) {
		session, err := s.SessionAs(ctx, developer)
		if err != nil {
			continue
		}
		// Otherwise, DDL behind a long read at a new source would block the applications.
		err = session.Exec(ctx, "SET SESSION lock_wait_timeout = 1")
		for i := 0; err == nil; i++ {
			if err = session.Exec(ctx, changes[w][i%len(changes[w])]); err == nil {
				r.done.add(w.confirmed())
				rig.Pause(ctx, pauses[w])
			}
		}
		_ = session.Close() // never fails
	}
}

// backUp takes the locks of a backup or a report. hold keeps them until ctx or the session ends.
func (r *round) backUp(ctx context.Context, s *server, w work) (hold func()) {
	sql := "START TRANSACTION WITH CONSISTENT SNAPSHOT; SELECT COUNT(*) FROM d.t"
	switch {
	case w == readLock:
		sql = "FLUSH TABLES WITH READ LOCK"
	case w == backupLock && r.mariaDB():
		sql = "BACKUP STAGE START; BACKUP STAGE BLOCK_DDL"
	case w == backupLock:
		sql = "LOCK INSTANCE FOR BACKUP"
	}
	session, err := s.SessionAs(ctx, backup)
	if err == nil {
		err = session.Exec(ctx, sql)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	r.note("%s at %s", w, s.Name)
	r.done.add(string(w) + ", begun")
	return func() {
		for session.Exec(ctx, "SELECT SLEEP(0.5)") == nil { // a server notices a closed connection only afterwards
		}
		if ctx.Err() == nil {
			r.done.add(string(w) + ", ended by kingbus or with its server")
		}
		_ = session.Close() // never fails
	}
}

// killSessions works like pt-kill. It spares replication threads and root, but no other session of kingbus.
func (r *round) killSessions(ctx context.Context, s *server, w work) {
	command := "Query"
	if w == idleKiller {
		command = "Sleep"
	}
	victims := fmt.Sprintf("SELECT id, user FROM information_schema.processlist WHERE command = '%s' AND time >= %.0f"+
		" AND user NOT IN ('root', 'system user')", command, killAfter.Seconds())
	for ; ctx.Err() == nil; rig.Pause(ctx, slowPace) {
		session, err := s.Session(ctx)
		if err != nil {
			continue
		}
		for ; err == nil; rig.Pause(ctx, killEvery) {
			var rows [][]string
			rows, err = session.Query(ctx, victims)
			for _, row := range rows {
				if session.Exec(ctx, "KILL "+row[0]) == nil {
					r.done.add(fmt.Sprintf("%s, victims of the account %s", w, row[1]))
				}
			}
		}
		_ = session.Close() // never fails
	}
}
