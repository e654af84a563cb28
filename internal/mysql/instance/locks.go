package instance

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/wire"
)

// CurrentStatements is the table in which a MySQL shows the stored program that runs a statement.
const CurrentStatements = "performance_schema.events_statements_current"

// MetadataLocks is the table in which a MySQL shows who holds a lock.
const MetadataLocks = "performance_schema.metadata_locks"

// Block describes how sessions of clients keep a replica from becoming the source. It is zero if none does.
type Block struct {
	// Lock names the kind of lock.
	Lock string
	// Lasting means that the lock blocks the promotion, or the writes after it. Otherwise, the applier waits
	// for it now, perhaps only for a moment.
	Lasting bool
	// Sessions hold the lock if Certain is set. Otherwise they may hold it, and the most likely one is first.
	Sessions []Session
	Certain  bool
	// Lacks is what would show the holder, or "".
	Lacks string
}

// Session is a connection of a client. It has no statement, because that can contain data.
type Session struct {
	ID, User, Host string
	// Likely means that the session shows signs of holding the lock.
	Likely bool
	// Super means that an account of that name has SUPER.
	Super bool

	command, state string
	age            time.Duration // of its transaction, its statement or its silence
	open, rows     bool          // it has a transaction; that has locked rows
	reload         bool          // an account of that name has RELOAD, as backup tools need
}

func (s Session) String() string { return fmt.Sprintf("%s@%s (connection %s)", s.User, s.Host, s.ID) }

// Names lists the first of some sessions.
func Names(sessions []Session) string {
	var names []string
	for _, s := range sessions {
		names = append(names, s.String())
	}
	return input.Some(names, 3)
}

func (b Block) String() string {
	if b.Certain {
		return "a " + b.Lock + " of " + Names(b.Sessions)
	}
	text := "a " + b.Lock + ", probably of " + Names(b.Sessions[:min(len(b.Sessions), 1)])
	if len(b.Sessions) > 1 {
		text += ", or else of " + Names(b.Sessions[1:])
	}
	return text
}

const (
	backupLock = "backup lock or global read lock"
	tableLock  = "table metadata lock"
	rowLock    = "row lock"
	// DDL waits inside InnoDB while CLONE sends the file of its table, or the pages that have changed.
	cloneLock = "CLONE lock"
)

// activity is what the threads of a server do.
type activity struct {
	clients []Session
	// appliers has the ids of the server's own threads. waits is the lock for which one of them waits.
	appliers []string
	waits    string
	// listed means that the server shows its metadata locks. Otherwise, lacks is what it needs for that.
	listed bool
	lacks  string
}

// processRows reads the connections. MySQL has deprecated the first table. But in the other, 8.4 shows an
// applier as the user who has started it.
func processRows(ctx context.Context, c Conn, columns, where string) ([]map[string]string, error) {
	rows, err := Rows(ctx, c, "SELECT "+columns+" FROM information_schema.processlist WHERE "+where)
	if wire.IsCode(err, erUnknownTable, wire.ErNoSuchTable) {
		return Rows(ctx, c, "SELECT "+columns+" FROM "+Processes(c)+" WHERE "+where)
	}
	return rows, err
}

func (s *State) readLocks(ctx context.Context, c Conn) error {
	s.Block, s.activity = Block{}, activity{}
	if !s.Manageable() || !s.ReadOnly && !s.Replicating { // the locks of a source are those of its applications
		return nil
	}
	a := &s.activity
	if err := a.readThreads(ctx, c); err != nil || len(a.clients) == 0 {
		return err
	}
	b, err := a.holders(ctx, c)
	if err == nil {
		err = a.readTransactions(ctx, c)
	}
	if err != nil {
		return err
	}
	// Otherwise the applier waits for another applier, or for a prepared XA transaction.
	possible := !a.listed || a.waits != backupLock && (a.waits != tableLock || c.MariaDB())
	if !b.Certain && a.waits != "" && possible {
		b = Block{Lock: a.waits, Lasting: a.waits == backupLock, Sessions: a.clients, Certain: a.waits == cloneLock}
	}
	s.Block, err = a.complete(ctx, c, b)
	return err
}

