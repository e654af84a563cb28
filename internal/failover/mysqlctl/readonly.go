package mysqlctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// Every managed server starts read-only, because kingbus persists this setting. So if a lost source
// starts again, it accepts no writes, even if kingbus cannot reach it. Only the leader makes the
// source writable, and only until the next start of the server.

// closeServer makes a server read-only, now and at each start. It persists both variables, because
// a persisted read_only = OFF would also disable super_read_only.
const closeServer = "SET PERSIST super_read_only = ON, PERSIST read_only = ON"

// startReadOnly makes a server read-only at each start, but not now.
const startReadOnly = "SET PERSIST_ONLY super_read_only = ON, PERSIST_ONLY read_only = ON"

// readOnlySettings selects the read-only variables in MySQL's tables about variables.
const readOnlySettings = "variable_name IN ('read_only', 'super_read_only')"

// openTime limits how long a server accepts the statement that makes it writable.
const openTime = 5 * time.Second

// Open makes the server writable until its next start. It calls allowed to check that the caller
// still has the right to do this.
//
// The network may deliver a statement late. By then, the sender may have lost the leadership, and
// the next leader may have promoted another server. So the server itself refuses the statement
// after openTime, and also if the variables have been set since open began. These include semi-sync,
// which a late statement of shut may switch off. With semiSync, the server must have it on.
func (c Conn) Open(ctx context.Context, semiSync bool, allowed func(context.Context) error) error {
	if c.MariaDB() {
		return c.mariaOpen(ctx, semiSync, allowed)
	}
	const settings = "variable_name IN ('read_only', 'super_read_only', 'rpl_semi_sync_source_enabled', " +
		"'rpl_semi_sync_master_enabled')"
	v, err := c.row(ctx, fmt.Sprintf("SELECT COALESCE(MAX(set_time), '') AS changed, "+
		"UTC_TIMESTAMP(6) + INTERVAL %d SECOND AS late FROM performance_schema.variables_info WHERE %s",
		int(openTime.Seconds()), settings))
	if err != nil {
		return err
	}
	if semiSync {
		if on, _, err := c.semiSync(ctx); err != nil || !on {
			return cmp.Or(err, errors.New("semi-sync was switched off while the server became the source"))
		}
	}
	if err := allowed(ctx); err != nil {
		return err
	}
	return c.exec(ctx, fmt.Sprintf("SET GLOBAL read_only = (SELECT IF(COALESCE(MAX(set_time), '') = %s "+
		"AND UTC_TIMESTAMP(6) < %s, 'OFF', 'OFF any more') FROM performance_schema.variables_info WHERE %s)",
		instance.Literal(v["changed"]), instance.Literal(v["late"]), settings))
}

// Bar makes a replica read-only. If it is that already, this still prevents that a late statement of Open makes it
// writable.
func (c Conn) Bar(ctx context.Context, allowed func(context.Context) error) error {
	if err := allowed(ctx); err != nil {
		return err
	}
	return c.exec(ctx, c.closeServer())
}

// Reopen makes the source writable if it is read-only since its start. It does the same after a
// late statement of a former leader. It does not change the source if another account has made it
// read-only since its start, or if it is a read-only replica of another server: see Chain. It also
// persists that the source starts read-only.
func (c Conn) Reopen(ctx context.Context, src Source, allowed func(context.Context) error) (opened bool, err error) {
	if c.MariaDB() {
		return c.mariaReopen(ctx, src, allowed)
	}
	v, err := c.row(ctx, fmt.Sprintf(`SELECT @@GLOBAL.server_uuid AS uuid, @@GLOBAL.read_only AS read_only,
		@@GLOBAL.offline_mode AS offline, %[2]s AS decided,
		IF(@@GLOBAL.read_only, (SELECT variable_value FROM performance_schema.global_status
			WHERE variable_name = 'super_read_only_disk_full'), '') AS monitor,
		(SELECT COUNT(*) FROM performance_schema.persisted_variables
			WHERE %[1]s AND variable_value = 'ON') AS persisted`, readOnlySettings, setByOperator))
	if err != nil || !strings.EqualFold(v["uuid"], src.UUID) {
		return false, err
	}
	group, err := c.row(ctx, "SHOW GLOBAL VARIABLES LIKE 'group_replication_group_name'")
	if err != nil || group["Value"] != "" {
		return false, err // Group Replication decides this
	}
	// The Health Monitor of MySQL 26.10 makes a server read-only if its disk is nearly full.
	closed, decided := v["read_only"] == "1", v["decided"] != "0" || v["monitor"] == "ON"
	writable, err := c.checkChain(ctx, src, closed && decided, allowed)
	if err != nil {
		return false, err
	}
	if writable && closed && !decided {
		if err := c.Open(ctx, false, allowed); err != nil {
			return false, err
		}
		opened = true
	}
	if v["persisted"] != "2" {
		err = c.exec(ctx, startReadOnly)
	}
	if err == nil && v["offline"] == "1" {
		err = c.turnOff(ctx, "offline_mode")
	}
	return opened, err
}

// ofNode reports whether a replication channel begins at one of kingbus's nodes.
func ofNode(replica map[string]string, nodes []Node) bool {
	return slices.ContainsFunc(nodes, func(n Node) bool {
		return n.Host == replica["Source_Host"] && strconv.Itoa(int(n.Port)) == replica["Source_Port"]
	})
}

