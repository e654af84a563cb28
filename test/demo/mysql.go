package demo

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/launch"
	"kingbus/test/kit/mysqltest"
)

// serverArgs returns the options of source and replicas. Binlog files are small, so that the demo
// shows some rotations.
func serverArgs() []string {
	return []string{
		"--gtid-mode=ON",
		"--enforce-gtid-consistency=ON",
		"--max-binlog-size=8M",
		"--plugin-load-add=semisync_source.so",
		"--innodb-doublewrite=ON", // kill -9 can tear a page, and the server must start again
	}
}

// expireAfter is when a long demo begins to remove old binlog files, so that it does not fill the disk. It does not
// begin earlier, because kingbus rightly reports a short expiry as a problem.
const expireAfter = 10 * time.Minute

// expireBinlogs shortens the expiry at all servers. It returns false if one of them is down.
func (d *demo) expireBinlogs(ctx context.Context) bool {
	for _, inst := range d.all {
		if inst.Exec(ctx, "SET PERSIST binlog_expire_logs_seconds = 300") != nil {
			return false
		}
	}
	d.view.notice("to save space, binlog files now expire; kingbus warns of that")
	return true
}

// semiSyncArgs returns the options with which the source confirms a commit only after a majority of
// the nodes has it.
func semiSyncArgs() []string {
	return []string{
		"--rpl-semi-sync-source-enabled=1", "--rpl-semi-sync-source-timeout=4294967295",
	}
}

// launch starts the next MySQL server: db1, db2 and so on. kingbus can log in there.
func (d *demo) launch(ctx context.Context, args ...string) (*mysqltest.Instance, error) {
	name := fmt.Sprintf("db%d", len(d.all)+1)
	d.view.progress("starting " + name)
	inst, err := mysqltest.Launch(ctx, mysqltest.Options{
		Name: name, Args: mysqltest.Durable(append(serverArgs(), args...)...),
		Persist: true, Progress: d.view.progress,
	})
	if err != nil {
		return nil, err
	}
	d.all = append(d.all, inst)
	for _, u := range []mysqltest.User{
		{Name: sourceUser, Password: d.password,
			Grants: "REPLICATION SLAVE, REPLICATION CLIENT"},
		{Name: managerUser, Password: d.password,
			Grants: instance.ManageGrants + ", REFERENCES, SYSTEM_USER, " + instance.State{}.RewindGrants()},
	} {
		if err := inst.CreateUser(ctx, u); err != nil {
			return nil, err
		}
	}
	return inst, nil
}

// fillSource creates the tables and the account of the applications. kingbus must run, because the
// source waits for it.
func (d *demo) fillSource(ctx context.Context) error {
	return d.source.Exec(ctx, schema(d.cfg.Writers)+fmt.Sprintf(
		"CREATE USER %s IDENTIFIED BY '%s'; GRANT ALL ON shop.* TO %[1]s", appUser, d.password,
	))
}

// manageServers tells kingbus which servers can be the source, and lets it replace one that is
// lost, and take it back.
func (d *demo) manageServers(ctx context.Context) error {
	d.view.progress("adding the MySQL servers to kingbus")
	for _, inst := range d.servers() {
		if inst != d.source {
			if err := inst.Exec(ctx, "SET PERSIST super_read_only = ON"); err != nil {
				return err
			}
		}
		if err := d.nodes[0].command(ctx, "server", "add", inst.Name, inst.Addr(),
			"--user", managerUser, "--password-file", d.folder.File(passwordFile)); err != nil {
			return err
		}
	}
	return d.nodes[0].command(ctx, "config", "set", "kingbus_failover=auto", "kingbus_rejoin=rewind",
		fmt.Sprintf("kingbus_failover_limit=%d", variable.MaxFailoverLimit)) // people kill the source again and again
}