// readThreads leaves out the account's own sessions, except the one that serves a CLONE.
func (a *activity) readThreads(ctx context.Context, c Conn) error {
	rows, err := processRows(ctx, c,
		"id AS thread, user AS user, host AS host, command AS command, time AS age, state AS state",
		"command NOT IN ('Daemon', 'Binlog Dump', 'Binlog Dump GTID', 'Killed') "+
			"AND user NOT IN ('event_scheduler', 'unauthenticated user') "+
			"AND (user <> SUBSTRING_INDEX(USER(), '@', 1) OR command = 'clone')")
	for _, v := range rows {
		if v["user"] != "system user" {
			a.clients = append(a.clients, Session{
				ID: v["thread"], User: v["user"], Host: v["host"], command: v["command"], state: v["state"],
				age: seconds(v["age"]),
			})
			continue
		}
		a.appliers = append(a.appliers, v["thread"])
		switch lock := strings.TrimPrefix(v["state"], "Waiting for "); {
		case lock == "global read lock", lock == "commit lock", lock == "backup lock":
			a.waits = backupLock
		case strings.HasPrefix(lock, "clone "):
			a.waits = cloneLock
		case strings.HasSuffix(lock, " metadata lock"):
			a.waits = cmp.Or(a.waits, tableLock)
		case lock == "table flush", lock == "table level lock":
			a.waits = cmp.Or(a.waits, "table lock")
		}
	}
	return err
}

func (a *activity) readTransactions(ctx context.Context, c Conn) error {
	rows, err := Rows(ctx, c, "SELECT trx_mysql_thread_id AS owner, trx_state AS state, trx_lock_structs AS locks, "+
		"TIMESTAMPDIFF(SECOND, trx_started, CONVERT_TZ(NOW(), @@time_zone, 'SYSTEM')) AS age "+
		"FROM information_schema.innodb_trx")
	of := map[string]map[string]string{}
	for _, v := range rows {
		of[v["owner"]] = v
		if v["state"] == "LOCK WAIT" && slices.Contains(a.appliers, v["owner"]) {
			a.waits = cmp.Or(a.waits, rowLock)
		}
	}
	for i := range a.clients {
		if s, v := &a.clients[i], of[a.clients[i].ID]; v != nil {
			s.open, s.rows, s.age = true, v["locks"] != "0", max(s.age, seconds(v["age"]))
		}
	}
	return err
}

// The queries for metadata locks. kind is "backup" for a lock on the whole server, "table" for that of LOCK
// TABLES, and "ddl" for one that needs its object alone. MariaDB lists no waiting requests.
const (
	mysqlLocks = "SELECT p.id AS holder, CONCAT_WS('.', object_type, object_schema, object_name) AS object, " +
		"lock_status = 'GRANTED' AS granted, CASE " +
		"WHEN object_type IN ('GLOBAL', 'COMMIT', 'BACKUP LOCK') AND lock_type = 'SHARED' THEN 'backup' " +
		"WHEN object_type = 'TABLE' AND lock_type IN ('SHARED_READ_ONLY', 'SHARED_NO_WRITE', " +
		"'SHARED_NO_READ_WRITE') THEN 'table' WHEN lock_type = 'EXCLUSIVE' THEN 'ddl' END AS kind FROM " +
		MetadataLocks + " LEFT JOIN (SELECT DISTINCT id, PS_THREAD_ID(id) AS thread " +
		"FROM performance_schema.processlist) p ON p.thread = owner_thread_id"
	mariaLocks = "SELECT thread_id AS holder, CONCAT_WS('.', lock_type, table_schema, table_name) AS object, " +
		"1 AS granted, CASE WHEN lock_mode REGEXP 'BACKUP_(FTWRL|WAIT_)' THEN 'backup' " +
		"WHEN lock_type LIKE 'Table%' AND lock_mode REGEXP 'READ_ONLY|_NO_' THEN 'table' " +
		"WHEN lock_mode = 'MDL_SHARED_UPGRADABLE' THEN 'ddl' END AS kind FROM information_schema.metadata_lock_info"
)

