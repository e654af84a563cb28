package prepare

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/mysql/version"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/mysqlctl"
)

// Facts are what a server has shown to one account.
type Facts struct {
	Version version.Version
	// Account is the account that has asked, quoted for SQL.
	Account string
	// Service is the name of the managed service that runs the server, or "".
	Service string

	variables map[string]string // the global variables
	// missing are the privileges to follow and to manage the server that Account lacks.
	missing []string
	// channel is the default replication channel, or nil. channels are the names of the others.
	channel  map[string]string
	channels []string
	// binlog is the row of SHOW BINARY LOG STATUS.
	binlog map[string]string
	// hidesChannels and hidesBinlog mean that Account may not see these.
	hidesChannels, hidesBinlog bool
	// startsWritable is why the server would accept writes after its next start, or "".
	startsWritable string
}

// Inspect reads the facts of a server. It works with any account: Lacks reports what the account
// may not see.
func Inspect(ctx context.Context, c mysqlctl.Conn) (*Facts, error) {
	f := &Facts{variables: map[string]string{}}
	for _, read := range []func(context.Context, mysqlctl.Conn) error{f.readSettings, f.readReplication, f.readStart} {
		if err := read(ctx, c); err != nil {
			return nil, fmt.Errorf("inspect the server: %w", err)
		}
	}
	return f, nil
}

func (f *Facts) readSettings(ctx context.Context, c mysqlctl.Conn) error {
	rows, err := query(ctx, c, "SHOW GLOBAL VARIABLES")
	if err != nil {
		return err
	}
	for _, row := range rows {
		f.variables[strings.ToLower(row["Variable_name"])] = row["Value"]
	}
	text := f.variables["version"]
	if c.MariaDB() {
		text = version.OfMariaDB(text)
	}
	f.Version, f.Service = version.Of(text), serviceOf(f.variables)
	if f.Account, err = currentAccount(ctx, c); err != nil {
		return err
	}
	f.missing, err = c.MissingGrants(ctx, f.managingGrants())
	return err
}

func (f *Facts) readReplication(ctx context.Context, c mysqlctl.Conn) (err error) {
	if f.manageable() { // older servers have other statements, and cannot take over anyway
		f.channel, f.channels, err = c.Channels(ctx)
		if f.hidesChannels = denied(err); err != nil && !f.hidesChannels {
			return err
		}
	}
	show := "SHOW MASTER STATUS"
	if f.Version.MySQLAtLeast(8, 2, 0) {
		show = "SHOW BINARY LOG STATUS"
	}
	f.binlog, err = queryRow(ctx, c, show)
	if f.hidesBinlog = denied(err); f.hidesBinlog {
		return nil
	}
	return err
}

func (f *Facts) readStart(ctx context.Context, c mysqlctl.Conn) (err error) {
	switch {
	case !f.manageable():
	case f.Version.MariaDB:
		f.startsWritable, _, err = c.Configured(ctx)
	case f.on("performance_schema"):
		if err = c.StartsClosed(ctx); errors.Is(err, mysqlctl.ErrStartsWritable) {
			f.startsWritable, err = "persisted_globals_load is OFF", nil
		}
	}
	return err
}

// serviceOf returns the managed service that the variables of a server show, or "".
func serviceOf(variables map[string]string) string {
	has := func(name string) bool { return variables[name] != "" }
	switch {
	case has("aurora_version"):
		return "Amazon Aurora"
	case strings.HasPrefix(variables["basedir"], "/rdsdbbin/"):
		return "Amazon RDS"
	case strings.HasSuffix(variables["version"], "-google") || has("cloudsql_iam_authentication"):
		return "Google Cloud SQL"
	case strings.HasSuffix(variables["version"], "-azure") || has("aad_auth_only"):
		return "Azure"
	}
	return ""
}

// on reports whether a global variable is ON.
func (f *Facts) on(name string) bool { return f.variables[name] == "ON" }

// manageable reports whether kingbus can change the role of a server of this version.
func (f *Facts) manageable() bool {
	return f.Version.MySQLAtLeast(8, 0, 27) || f.Version.MariaDB && f.Version.AtLeast(10, 6, 0)
}

// lacksCertificate reports whether the server has no TLS key that outlasts a restart. Without a
// certificate, MariaDB makes a key at each start since 11.4, and older versions have no TLS.
func (f *Facts) lacksCertificate() bool {
	return f.Version.MariaDB && f.variables["ssl_cert"] == ""
}

// persists reports whether SET PERSIST outlasts a restart.
func (f *Facts) persists() bool { return f.on("persisted_globals_load") }

// replicates reports whether both threads of the default channel run.
func (f *Facts) replicates() bool {
	receives := f.channel["Replica_IO_Running"]
	return (receives == "Yes" || receives == "Connecting") && f.channel["Replica_SQL_Running"] == "Yes"
}

// followingGrants returns the privileges with which kingbus follows the server.
func (f *Facts) followingGrants() string {
	if f.Version.MariaDB && f.manageable() {
		return mysqlctl.MariaFollowGrants
	}
	return mysqlctl.FollowGrants
}

// managingGrants returns the privileges with which kingbus does all that it can at the server.
func (f *Facts) managingGrants() string {
	switch {
	case !f.manageable():
		return f.followingGrants()
	case f.Version.MariaDB:
		return mysqlctl.MariaGrants
	}
	return mysqlctl.Grants
}

// currentAccount returns the account of a connection, quoted for SQL.
func currentAccount(ctx context.Context, c mysqlctl.Conn) (string, error) {
	row, err := queryRow(ctx, c, "SELECT CURRENT_USER() AS account")
	return mysqlctl.QuoteAccount(row["account"]), err
}

// denied reports whether a statement has failed because the account lacks a privilege.
func denied(err error) bool {
	return wire.IsCode(err, wire.ErSpecificAccessDenied, wire.ErTableAccessDenied, wire.ErDBAccessDenied)
}

// query returns the rows of a result as text by column name.
func query(ctx context.Context, c mysqlctl.Conn, sql string) ([]map[string]string, error) {
	res, err := c.Query(ctx, sql)
	if err != nil {
		return nil, err
	}
	rows := make([]map[string]string, len(res.Rows))
	for i, row := range res.Rows {
		rows[i] = map[string]string{}
		for j, column := range res.Columns {
			rows[i][column.Name] = string(row[j])
		}
	}
	return rows, nil
}

// queryRow returns the first row of a result, or nil.
func queryRow(ctx context.Context, c mysqlctl.Conn, sql string) (map[string]string, error) {
	rows, err := query(ctx, c, sql)
	if len(rows) == 0 {
		return nil, err
	}
	return rows[0], nil
}
