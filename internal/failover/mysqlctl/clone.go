package mysqlctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// ErrCopying is returned for a server without complete data.
var ErrCopying = errors.New("its data are being replaced with a copy of another server, or this has failed; " +
	"`kingbus server rejoin --rebuild` waits for the end, or starts again")

// Copying reports whether CLONE is replacing the data of the server, or has failed. In this state,
// gtid_executed has no meaning. Only CloneFrom leaves a server in this state: with read_only, and
// with super_read_only = OFF as the last setting. The restart at the end of the copy makes the
// server completely read-only again.
func (c Conn) Copying(ctx context.Context) (bool, error) {
	if c.MariaDB() { // it has no CLONE
		return false, nil
	}
	v, err := c.row(ctx, `SELECT @@GLOBAL.read_only AND NOT @@GLOBAL.super_read_only AND COUNT(*) > 0 AS copying
		FROM performance_schema.variables_info WHERE variable_name = 'super_read_only'
		AND variable_source = 'DYNAMIC' AND set_user = SUBSTRING_INDEX(USER(), '@', 1)
		AND set_time > COALESCE((SELECT set_time FROM performance_schema.variables_info
			WHERE variable_name = 'read_only'), 0)`)
	return v["copying"] == "1", err
}

// MariaRebuild says how an operator rebuilds a MariaDB.
const MariaRebuild = "Replace its data with `kingbus restore into DIR --to latest --replica`, or with a dump of " +
	"another server (docs/errant-transactions.md, \"MariaDB\"), " +
	"and then run `kingbus server rejoin` again"

// Verify logs in at a donor, so that the policy of the Dialer checks it. Call it just before a program that checks
// nothing sends the password there.
func (d Dialer) Verify(ctx context.Context, donor Server) error {
	return d.On(ctx, donor, func(Conn) error { return nil })
}

// CloneFrom replaces all data of the server with a copy of another server. It first disables
// semi-sync, because no replica would acknowledge the changes of CLONE. It also disables
// super_read_only, which would prevent CLONE from removing the old data. Applications must not write
// meanwhile, because all of it would be lost. Most accounts cannot, because of read_only. The others
// get read-only transactions. At the end, the server stops or restarts, and is then as read-only as
// before. allowed is that of SemiSyncOff. starts is called just before CLONE is sent.
func (c Conn) CloneFrom(ctx context.Context, donor Server, allowed func(context.Context) error, starts func()) error {
	if c.stopping(ctx) { // each further one would keep a connection
		return errors.New("an earlier STOP REPLICA has not ended yet")
	}
	if err := c.SemiSyncOff(ctx, allowed); err != nil {
		return err
	}
	if err := allowed(ctx); err != nil {
		return err
	}
	err := c.exec(ctx, "STOP REPLICA", "SET GLOBAL clone_valid_donor_list = "+instance.Literal(donor.Address()))
	if err == nil { // a switch could choose the server as long as it replicated
		err = allowed(ctx)
	}
	if err != nil {
		return err
	}
	if err := c.refuseWrites(ctx); err != nil {
		return errors.Join(err, c.turnOff(ctx, "transaction_read_only"))
	}
	if err := c.exec(ctx, "SET GLOBAL super_read_only = OFF"); err != nil {
		return err
	}
	starts()
	err = c.exec(ctx,
		fmt.Sprintf("CLONE INSTANCE FROM %s@%s:%d IDENTIFIED BY %s REQUIRE SSL", instance.Literal(donor.User),
			instance.Literal(donor.Host), donor.Port, instance.Literal(donor.Password)))
	if wire.IsCode(err, erFileExists) {
		st, _ := instance.Read(ctx, c, instance.Settings) // without it, the command has a placeholder
		return fmt.Errorf("%w. Remove them on its machine with `%s`, and start the copy again. The cause: %w",
			ErrLeftovers, removeLeftovers(st.Variables), err)
	}
	return err
}

// ErrLeftovers is returned if CLONE finds the files of an earlier copy. MySQL does not remove them after a crash.
var ErrLeftovers = errors.New("an interrupted copy has left files behind")

const erFileExists = 1086 // ER_FILE_EXISTS_ERROR

// removeLeftovers returns the shell command that removes these files. CLONE writes each one beside the file that it
// is to replace.
func removeLeftovers(variables map[string]string) string {
	data := cmp.Or(variables["datadir"], "DATADIR")
	command := []string{"find", input.Shell(data)}
	for _, name := range []string{
		"innodb_data_home_dir", "innodb_undo_directory", "innodb_log_group_home_dir", "innodb_directories",
	} {
		for dir := range strings.SplitSeq(variables[name], ";") {
			full := path.Clean(dir) + "/" // with the slash, find follows a symbolic link
			if !path.IsAbs(dir) {
				full = path.Join(data, dir) + "/"
			}
			if !strings.HasPrefix(full, path.Clean(data)+"/") && !slices.Contains(command, input.Shell(full)) {
				command = append(command, input.Shell(full))
			}
		}
	}
	return strings.Join(command, " ") + " -name '*.#clone' -prune -exec rm -r {} +"
}

// stopping reports whether a STOP REPLICA is known to run.
func (c Conn) stopping(ctx context.Context) bool {
	v, _ := c.row(ctx, "SELECT id AS stopping FROM "+instance.Processes(c)+" WHERE info = 'STOP REPLICA'")
	return v["stopping"] != ""
}

