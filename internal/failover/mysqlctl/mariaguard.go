package mysqlctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// MariaDB has no super_read_only and no offline_mode. It persists nothing, and cannot say who has set a
// variable, or when. So kingbus does this instead:
//
//   - It counts its own changes of the server, in a variable that nothing else uses: that of a key cache
//     without memory. The number is 0 after a start. It is odd if kingbus has made the server read-only, and
//     even if it has made it writable, or has found the source writable.
//   - A statement that must not arrive late is a block, which checks this number.
//   - Accounts with READ_ONLY ADMIN may write although the server is read-only. So all new sessions get
//     read-only transactions, until the server is the source or a replica.
const mariaChanges = instance.MariaChanges

// mariaClosed is the condition that the server is read-only. MariaDB 12 has words as values, such as ON and
// NO_LOCK. As a condition, each word is false.
const mariaClosed = "(CAST(@@GLOBAL.read_only AS CHAR) NOT IN ('0', 'OFF'))"

// mariaSessions is ON while new sessions get read-only transactions. MariaDB 11.1 has renamed the
// variable.
const mariaSessions = "(SELECT MAX(variable_value) FROM information_schema.global_variables " +
	"WHERE variable_name IN ('tx_read_only', 'transaction_read_only'))"

// endSessions ends the connections of applications, after new sessions have stopped getting
// read-only transactions. The older sessions keep them, so a pool of connections could never write
// again. The server must be read-only, so that no commit waits: see mariaKillOrder.
func (c Conn) endSessions(ctx context.Context) error {
	if err := c.disconnect(ctx, map[string]bool{}); !errors.Is(err, ErrSpared) {
		return err
	}
	return nil
}

// mariaBlock returns a block that counts a change and executes a statement, if a condition holds. Two of
// them never run at the same time. closes means that the statement makes the server read-only.
func mariaBlock(what, condition string, closes bool, statement string) string {
	next := "2 - "
	if closes {
		next = "1 + "
	}
	return fmt.Sprintf("/* %[1]s */ BEGIN NOT ATOMIC IF GET_LOCK('kingbus', 5) = 1 AND %[2]s THEN "+
		"SET GLOBAL kingbus.key_cache_age_threshold = 100 * (%[3]s + %[4]s%[3]s MOD 2); %[5]s; "+
		"DO RELEASE_LOCK('kingbus'); ELSE DO RELEASE_LOCK('kingbus'); SIGNAL SQLSTATE 'HY000' "+
		"SET MYSQL_ERRNO = %[6]d, MESSAGE_TEXT = 'its state does not allow this'; END IF; END",
		what, condition, mariaChanges, next, statement, wire.ErWrongValueForVar)
}

// closeMaria makes a MariaDB read-only. A replica must keep writable transactions, because its own threads take
// the same default when they start. An SQL thread has another command while it starts. The stricter values of
// MariaDB 12, NO_LOCK and NO_LOCK_NO_ADMIN, stay.
//
// The block must not read Slaves_running. Under the global read lock, that has hung beside a rejoin.
var closeMaria = mariaBlock("make the server read-only", "TRUE", true,
	"IF CAST(@@GLOBAL.read_only AS CHAR) NOT LIKE 'NO%' THEN SET GLOBAL read_only = ON; END IF; "+
		"IF NOT EXISTS (SELECT * FROM information_schema.processlist WHERE command = 'Slave_SQL' "+
		"OR user = 'system user' AND command IN ('Connect', 'Query')) THEN SET GLOBAL TRANSACTION READ ONLY; END IF")

// startMariaReplica starts replication. It is a block, so that closeMaria cannot come in between.
var startMariaReplica = mariaBlock("start replication", "TRUE", true, startThreads)

const startThreads = "SET GLOBAL TRANSACTION READ WRITE; START SLAVE"

// mariaOpen is Open for MariaDB.
func (c Conn) mariaOpen(ctx context.Context, semiSync bool, allowed func(context.Context) error) error {
	v, err := c.row(ctx, fmt.Sprintf("SELECT %s AS changed, SYSDATE(6) + INTERVAL %d SECOND AS late, "+
		"IF("+mariaClosed+", %s, 'OFF') AS sessions", mariaChanges, int(openTime.Seconds()), mariaSessions))
	if err == nil {
		err = allowed(ctx)
	}
	if err != nil {
		return err
	}
	condition := fmt.Sprintf(
		"%s = %s AND SYSDATE(6) < %s",
		mariaChanges,
		instance.Literal(v["changed"]),
		instance.Literal(v["late"]),
	)
	if semiSync {
		condition += " AND @@GLOBAL.rpl_semi_sync_master_enabled"
	}
	const writable = "SET GLOBAL TRANSACTION READ WRITE"
	if v["sessions"] != "ON" {
		return c.exec(ctx, mariaBlock("make the server writable", condition, false,
			writable+"; SET GLOBAL read_only = OFF"))
	}
	err = c.exec(ctx, mariaBlock("allow writes in new sessions", condition, true, writable))
	if err == nil {
		err = c.endSessions(ctx)
	}
	if err != nil {
		return err
	}
	return c.mariaOpen(ctx, semiSync, allowed)
}

