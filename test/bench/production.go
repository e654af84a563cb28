package bench

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"kingbus/test/kit/child"
	"kingbus/test/kit/launch"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/zones"
)

// This file runs the commands of docs/production.md.

// startProduction creates a cluster of three nodes. The caller must discard it, even after an error.
func (b *bench) startProduction(ctx context.Context) (cluster, error) {
	b.production = true
	var c cluster
	var machines []launch.Machine
	for i := range 3 {
		k, err := b.newNode(fmt.Sprintf("n%d", i+1))
		if err != nil {
			return nil, err
		}
		c = append(c, k)
		m, err := k.machine(ctx, b.region.Zone(i))
		if err != nil {
			return c, err
		}
		machines = append(machines, m)
	}
	first, archive := c[0], b.newDir("archive")
	if err := os.MkdirAll(archive, 0o700); err != nil {
		return c, err
	}
	if err := launch.Install(machines, "--archive=file://"+archive, "--reads", "--failover=auto"); err != nil {
		return c, err
	}
	_, err := first.run(ctx, "", "config", "set", "rejoin=rewind", "failover-limit=3", "inject-empty=true")
	if err != nil {
		return c, err
	}
	_, err = first.run(ctx, b.password, "user", "add", account, "--password-file=-", "--require-tls=false",
		"--privileges=replication slave,replication client,select,reload")
	return c, err
}

// machine prepares the node for init or join in a zone, which may be nil.
func (k *kingbus) machine(ctx context.Context, z *zones.Zone) (m launch.Machine, err error) {
	k.zone = z
	for _, address := range []*string{&k.mysql, &k.admin, &k.peer, &k.primary} {
		if *address, err = freeAddress(z); err != nil {
			return m, err
		}
	}
	k.settings = filepath.Join(k.dir, "kingbus.yaml")
	return launch.Machine{
		Name: k.name, Config: k.settings, DataDir: filepath.Join(k.dir, "data"),
		MySQL: k.mysql, Admin: k.admin, Peer: k.peer, Primary: k.primary,
		Run: func(input string, args ...string) (string, error) { return k.run(ctx, input, args...) },
		Start: func(transport *http.Transport, tokenFile string) error {
			transport.DialContext = z.Dial
			k.transport, k.tokenFile = transport, tokenFile
			return k.start("")
		},
	}, os.MkdirAll(k.dir, 0o700)
}

// run runs a command at the node, and returns its output.
func (k *kingbus) run(ctx context.Context, input string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*startWait)
	defer cancel()
	return launch.Output(child.Through(k.zone.Through(), k.command(ctx, args...)), input)
}

// prepare runs `kingbus server prepare`. The first server is the source, and the others are its replicas.
func (c cluster) prepare(ctx context.Context, servers ...*mysqltest.Instance) error {
	password := c[0].b.password
	args := []string{"server", "prepare", "--user=dba", "--password-file=-", "--yes", "--confirm-gtids"}
	for _, inst := range servers {
		err := inst.Exec(ctx, "SET sql_log_bin = 0; CREATE USER dba IDENTIFIED BY '"+password+"' REQUIRE SSL; "+
			"GRANT ALL ON *.* TO dba WITH GRANT OPTION")
		if err != nil {
			return err
		}
		args = append(args, inst.Name+"="+inst.Addr())
	}
	_, err := c[0].run(ctx, password, args...)
	return err
}

// readAppliers returns the settings for fast appliers that prepare has given to a server, as options of
// mysqld. The result is not nil. It lacks the commit order, which Group Replication must preserve.
func readAppliers(ctx context.Context, inst *mysqltest.Instance) ([]string, error) {
	rows, err := inst.Query(ctx, "SELECT variable_name, variable_value FROM performance_schema.persisted_variables "+
		"WHERE variable_name REGEXP '^(replica_|sync_relay_log|binlog_transaction_dependency|binlog_group_commit)' "+
		"AND variable_name NOT IN ('replica_preserve_commit_order', 'replica_net_timeout')")
	options := []string{}
	for _, row := range rows {
		options = append(options, "--"+row[0]+"="+row[1])
	}
	return options, err
}

// applierOptions returns the options that give a reference the same appliers as the servers of kingbus. If
// this run has not prepared any servers yet, it does so.
func (b *bench) applierOptions(ctx context.Context) ([]string, error) {
	if b.appliers != nil {
		return b.appliers, nil
	}
	measured := b.production
	err := b.withTrio(ctx, (*trio).startKingbus, func(*trio) error { return nil })
	b.production = measured
	return b.appliers, err
}