// loginTime limits how long refuseWrites waits for logins, running events, and sessions that it may not end.
// The wait avoids a KILL during a TLS handshake: see applications.
const loginTime = 2 * time.Second

// refuseWrites gives all sessions of applications read-only transactions, and ends those that began
// before. A session has the setting from the start of its connection, so refuseWrites also waits for the
// clients that still log in. After loginTime, it ends their connections, and the scheduled events that still run.
func (c Conn) refuseWrites(ctx context.Context) error {
	if err := c.turnOn(ctx, "transaction_read_only"); err != nil {
		return err
	}
	later, err := c.again(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = later.Close() }()
	newest, err := Conn{Client: later}.row(ctx, "SELECT CONNECTION_ID() AS id")
	if err != nil {
		return err
	}
	// In MySQL 8.0 and 8.4, the table of performance_schema can lack these clients.
	// In all versions, that table shows a running event as a thread of the server.
	older := "information_schema.processlist WHERE user NOT IN ('system user', SUBSTRING_INDEX(USER(), '@', 1)) " +
		"AND command NOT IN ('Daemon', 'Binlog Dump', 'Binlog Dump GTID') AND id < " + newest["id"]
	gone := map[string]bool{}
	for end := time.Now().Add(loginTime); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		v, err := c.row(ctx, "SELECT COUNT(*) AS logins FROM "+older+" AND command = 'Connect'")
		if err == nil {
			err = c.disconnectFrom(ctx, older+" AND command <> 'Connect'", gone)
		}
		switch {
		case errors.Is(err, ErrSpared): // a short session ends by itself
		case err != nil, v["logins"] == "0":
			return err
		}
	}
	return c.disconnectFrom(ctx, older, gone)
}

// Cloning reports whether a CLONE runs at the server now. Unlike Copying, it is false after a failure.
func (c Conn) Cloning(ctx context.Context) (bool, error) {
	// The process list does not show the text of the statement during the copy.
	ids, err := instance.Column(ctx, c, "SELECT pid AS cloning FROM performance_schema.clone_status "+
		"WHERE state = 'In Progress' AND pid IN (SELECT id FROM information_schema.processlist)")
	if wire.IsCode(err, wire.ErNoSuchTable) { // a copy also replaces the list of plugins
		return false, nil
	}
	return len(ids) > 0, err
}

// FilesSinceCopy returns the number of binlog files of a server that BeginsWith a set, and otherwise 0.
func (c Conn) FilesSinceCopy(ctx context.Context, donor gtid.Set) (int, error) {
	if begins, err := c.BeginsWith(ctx, donor); err != nil || !begins {
		return 0, err
	}
	files, err := instance.Column(ctx, c, "SHOW BINARY LOGS")
	return len(files), err
}

// HasNewCopy reports whether a restarted server has got a copy. before is FilesSinceCopy from before the restart.
// An earlier copy can have the same transactions. But a mere restart adds a binlog file, and CLONE removes them all.
func (c Conn) HasNewCopy(ctx context.Context, donor gtid.Set, before int) (bool, error) {
	files, err := c.FilesSinceCopy(ctx, donor)
	return files > 0 && (before == 0 || files <= before), err
}

// Databases returns the first databases of applications. It lacks those that the account may not see.
func (c Conn) Databases(ctx context.Context) ([]string, error) {
	return instance.Column(ctx, c, "SELECT schema_name AS erased FROM information_schema.schemata "+
		"WHERE schema_name NOT IN "+instance.SystemSchemas+" ORDER BY 1 LIMIT 100")
}

// Object is something that CLONE replaces.
type Object struct {
	// Name begins with the kind, as in "table shop.orders".
	Name string
	// Engine is that of a table, or "".
	Engine string
}

// Objects returns the databases, tables, stored programs and accounts of a MySQL. The account needs SELECT and
// EVENT on everything. Triggers are missing, because only TRIGGER shows them.
func (c Conn) Objects(ctx context.Context) (all []Object, _ error) {
	for _, from := range []string{
		"'database ', schema_name), '' AS object FROM information_schema.schemata",
		"'table ', table_schema, '.', table_name), IFNULL(engine, '') AS object FROM information_schema.tables " +
			"WHERE table_schema NOT IN ('information_schema', 'performance_schema') " +
			"AND NOT (table_schema = 'mysql' AND table_name IN ('general_log', 'slow_log'))",
		"'routine ', routine_schema, '.', routine_name), '' AS object FROM information_schema.routines",
		"'event ', event_schema, '.', event_name), '' AS object FROM information_schema.events",
		"'account ', user, '@', host), '' AS object FROM mysql.user",
	} {
		rows, err := c.rows(ctx, 2, "SELECT CONCAT("+from)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			all = append(all, Object{string(row[0]), string(row[1])})
		}
	}
	return all, nil
}

// Donates reports whether a backup or a rebuild is copying the server with CLONE.
func (c Conn) Donates(ctx context.Context) (bool, error) {
	v, err := c.row(ctx, "SELECT COUNT(*) > 0 AS donates FROM information_schema.processlist WHERE command = 'clone'")
	return v["donates"] == "1", err
}