// mariaReopen is Reopen for MariaDB.
func (c Conn) mariaReopen(
	ctx context.Context, src Source, allowed func(context.Context) error,
) (opened bool, err error) {
	v, err := c.row(ctx, "SELECT @@GLOBAL.server_id AS id, @@GLOBAL.read_only AS read_only, "+
		mariaChanges+" AS changed, "+mariaPause+" AS pause")
	if err != nil || instance.MariaUUID(v["id"]) != src.UUID {
		return false, err
	}
	changed, err := strconv.Atoi(v["changed"])
	if err != nil {
		return false, err
	}
	closed := instance.IsOn(v["read_only"])
	decided := closed && changed > 0 && changed%2 == 0 // by an operator
	writable, err := c.checkChain(ctx, src, decided, allowed)
	switch {
	case err != nil || decided || !writable:
		return false, err
	case !closed:
		if changed%2 == 1 { // it has started writable, or an operator has promoted it
			err = c.exec(ctx, mariaBlock("note that the server is writable", "NOT "+mariaClosed, false, "DO 0"))
		}
		if err == nil && v["pause"] == "1" { // its switchover has ended before EnableEvents
			err = c.resumeScheduler(ctx)
		}
		return false, err
	case changed == 0: // otherwise, Started would see nothing
		return false, errors.New("kingbus has not checked its configuration yet")
	}
	err = c.mariaOpen(ctx, false, allowed)
	return err == nil, err
}

// mariaShut makes a MariaDB read-only, and ends the connections of applications. It does that while another
// session has the global read lock, or waits for it. Then no commit begins, and no new write. The commits that
// wait for kingbus end with their connections, unconfirmed. The server has all statements of that session by
// then, so it runs them even if kingbus dies.
//
// While the session waits, mariaShut ends the connections once, and again only if another commit waits for kingbus.
// So an operator can log in, and look for the cause.
func (c Conn) mariaShut(ctx context.Context) error {
	locker, err := c.again(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = locker.Close() }() // this releases the lock
	v, err := Conn{Client: locker}.row(ctx, "SELECT CONNECTION_ID() AS id")
	if err != nil {
		return err
	}
	id, locked := v["id"], make(chan error, 1)
	go func() {
		locked <- locker.ExecAll(ctx, fmt.Sprintf("SET SESSION lock_wait_timeout = %d", int(lockTime.Seconds())),
			"FLUSH TABLES WITH READ LOCK", closeMaria)
	}()
	gone, spare := map[string]bool{id: true}, c.WasStuck
	for {
		select {
		case err := <-locked:
			if wire.IsCode(err, wire.ErLockWaitTimeout) {
				return fmt.Errorf("%w (%w). %s", ErrStuck, err, StuckAdvice)
			}
			if err != nil {
				return fmt.Errorf("FLUSH TABLES WITH READ LOCK: %w", err)
			}
			return c.disconnect(ctx, gone)
		case <-time.After(lockEvery):
		}
		needed := ""
		if spare {
			needed = " AND EXISTS (SELECT * FROM information_schema.processlist " +
				"WHERE state LIKE 'Waiting for semi-sync ACK%' AND " + except(gone) + ")"
		}
		v, err := c.row(ctx, "SELECT COUNT(*) AS waits FROM information_schema.processlist "+
			"WHERE info LIKE 'FLUSH TABLES%' AND state LIKE 'Waiting%' AND id = "+id+needed)
		if err == nil && v["waits"] == "1" {
			spare, err = true, c.disconnect(ctx, gone)
		}
		if err != nil { // then the session must not block the server for longer
			_ = c.exec(ctx, "KILL "+id)
			return cmp.Or(err, <-locked)
		}
	}
}

// ErrStuck is returned if a MariaDB does not become read-only although the applications were disconnected.
var ErrStuck = errors.New("a session that kingbus cannot end keeps the server from becoming read-only")

// StuckAdvice is the next step after ErrStuck.
const StuckAdvice = "Kill the server with kill -9, start it again, and run `kingbus server rejoin NAME`. " +
	"Do not stop it normally, because that can confirm commits that kingbus lacks"

// lockEvery is how often mariaShut looks whether a session waits for the global read lock.
const lockEvery = 5 * time.Millisecond

// mariaKillOrder puts the commits that wait for kingbus last. In a group of commits, only the first one waits.
// If its connection ends, the server confirms the others whose connections have not ended before.
//
// The command "Killed" does not show that a connection has ended. A commit also has it after KILL QUERY or
// max_statement_time, while its client still waits.
const mariaKillOrder = " ORDER BY state LIKE 'Waiting for semi-sync ACK%'"

// mariaOff returns the statement that disables semi-sync: see offStatement.
func mariaOff(same string, gone map[string]bool) string {
	const processes = "NOT EXISTS (SELECT * FROM information_schema.processlist WHERE "
	return mariaBlock("disable semi-sync", same+" AND "+mariaClosed+" AND ("+processes+"user <> 'system user' AND "+
		"state LIKE 'Waiting for semi-sync ACK%') OR "+processes+except(gone)+"))", true,
		"SET GLOBAL rpl_semi_sync_master_enabled = OFF")
}
