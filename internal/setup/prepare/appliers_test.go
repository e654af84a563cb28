package prepare

import (
	"strings"
	"testing"

	"kingbus/test/kit/instancetest"
)

// TestAppliers: a plan replaces only defaults, and keeps the order of commits.
func TestAppliers(t *testing.T) {
	const (
		mysql = "replica_parallel_workers=4 replica_preserve_commit_order=ON "
		old   = mysql + tracking + "=COMMIT_ORDER transaction_write_set_extraction=XXHASH64"
		relay = "max_relay_log_size=0 relay_log_purge=ON max_binlog_size=1073741824"
		maria = "version=11.8.9-MariaDB persisted_globals_load slave_parallel_threads=0 slave_parallel_workers=0 " +
			"slave_parallel_mode=optimistic gtid_domain_id=0"
	)
	for _, c := range []struct{ both, replica, chosen, want string }{
		{mysql, "", "", "SET PERSIST replica_parallel_workers = 16"},
		{mysql, "", "slave_parallel_workers", ""},
		{mysql, "replica_parallel_workers=2", "", ""},
		{old, "", mysqlWorkers, "SET PERSIST " + tracking + " = 'WRITESET'"},
		{old, "replica_preserve_commit_order=OFF", "", ""},
		{relay, "", "", ""}, // a persisted max_relay_log_size can deadlock the start of a replica
		{maria, "", "", "STOP SLAVE; SET GLOBAL slave_parallel_threads = 16; START SLAVE"},
		{maria, "", mariaWorkers, ""},
		{maria, "gtid_domain_id=2", "", ""},
		{maria, "slave_transaction_retries=0", "", ""},
		{maria, "rpl_semi_sync_slave_enabled=ON", "", ""},
	} {
		p := pair()
		for i, variables := range []string{c.both, c.both + " " + c.replica} {
			s := p.servers[i]
			(&instancetest.Server{Variables: s.Variables}).Set(variables)
			s.Version, s.chosen = s.Variables["version"], []string{c.chosen}
		}
		p.planAppliers(p.servers[1])
		var got []string
		for _, step := range p.Steps {
			got = append(got, step.SQL...)
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// TestAppliersOfUnnamedServers: a later run names only a new server. An earlier replica may not keep the order.
func TestAppliersOfUnnamedServers(t *testing.T) {
	p := pair()
	for _, s := range p.servers {
		(&instancetest.Server{Variables: s.Variables}).Set(tracking + "=COMMIT_ORDER " +
			"transaction_write_set_extraction=XXHASH64 replica_preserve_commit_order=ON")
	}
	p.partial = true
	p.planAppliers(p.source())
	for _, step := range p.Steps {
		if strings.Contains(step.SQL[0], tracking) {
			t.Errorf("got %q", step.SQL)
		}
	}
}
