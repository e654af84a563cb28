package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"kingbus/test/kit/mysqltest"
)

// This file has the two set-ups with MariaDB: kingbus, and Galera.

// mariaDBProduction are the settings of docs/mariadb.md that launchDurable does not have.
var mariaDBProduction = []string{
	"--slave-parallel-threads=16", "--max-connect-errors=1000000", "--read-only=ON",
	"--rpl-semi-sync-master-enabled=ON", "--rpl-semi-sync-master-timeout=4294967295",
	"--rpl-semi-sync-master-wait-point=AFTER_SYNC", "--rpl-semi-sync-master-wait-no-slave=ON",
	"--skip-slave-start", "--init-slave=/*kingbus-starts*/",
}

// startKingbusOnMariaDB makes the set-up of docs/production.md, with the leader in the source's zone.
func (t *trio) startKingbusOnMariaDB(ctx context.Context) error {
	var servers errgroup.Group
	servers.Go(func() error { return t.launchMariaDB(ctx) })
	if err := t.protect(ctx, &servers); err != nil {
		return err
	}
	return t.lead(ctx, 0)
}

// launchMariaDB starts a source with the tables, and its replicas. args are options of all servers.
func (t *trio) launchMariaDB(ctx context.Context, args ...string) error {
	err := t.launch(ctx, func(int) mysqltest.Options {
		return mysqltest.Options{Flavour: mysqltest.MariaDB118, Args: slices.Concat(mariaDBProduction, args)}
	})
	if err != nil {
		return err
	}
	// Nobody acknowledges yet.
	if err := t.execAtAll(ctx, "SET GLOBAL rpl_semi_sync_master_enabled = OFF"); err != nil {
		return err
	}
	source := t.servers[0]
	err = source.Exec(ctx, appSchema)
	for _, inst := range t.servers[1:] {
		err = errors.Join(err, inst.Exec(ctx, fmt.Sprintf("CHANGE MASTER TO MASTER_HOST = '%s', MASTER_PORT = %d, "+
			"MASTER_USER = '%s', MASTER_PASSWORD = '%s', MASTER_USE_GTID = slave_pos; START SLAVE",
			source.Host, source.Port, account, t.b.password)))
	}
	if err != nil {
		return err
	}
	if err := t.catchUp(ctx); err != nil {
		return err
	}
	// kingbus sees the configuration of a MariaDB only in variables that nobody has set since the start.
	var g errgroup.Group
	for _, inst := range t.servers {
		g.Go(func() error { return inst.Restart(ctx) })
	}
	return g.Wait()
}

// startGalera starts Galera with TLS. As on the other sides, each server has 16 appliers, and a server that falls
// behind does not slow the commits down.
func (t *trio) startGalera(ctx context.Context) (err error) {
	g := mysqltest.Galera{Dir: t.b.newDir("galera"), TLS: true, Provider: []string{
		"gcs.fc_limit=1000000",
		"evs.send_window=512", "evs.user_send_window=512", // by default, only a few messages are on their way at once
	}}
	for i := range zoneCount {
		g.Nodes = append(g.Nodes, durable(t.place(i, mysqltest.Options{
			Flavour: mysqltest.MariaDB118, Args: []string{"--wsrep-slave-threads=16", "--innodb-autoinc-lock-mode=2"},
		})))
	}
	if err := os.Mkdir(g.Dir, 0o700); err != nil {
		return err
	}
	if t.servers, err = g.Launch(ctx); err != nil {
		return err
	}
	t.galera = true
	first := t.servers[0]
	state, err := first.QueryValue(ctx, "SELECT CONCAT(variable_value, ' nodes; ', @@wsrep_provider_options) "+
		"FROM information_schema.global_status WHERE variable_name = 'wsrep_cluster_size'")
	if err != nil {
		return err
	}
	if !strings.HasPrefix(state, "3 nodes") || !strings.Contains(state, "socket.ssl = YES") {
		return fmt.Errorf("want three nodes of Galera with TLS, got %s", state)
	}
	if err := errors.Join(t.b.createAccounts(ctx, first), first.Exec(ctx, appSchema)); err != nil {
		return err
	}
	return t.catchUp(ctx)
}

// catchUpMariaDB waits until the other servers have committed the transactions of the first one.
func (t *trio) catchUpMariaDB(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	// The replicas write a binlog, too. All transactions have one GTID domain.
	query := "SELECT SUBSTRING_INDEX(@@gtid_binlog_pos, '-', -1)"
	if t.galera {
		query = "SELECT variable_value FROM information_schema.global_status " +
			"WHERE variable_name = 'wsrep_last_committed'"
	}
	text, err := t.servers[0].QueryValue(ctx, query)
	if err != nil {
		return err
	}
	last, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return fmt.Errorf("%s: %w", query, err)
	}
	for _, inst := range t.servers[1:] {
		_, err := inst.Await(ctx, query, func(rows [][]string) bool {
			n, err := strconv.ParseUint(rows[0][0], 10, 64)
			return err == nil && n >= last
		})
		if err != nil {
			return fmt.Errorf("wait for transaction %d: %w", last, err)
		}
	}
	return nil
}
