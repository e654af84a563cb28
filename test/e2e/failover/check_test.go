package failover

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/health"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// checked is a cluster whose operator follows `kingbus check`.
type checked struct {
	t       *testing.T
	node    *rig.Node
	secret  string
	servers []*mysqltest.Instance
}

// report runs the check, and compares its exit code with its answer.
func (c checked) report(args ...string) (r check.Report, err error) {
	out, ended := c.node.Run(append([]string{"check", "--json"}, args...)...)
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		return r, fmt.Errorf("%w: %s", errors.Join(ended, err), out)
	}
	code := 0
	if exit := (*exec.ExitError)(nil); errors.As(ended, &exit) {
		code = exit.ExitCode()
	}
	want := 0
	switch r.Answer {
	case check.No:
		want = 7
	case check.Unknown:
		want = 8
	}
	if code != want {
		c.t.Errorf("the answer is %s, and the exit code %d", r.Answer, code)
	}
	return r, nil
}

// await waits until the check names all of some findings at once, and returns its report.
func (c checked) await(ids []string, args ...string) (r check.Report) {
	c.t.Helper()
	wait.For(c.t, fmt.Sprint("the findings ", ids), rig.Paced(rig.CommandPause, func() (err error) {
		if r, err = c.report(args...); err != nil {
			return err
		}
		missing := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return findingIn(r, id) != nil })
		return wait.That(len(missing) == 0, "%v are not in %+v", missing, r)
	}))
	return r
}

func findingIn(r check.Report, id string) *health.Finding {
	for _, f := range slices.Concat(r.Obstacles, r.Warnings) {
		if f.ID == id {
			return &f
		}
	}
	return nil
}

// remove waits for a finding, runs fix, and waits until the finding is gone.
func (c checked) remove(id string, fix func(health.Finding)) {
	c.t.Helper()
	fix(*findingIn(c.await([]string{id}), id))
	wait.For(c.t, "the end of "+id, rig.Paced(rig.CommandPause, func() error {
		r, err := c.report()
		if err != nil {
			return err
		}
		return wait.That(findingIn(r, id) == nil, "%+v", r)
	}))
}

// asPrinted runs the statements and the command of a finding.
func (c checked) asPrinted(f health.Finding) {
	c.t.Helper()
	var server *mysqltest.Instance
	for _, inst := range c.servers {
		if f.Server == inst.Name || f.Server == inst.Addr() {
			server = inst
		}
	}
	if f.ID == "rpl_semi_sync_source_enabled" { // as f.Next says
		rig.AwaitValue(c.t, server, "SELECT variable_value > 0 FROM performance_schema.global_status "+
			"WHERE variable_name = 'Rpl_semi_sync_source_clients'", "1")
	}
	var answers []string
	switch {
	case strings.HasPrefix(f.Command, "kingbus user"):
		answers = []string{"--password-file", c.secret}
	case strings.HasPrefix(f.Command, "kingbus server prepare"):
		answers = []string{"--user=dba", "--password-file", c.secret, "--yes"}
	}
	f.Next = "" // its commands are alternatives
	rig.AdviceOf(c.t, f).Follow(c.node.Insisting(answers...), server)
}

// awaitYes waits until the node finds all goals reached, and warns only of the test's direct client.
func (c checked) awaitYes() {
	c.t.Helper()
	wait.For(c.t, "all goals on "+c.node.Name, rig.Paced(rig.CommandPause, func() error {
		r, err := c.report()
		if err != nil {
			return err
		}
		return wait.That(
			r.Answer == check.Yes && len(r.Goals) == len(health.Goals()) && len(r.Warnings) == 1 &&
				r.Warnings[0].ID == "direct_clients",
			"%+v",
			r,
		)
	}))
}

// TestCheck begins with a bare source and one node. It runs each fix that `kingbus check` prints, until
// all goals are reached. Then the source is killed, and the failover loses nothing.
func TestCheck(t *testing.T) {
	rig.Declare(t)
	dir := rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Persist: true, Args: []string{
		"--gtid-mode=OFF", "--enforce-gtid-consistency=OFF", "--sync-binlog=0", "--innodb-flush-log-at-trx-commit=2",
		"--binlog-row-image=MINIMAL",
	}})
	rep := mysqltest.Start(
		t,
		mysqltest.Options{Name: "db2", Persist: true, Args: []string{"--binlog-row-metadata=FULL"}},
	)
	cluster := rig.NewCluster(t, dir, src, 1, "--semi-sync=off")
	c := checked{t, cluster.Nodes["n1"], rig.PasswordFile(t, dir), []*mysqltest.Instance{src, rep}}

	ofSource := []string{
		"gtid_mode", "binlog_row_image", "sync_binlog", "innodb_flush_log_at_trx_commit", "semi_sync_plugin",
		"rpl_semi_sync_source_timeout", "rpl_semi_sync_source_enabled",
	}
	c.await(ofSource, src.Addr(), "--user=repl", "--password-file", c.secret) // it asks no node
	printed := slices.Concat([]string{"no_acknowledgements"}, ofSource,
		[]string{"failover_off", "no_cdc_account", "no_retention"})
	bare := c.await(append([]string{"not_managed", "no_replica", "no_reads", "few_nodes", "no_archive"}, printed...))
	for _, result := range bare.Goals {
		if result.Answer != check.No {
			t.Errorf("at the beginning: %+v", result)
		}
	}
	text, _ := c.node.Run("check", "--all", "--goal=no-loss,failover,recovery,cdc") // it ends with 7
	for _, id := range printed {
		f := findingIn(bare, id)
		rig.Wants(t, text, slices.Concat([]string{f.Text}, f.SQL, []string{f.Command})...)
		c.remove(id, c.asPrinted)
	}

	rig.Execute(t, src, fmt.Sprintf("SET sql_log_bin = 0; CREATE USER dba IDENTIFIED BY %q; "+
		"GRANT ALL ON *.* TO dba WITH GRANT OPTION", rig.Password))
	c.remove("not_managed", c.asPrinted)
	c.remove("no_replica", func(health.Finding) { rig.Manage(t, c.node, rep, c.secret) })
	ofReplica := []string{
		"not_innodb",
		"binlog_row_metadata",
		"sync_binlog",
		"innodb_flush_log_at_trx_commit",
		"replication",
		"semi_sync_plugin",
	} // the last one under super_read_only
	c.await(ofReplica)
	for _, id := range ofReplica {
		c.remove(id, c.asPrinted)
	}
	c.remove("few_nodes", func(health.Finding) {
		cluster.Add("n2", c.node)
		cluster.Add("n3", c.node)
	})
	c.remove("no_reads", func(health.Finding) {
		settings := append(rig.ReadsAccounts(t, dir, src), "--archive", "file://"+t.TempDir())
		for _, n := range cluster.Fit() {
			n.Stop()
			n.Args = append(n.Args, settings...)
			n.Start()
			n.Await("it is ready", func(s api.Status) bool { return s.Ready })
		}
	})

	ledger := rig.StartLedger(t, src, 1)
	ledger.AwaitConfirmed(t, 10)
	for _, n := range cluster.Fit() {
		checked{t: t, node: n}.awaitYes()
	}
	src.Kill()
	ledger.Stop()
	c.await([]string{"replaced", "not_inspected"})
	cluster.AwaitSource([]*mysqltest.Instance{rep})
	ledger.Check(t, rep)
}