// holders returns the sessions that the server itself names.
func (a *activity) holders(ctx context.Context, c Conn) (b Block, _ error) {
	query, lacks := mysqlLocks, "SELECT ON "+MetadataLocks
	if c.MariaDB() {
		query, lacks = mariaLocks, "the plugin metadata_lock_info"
	}
	rows, err := Rows(ctx, c, query)
	switch {
	case err != nil && !wire.Alive(err):
		return b, err
	case err != nil:
		a.lacks = lacks
	case len(rows) == 0 && !c.MariaDB(): // the query itself holds a lock
		a.lacks = "the instrument wait/lock/metadata/sql/mdl"
	default:
		a.listed = true
	}
	wanted, held := map[string]bool{}, map[string]string{}
	for _, v := range rows {
		if v["kind"] == "ddl" && a.waits == tableLock && slices.Contains(a.appliers, v["holder"]) {
			wanted[v["object"]] = true
		}
	}
	for _, v := range rows {
		switch id := v["holder"]; {
		case v["kind"] == "backup", v["kind"] == "table" && held[id] != "backup":
			held[id] = v["kind"]
		case v["granted"] == "1" && wanted[v["object"]]:
			held[id] = cmp.Or(held[id], "read")
		}
	}
	for _, s := range a.clients {
		if kind := held[s.ID]; kind != "" {
			b.Sessions, b.Certain, b.Lasting = append(b.Sessions, s), true, b.Lasting || kind != "read"
			b.Lock = cmp.Or(b.Lock, tableLock)
		}
		if held[s.ID] == "backup" {
			b.Lock = backupLock
		}
	}
	return b, nil
}

// complete adds the privileges of the sessions, and sorts them by how likely they hold the lock.
func (a *activity) complete(ctx context.Context, c Conn, b Block) (Block, error) {
	b.Sessions = slices.DeleteFunc(slices.Clone(b.Sessions), func(s Session) bool {
		return b.Lock == rowLock && !s.rows || b.Lock == cloneLock && !strings.EqualFold(s.command, "clone")
	})
	if len(b.Sessions) == 0 {
		return Block{}, nil
	}
	admins, err := Rows(ctx, c, "SELECT user AS admin, super_priv AS super FROM mysql.user WHERE reload_priv = 'Y'")
	if err != nil && !wire.Alive(err) {
		return Block{}, err
	}
	pool := map[string]int{}
	for i := range b.Sessions {
		s := &b.Sessions[i]
		for _, v := range admins {
			if v["admin"] == s.User {
				s.reload, s.Super = true, s.Super || v["super"] == "Y"
			}
		}
		s.Likely = b.Certain || s.fits(b.Lock)
		pool[s.User]++
	}
	rank := func(s Session) []int {
		switch {
		case !s.Likely: // an account with many sessions is that of an application
			return []int{1, pool[s.User], -int(s.age.Seconds())}
		case b.Lock == backupLock:
			return []int{0, pool[s.User], -int(s.age.Seconds())}
		}
		return []int{0, 0, -int(s.age.Seconds())}
	}
	slices.SortStableFunc(b.Sessions, func(x, y Session) int { return slices.Compare(rank(x), rank(y)) })
	if b.Lock == backupLock || b.Lock == tableLock {
		b.Lacks = a.lacks
	}
	return b, nil
}

// fits reports whether a session shows signs of holding a kind of lock.
func (s Session) fits(lock string) bool {
	if lock == backupLock {
		return s.reload || strings.EqualFold(s.command, "clone")
	}
	return (s.open || s.command != "Sleep") && s.age > 0 && !strings.HasPrefix(s.state, "Waiting for table")
}

// tryLock finds the lock of a backup at a server that does not list it. The server takes the locks for the
// ALTER before it looks for the event, and there is none of that name. Galera would run it on all its nodes.
func (s *State) tryLock(ctx context.Context, c Conn) error {
	if len(s.activity.clients) == 0 || s.activity.listed || s.Block.Lock != "" || s.Grouped() {
		return nil
	}
	if _, err := c.Query(ctx, "SET SESSION lock_wait_timeout = 1"); err != nil {
		return err
	}
	_, tried := c.Query(ctx, "ALTER EVENT mysql.`kingbus checks locks` ENABLE")
	_, err := c.Query(ctx, "SET SESSION lock_wait_timeout = DEFAULT")
	if err == nil && wire.IsCode(tried, wire.ErLockWaitTimeout) {
		s.Block, err = s.activity.complete(ctx, c, Block{Lock: backupLock, Lasting: true, Sessions: s.activity.clients})
	}
	return err
}
