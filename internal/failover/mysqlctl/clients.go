package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// Some accounts may write although a server is read-only or offline, and some statements commit
// nevertheless. So kingbus ends the connections of applications before it confirms or refuses
// anything on their behalf.

// applications is the condition for the connections of applications in
// performance_schema.processlist. The others belong to the server itself, to replicas and to kingbus.
//
// A client that has not logged in yet has no commit that waits. If its connection is killed, MySQL may
// send the rest of the TLS handshake to the next client that connects.
const (
	applications = clientsExcept + "SUBSTRING_INDEX(USER(), '@', 1))"
	// clientsExcept is that condition without the account of kingbus, and without the last parenthesis.
	clientsExcept = "command NOT IN ('Daemon', 'Binlog Dump', 'Binlog Dump GTID') " +
		"AND user NOT IN ('system user', 'event_scheduler', 'unauthenticated user', "
)

// ErrSpared is returned if the managing account may not end the connection of a client.
var ErrSpared = errors.New("the managing account may not end the connections of these clients")

// disconnect ends the connections of all applications that are not in gone, and adds them to gone.
// After that, no client can get an answer to a statement that still runs. If the account may not end
// a connection, because only an account with SYSTEM_USER may, disconnect returns ErrSpared and the
// names of these clients.
func (c Conn) disconnect(ctx context.Context, gone map[string]bool) error {
	which := applications
	if c.administrator { // its other sessions can commit, too. The nodes keep theirs, so that they see a shutdown
		which = clientsExcept + instance.Literal(UsualUser) + ") AND id <> CONNECTION_ID()"
	}
	if c.MariaDB() {
		which += mariaKillOrder
	}
	return c.disconnectFrom(ctx, instance.Processes(c)+" WHERE "+which, gone)
}

// disconnectFrom is disconnect for the connections in from, which is a process list with a WHERE clause.
func (c Conn) disconnectFrom(ctx context.Context, from string, gone map[string]bool) error {
	rows, err := c.rows(ctx, 2, "SELECT id, CONCAT(user, '@', host) AS client FROM "+from)
	if err != nil {
		return err
	}
	rows = slices.DeleteFunc(rows, func(row [][]byte) bool { return gone[string(row[0])] })
	if len(rows) > 1 { // there may be thousands, and a switch must be short
		var all []string
		for _, row := range rows {
			all = append(all, "KILL "+string(row[0]))
		}
		if err := c.ExecAll(ctx, all...); err == nil {
			for _, row := range rows {
				gone[string(row[0])] = true
			}
			return nil
		}
	}
	var spared []string
	for _, row := range rows { // each of them, even after an error
		id, client := string(row[0]), string(row[1])
		switch err := c.exec(ctx, "KILL "+id); {
		case err == nil, wire.IsCode(err, wire.ErNoSuchThread):
			gone[id] = true
		case wire.IsCode(err, wire.ErKillDenied, wire.ErSpecificAccessDenied):
			spared = append(spared, fmt.Sprintf("%s (connection %s)", client, id))
		default:
			return err
		}
	}
	if len(spared) == 0 {
		return nil
	}
	slices.Sort(spared)
	return fmt.Errorf("%w: %s. GRANT SYSTEM_USER ON *.* TO it, or end these connections. %s", ErrSpared,
		strings.Join(spared[:min(len(spared), 10)], ", "), instance.UnloggedFirst)
}

// lockTime limits how long force waits for the global read lock.
const lockTime = 8 * time.Second

// force makes a server read-only on which commits wait for kingbus. MySQL cannot do this before the
// commits have ended, and they end only without semi-sync. No client has got a confirmation of them,
// and none may get one.
//
// So one session waits for the global read lock, and no new write can begin. Only then does the server
// let semiSyncOff end the commits. After that, the session gets the lock, and makes the server read-only
// before it releases the lock. The server has both statements by then, so it runs them even if kingbus
// dies.
func (c Conn) force(ctx context.Context, allowed func(context.Context) error) error {
	locker, err := c.again(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = locker.Close() }()
	v, err := Conn{Client: locker}.row(ctx, "SELECT CONNECTION_ID() AS id")
	if err != nil {
		return err
	}
	id, locked := v["id"], make(chan error, 1)
	go func() {
		locked <- locker.ExecAll(ctx, fmt.Sprintf("SET SESSION lock_wait_timeout = %d", int(lockTime.Seconds())),
			"FLUSH TABLES WITH READ LOCK", closeServer)
	}()
	err = c.semiSyncOff(ctx, id, allowed) // the server refuses this until the session waits for the lock
	if err != nil {                       // then the session must not block the server for longer
		_ = c.exec(ctx, "KILL "+id)
	}
	locking := <-locked
	if locking == nil || err == nil || wire.IsCode(locking, wire.ErSpecificAccessDenied) { // it lacks RELOAD
		return locking
	}
	return err
}

