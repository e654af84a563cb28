package instance

import (
	"context"
	"regexp"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/wire"
)

// Process is the session of a client, with what it does.
type Process struct {
	Origin
	// Number is the ID.
	Number         uint64
	Command, State string
	// Age is that of its statement, or of its silence, in whole seconds.
	Age time.Duration
	// UserLock is the name for which it waits in GET_LOCK, if its statement shows that.
	UserLock string
}

var getLock = regexp.MustCompile(`(?i)\bGET_LOCK\s*\(\s*['"]([^'"\\]+)['"]\s*,`)

// userLockOf returns Process.UserLock for a row of the process list.
func userLockOf(row map[string]string) string {
	if row["State"] != "User lock" {
		return ""
	}
	if calls := getLock.FindAllStringSubmatch(row["Info"], 2); len(calls) == 1 {
		return calls[0][1]
	}
	return ""
}

// Commits reports whether the session is in a commit, which may wait for an acknowledgement.
func (p Process) Commits() bool {
	state := strings.ToLower(p.State)
	return strings.Contains(state, "semi-sync") || strings.Contains(state, "commit") || state == "writing to binlog"
}

// AwaitsLock reports whether the session waits for a metadata lock or a table lock.
func (p Process) AwaitsLock() bool {
	return strings.HasPrefix(p.State, "Waiting for") && strings.HasSuffix(p.State, " lock")
}

// AwaitsClient reports whether the session can only go on if its client sends or reads something.
func (p Process) AwaitsClient() bool {
	switch p.State {
	case "Sending to client", "Receiving from client", "Writing to net", "Reading from net":
		if p.Age >= 2*time.Second {
			return true
		}
	}
	return p.Command == "Sleep" && !p.Commits()
}

// Workload is what the clients of a server do. Without PROCESS, it has only those with the reader's account.
type Workload struct {
	Clients []Process
	// OwnHost is the host of the reader in the process list.
	OwnHost string
	Uptime  time.Duration
	// Full means that max_connections is reached.
	Full bool
}

// ReadWorkload waits for no commit.
func ReadWorkload(ctx context.Context, c Conn) (w Workload, err error) {
	own, err := Row(ctx, c, "SELECT CONNECTION_ID() AS id, @@GLOBAL.max_connections AS most LIMIT 1")
	if err != nil {
		return w, err
	}
	var s State
	if err := s.readUptime(ctx, c); err != nil {
		return w, err
	}
	rows, err := Rows(ctx, c, "SHOW PROCESSLIST")
	connected := 0
	for _, row := range rows {
		session, client := sessionOf(row)
		if client || session.Port != 0 {
			connected++
		}
		switch number, err := strconv.ParseUint(session.ID, 10, 64); {
		case session.ID == own["id"]:
			w.OwnHost = session.Host
		case client && err == nil:
			w.Clients = append(w.Clients, Process{
				session, number, row["Command"], row["State"], seconds(row["Time"]), userLockOf(row),
			})
		}
	}
	most, _ := strconv.Atoi(own["most"])
	w.Uptime, w.Full = s.Uptime, most > 0 && connected >= most
	return w, err
}

// RunningUsers returns the user of each other client whose statement works now, or waits for anything but the end of
// SLEEP or GET_LOCK. Without PROCESS, it sees only the reader's account.
func RunningUsers(ctx context.Context, c Conn) (users []string, _ error) {
	const show = "SHOW PROCESSLIST"
	rows, err := Rows(ctx, c, show)
	for _, row := range rows {
		idle := row["Command"] == "Sleep" || row["State"] == "User sleep" || row["State"] == "User lock"
		if session, client := sessionOf(row); client && !idle && row["Info"] != show {
			users = append(users, session.User)
		}
	}
	return users, err
}

// UserLockHolders returns the ID of the holder of each Process.UserLock, for up to 100 names. It needs no privilege.
func (w Workload) UserLockHolders(ctx context.Context, c Conn) (map[string]string, error) {
	const most = 100
	holders := map[string]string{}
	for _, p := range w.Clients {
		if _, asked := holders[p.UserLock]; asked || p.UserLock == "" || len(holders) == most {
			continue
		}
		row, err := Row(ctx, c, "SELECT IS_USED_LOCK("+Literal(p.UserLock)+") AS id LIMIT 1")
		if err != nil && !wire.Alive(err) {
			return nil, err
		}
		holders[p.UserLock] = row["id"]
	}
	return holders, nil
}

// RowLocks has sets of sessions, by their IDs.
type RowLocks struct {
	// Open have a transaction. Holders have locks in it, and Waiters wait for one.
	Open, Holders, Waiters map[string]bool
	// Blockers hold a lock for which another session waits. It is nil if the server does not show that.
	Blockers map[string]bool
}

// ReadRowLocks needs PROCESS.
func ReadRowLocks(ctx context.Context, c Conn) (RowLocks, error) {
	l := RowLocks{Open: map[string]bool{}, Holders: map[string]bool{}, Waiters: map[string]bool{}}
	rows, err := Rows(ctx, c, "SELECT trx_id AS trx, trx_mysql_thread_id AS owner, trx_state AS state, "+
		"trx_lock_structs AS locks FROM information_schema.innodb_trx")
	owners := map[string]string{}
	for _, v := range rows {
		id := v["owner"]
		owners[v["trx"]], l.Open[id], l.Holders[id] = id, true, v["locks"] != "0"
		if v["state"] == "LOCK WAIT" {
			l.Waiters[id] = true
		}
	}
	if err != nil || len(l.Waiters) == 0 {
		return l, err
	}
	query := "SELECT DISTINCT blocking_engine_transaction_id FROM performance_schema.data_lock_waits"
	if c.MariaDB() {
		query = "SELECT DISTINCT blocking_trx_id FROM information_schema.innodb_lock_waits"
	}
	blocking, err := Column(ctx, c, query)
	if err != nil && !wire.Alive(err) {
		return l, err
	}
	if len(blocking) > 0 {
		l.Blockers = map[string]bool{}
	}
	for _, trx := range blocking {
		l.Blockers[owners[trx]] = true
	}
	return l, nil
}