// Release makes the server start writable again, unless its configuration file makes it read-only.
func (c Conn) Release(ctx context.Context) error {
	if c.MariaDB() { // only its configuration can do this
		return nil
	}
	return c.exec(ctx, "RESET PERSIST IF EXISTS super_read_only", "RESET PERSIST IF EXISTS read_only")
}

// Fence makes the server read-only, ends the connections of applications, and returns the executed
// transactions. If a long write prevents this, Fence returns an error that names it.
// It calls allowed to check that the caller still has the right to fence the server.
func (c Conn) Fence(ctx context.Context, allowed func(context.Context) error) (gtid.Set, error) {
	if err := allowed(ctx); err != nil {
		return gtid.Set{}, err
	}
	err := c.closeSource(ctx)
	if wire.IsCode(err, wire.ErLockWaitTimeout) {
		err = c.withLongestWrite(ctx, fmt.Errorf("%w; a running write or LOCK TABLES blocks read_only", err))
	}
	if err != nil {
		return gtid.Set{}, err
	}
	// A client may still commit with XA COMMIT, for example. Connections that cannot be ended do no harm:
	// kingbus reads the transactions again before it promotes another server.
	if err := c.disconnect(ctx, map[string]bool{}); err != nil && !errors.Is(err, ErrSpared) {
		return gtid.Set{}, err
	}
	return c.Executed(ctx)
}

// Executed returns the executed transactions.
func (c Conn) Executed(ctx context.Context) (gtid.Set, error) {
	st, err := instance.Need(ctx, c, instance.GTIDs)
	return st.Executed, err
}

// Shut makes the server read-only, and returns its new state. allowed gets the server's UUID. It
// returns an error if the server must not change, because it may have become the source. shut also
// sends the statement to a server that is already read-only, because this cancels a late statement
// of open.
//
// If a commit waits for kingbus, the server cannot become read-only like this: see force. The server
// may die in between. It must not start writable, which it would do if it was lost right after
// `kingbus server add`, or after an operator's RESET PERSIST.
func (c Conn) Shut(ctx context.Context, allowed func(ctx context.Context, uuid string) error) (instance.State, error) {
	st, err := c.State(ctx)
	if err == nil {
		err = allowed(ctx, st.UUID)
	}
	if err == nil && st.Blind() {
		err = errBlind
	}
	copying := false
	if err == nil {
		copying, err = c.Copying(ctx)
	}
	if copying {
		err = ErrCopying
	}
	if err != nil {
		return st, err
	}
	if c.MariaDB() {
		if err := c.mariaShut(ctx); err != nil {
			return st, err
		}
		return c.State(ctx)
	}
	err = c.exec(ctx, "SET SESSION lock_wait_timeout = 1", closeServer)
	if wire.IsCode(err, wire.ErLockWaitTimeout) {
		err = allowed(ctx, st.UUID) // it may have become the source before the statement arrived
		if err == nil {
			err = c.exec(ctx, startReadOnly)
		}
		if err == nil {
			err = c.turnOn(ctx, "offline_mode")
		}
		if err == nil {
			err = c.force(ctx, func(ctx context.Context) error { return allowed(ctx, st.UUID) })
		}
	}
	if err == nil {
		err = c.turnOff(ctx, "offline_mode")
	}
	if err == nil {
		err = c.turnOff(ctx, "transaction_read_only")
	}
	if err != nil {
		return st, err
	}
	return c.State(ctx)
}

// turnOn turns a variable on, unless it is on already.
func (c Conn) turnOn(ctx context.Context, variable string) error {
	return c.setUnlessRefused(ctx, variable, "IF(@@GLOBAL."+variable+", 'ON already', 'ON')")
}

// turnOff turns a variable off if kingbus has turned it on since the start of the server, perhaps in an
// interrupted attempt. The decision of an operator has another user in variables_info, and stays.
func (c Conn) turnOff(ctx context.Context, variable string) error {
	evidence := variable
	if variable == "transaction_read_only" { // the SET SESSION of each login changes its set_user
		evidence = "clone_valid_donor_list" // only CloneFrom turns it on, and sets this first
	}
	return c.setUnlessRefused(ctx, variable, "(SELECT IF(variable_source = 'DYNAMIC' AND "+
		"set_user = SUBSTRING_INDEX(USER(), '@', 1), 'OFF', 'OFF for an operator') "+
		"FROM performance_schema.variables_info WHERE variable_name = '"+evidence+"')")
}

// setUnlessRefused sets a variable to an expression, which has an invalid value if nothing may change.
// Setting the present value again would make kingbus the set_user.
func (c Conn) setUnlessRefused(ctx context.Context, variable, expression string) error {
	err := c.exec(ctx, "SET GLOBAL "+variable+" = "+expression)
	if wire.IsCode(err, wire.ErWrongValueForVar) {
		return nil
	}
	return err
}

// SemiSyncOn enables semi-sync again on a server that remains the source.
func (c Conn) SemiSyncOn(ctx context.Context) error {
	on, name, err := c.semiSync(ctx)
	if err != nil || on || name == "" {
		return err
	}
	scope := "PERSIST"
	if c.MariaDB() {
		scope = "GLOBAL"
	}
	return c.exec(ctx, "SET "+scope+" rpl_semi_sync_"+name+"_enabled = ON")
}