// SemiSyncOff disables semi-sync on a former source that is read-only. allowed must return an
// error if the server is the source, or if a switch may promote it.
func (c Conn) SemiSyncOff(ctx context.Context, allowed func(context.Context) error) error {
	stop := c.wakeAckReceiver(ctx)
	defer stop()
	return c.semiSyncOff(ctx, "", allowed)
}

// semiSyncOff disables semi-sync on a former source. As a replica, the server would otherwise wait
// for semi-sync replicas with its own commits, and it has none.
//
// The statement also confirms waiting commits. So while commits wait, semiSyncOff first ends the
// connections of all clients, and the server refuses the statement if it has other clients by then. It
// also refuses the statement while it accepts writes. locker is the connection that waits for the
// global read lock, or "".
//
// A late fence can make a new source read-only, so that state does not prove that the server is a
// former source. Therefore semiSyncOff reads a token that each promotion changes, and then calls
// allowed. The server refuses the statement if the token has changed.
func (c Conn) semiSyncOff(ctx context.Context, locker string, allowed func(context.Context) error) error {
	on, name, err := c.semiSync(ctx)
	if err != nil || !on {
		return err
	}
	token := "(SELECT COALESCE(MAX(set_time), '') FROM performance_schema.variables_info " +
		"WHERE variable_name = 'rpl_semi_sync_" + name + "_enabled')"
	off := func(same string, gone map[string]bool) string { return offStatement(name, locker, same, gone) }
	if c.MariaDB() {
		token, off = mariaChanges, mariaOff
	}
	const attempts = 100
	gone := map[string]bool{"0": true}
	for attempt := 1; ; attempt++ {
		v, err := c.row(ctx, "SELECT "+token+" AS token")
		if err == nil {
			err = allowed(ctx)
		}
		if err != nil {
			return err
		}
		if attempt > 1 {
			err = c.disconnect(ctx, gone)
		}
		if err != nil {
			return fmt.Errorf("commits wait for kingbus, which may lack them, so no client may get a confirmation: "+
				"%w. Or kill the server, and start it again; do not stop it, because this confirms the commits", err)
		}
		err = c.exec(ctx, off(instance.Literal(v["token"])+" = "+token, gone))
		if !wire.IsCode(err, wire.ErWrongValueForVar) || attempt == attempts {
			return err
		}
		time.Sleep(time.Duration(attempt-1) * time.Millisecond)
	}
}

// isClosed is the condition that the server is read-only for all accounts. super_read_only alone is already 1
// while a request for it waits for a write, and that request can still fail.
const isClosed = "@@GLOBAL.read_only AND @@GLOBAL.super_read_only"

// closing is the condition that the server is read-only, or becomes read-only before it accepts another
// write, because the connection locker waits for the global read lock.
func closing(locker string) string {
	return "(" + isClosed + " OR EXISTS (SELECT * FROM performance_schema.processlist WHERE id = " + locker +
		" AND info LIKE 'FLUSH TABLES WITH READ LOCK%'))"
}

// offStatement returns the statement that disables semi-sync. same is the condition that the server
// was not promoted. gone are the ended connections.
func offStatement(name, locker, same string, gone map[string]bool) string {
	closed, idle := closing(locker), "FALSE"
	if locker == "" {
		closed, idle = isClosed, "NOT EXISTS (SELECT * FROM performance_schema.global_status "+
			"WHERE variable_value > 0 AND variable_name = 'Rpl_semi_sync_"+name+"_wait_sessions')"
	}
	return fmt.Sprintf("SET PERSIST rpl_semi_sync_%s_enabled = (SELECT IF(%s AND %s AND (%s OR NOT EXISTS ("+
		"SELECT * FROM performance_schema.processlist WHERE %s)), 'OFF', 'OFF while clients wait'))",
		name, same, closed, idle, except(gone))
}

// except is the condition for the connections of applications whose connections were not ended.
func except(gone map[string]bool) string {
	return applications + " AND id NOT IN (" + strings.Join(slices.Sorted(maps.Keys(gone)), ", ") + ")"
}