// startReplica makes a replica follow kingbus, as it would follow MySQL. It gets the list of all
// nodes, so that it moves to another one by itself. The short timeout is needed even on one machine: a
// connection that is opened while the node is killed can stay open, without a peer.
func (d *demo) startReplica(ctx context.Context, replica *mysqltest.Instance, node *kingbus) error {
	host, port, err := net.SplitHostPort(node.mysql)
	if err != nil {
		return err
	}
	failover := "SOURCE_RETRY_COUNT=86400"
	var list string
	if len(d.nodes) > 1 {
		failover = "SOURCE_RETRY_COUNT=2, SOURCE_CONNECTION_AUTO_FAILOVER=1"
		for _, k := range d.nodes {
			h, p, err := net.SplitHostPort(k.mysql)
			if err != nil {
				return err
			}
			// With equal weights, the replica stays where it is when a node comes back.
			list += fmt.Sprintf("DO asynchronous_connection_failover_add_source('', '%s', %s, '', 50); ", h, p)
		}
	}
	return replica.Exec(
		ctx,
		fmt.Sprintf(
			"SET PERSIST replica_net_timeout = 5; CHANGE REPLICATION SOURCE TO "+
				"SOURCE_HOST='%s', SOURCE_PORT=%s, SOURCE_USER='%s', SOURCE_PASSWORD='%s', "+
				"SOURCE_AUTO_POSITION=1, SOURCE_SSL=1, SOURCE_CONNECT_RETRY=1, %s, SOURCE_HEARTBEAT_PERIOD=1; "+
				"%sSTART REPLICA",
			host,
			port,
			replicaUser,
			d.password,
			failover,
			list,
		),
	)
}

// writeScripts writes scripts with which a user can look around. They know where the mysql client
// is, which may be a cache folder.
func (d *demo) writeScripts(ctx context.Context) error {
	for _, inst := range d.servers() {
		if err := os.Symlink(inst.ErrorLog, d.folder.File(inst.Name+".log")); err != nil {
			return err
		}
		if err := os.Symlink(filepath.Join(inst.Dir, "mysqld.pid"), d.folder.File(inst.Name+".pid")); err != nil {
			return err
		}
		mysql := inst.Tool(ctx, "mysql", "--socket="+inst.Socket, "--user=root")
		if err := d.folder.script(inst.Name, "", mysql.Args); err != nil {
			return err
		}
	}
	password := fmt.Sprintf("MYSQL_PWD=%s; export MYSQL_PWD\n", d.password)
	for _, k := range d.nodes {
		for _, command := range []string{"status", "console"} {
			words := []string{d.cfg.Kingbus, command, "--admin-listen", k.admin, "--data-dir", k.data}
			if err := d.folder.script(k.name+"-"+command, "", words); err != nil {
				return err
			}
		}
		host, port, err := net.SplitHostPort(k.mysql)
		if err != nil {
			return err
		}
		login := []string{"--host=" + host, "--port=" + port, "--user=" + replicaUser}
		if err := d.folder.script(k.name, password, d.source.Tool(ctx, "mysql", login...).Args); err != nil {
			return err
		}
		binlog := append(login, "--read-from-remote-server", "--verbose")
		if err := d.folder.script(
			k.name+"-binlog",
			password,
			d.source.Tool(ctx, "mysqlbinlog", binlog...).Args,
		); err != nil {
			return err
		}
	}
	return nil
}

// keepLogs copies the logs to a folder that close does not remove, and shows their last lines.
func (d *demo) keepLogs() {
	if d.folder.Folder == nil {
		return
	}
	type log struct{ name, path string }
	var logs []log
	for _, inst := range d.all {
		logs = append(logs, log{inst.Name + ".log", inst.ErrorLog})
	}
	for _, k := range d.nodes {
		logs = append(logs, log{k.name + ".log", k.log})
	}
	dir, err := os.MkdirTemp("", "kingbus-demo-logs-")
	if err != nil {
		d.view.notice("the logs could not be kept: %v", err)
		return
	}
	kept := 0
	for _, l := range logs {
		text, err := os.ReadFile(l.path)
		if err != nil {
			continue // never started
		}
		if err := os.WriteFile(filepath.Join(dir, l.name), text, 0o600); err != nil {
			d.view.notice("%s could not be kept: %v", l.name, err)
			continue
		}
		kept++
		d.view.line("\nThe end of %s:\n%s", l.name, indent(launch.Tail(l.path, 8)))
	}
	if kept == 0 {
		_ = os.Remove(dir)
		return
	}
	d.view.line("\nThe logs are kept in %s", dir)
}
