package failover

import (
	"slices"
	"testing"
	"time"

	"kingbus/internal/health"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestScheduler moves an event to a server whose configuration has event_scheduler = OFF.
func TestScheduler(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for _, name := range need.More(t, []string{"mariadb"}, []string{"mariadb", "mysql"}) {
		t.Run(name, func(t *testing.T) {
			if name == "mariadb" {
				x := strictMaria(t, mysqltest.MariaDB118)
				rig.Execute(t, x.source, "GRANT EVENT ON d.* TO app")
				moveEvent(t, x.c.AwaitLeader(), x.servers[0], x.servers[1], "app")
				return
			}
			n, one, two := managedPair(t)
			for _, inst := range []*mysqltest.Instance{one, two} {
				rig.Execute(t, inst, "SET sql_log_bin = 0; GRANT INSERT ON d.* TO manager")
			}
			moveEvent(t, n, one, two, "manager")
		})
	}
}

func moveEvent(t *testing.T, n *rig.Node, one, two *mysqltest.Instance, definer string) {
	runsAt := func(inst *mysqltest.Instance) {
		t.Helper()
		rig.AwaitValue(t, inst, "SELECT @@GLOBAL.read_only", "0")
		rig.Execute(t, inst, "DELETE FROM d.ticks")
		rig.AwaitValue(t, inst, "SELECT COUNT(*) > 0 FROM d.ticks WHERE server = @@server_id", "1")
	}
	c := checked{t: t, node: n}
	rig.Execute(t, one, "CREATE TABLE d.ticks (server BIGINT); CREATE DEFINER = "+definer+
		" EVENT d.tick ON SCHEDULE EVERY 1 SECOND DO INSERT INTO d.ticks VALUES (@@server_id)")
	c.remove("events_stopped", func(health.Finding) { rig.Execute(t, one, "SET GLOBAL event_scheduler = ON") })

	n.Insist("source", "switch", two.Name)
	runsAt(two)
	rig.AwaitValue(t, one, "SELECT COUNT(*) FROM information_schema.events WHERE status = 'ENABLED'", "0")
	two.Kill()
	rig.Restart(t, two)
	runsAt(two)

	rig.AwaitValue(t, one, "SELECT @@GLOBAL.event_scheduler", "ON") // no pause remains that could start it
	rig.Execute(t, one, "SET GLOBAL event_scheduler = OFF")
	two.Kill()
	n.Insist("source", "failover", "--force", "--despite", "loss")
	runsAt(one)

	rig.Execute(t, one, "SET GLOBAL event_scheduler = OFF")
	c.await([]string{"events_stopped"})
	if one.Server.Flavour.MariaDB() {
		return
	}

	// MySQL's default: the scheduler is on from the start, and its thread ends under super_read_only.
	rig.Execute(t, one, "SET PERSIST event_scheduler = ON")
	n.Stop()
	one.Kill()
	rig.Restart(t, one)
	rig.Pause(t.Context(), 2*time.Second) // the event becomes due
	n.Start()
	runsAt(one)
}

// awaitAlike waits until the check finds no difference between prepared servers.
func (u unprepared) awaitAlike() {
	u.Helper()
	wait.For(u.T, "servers without differences", rig.Paced(rig.CommandPause, func() error {
		r, err := checked{t: u.T, node: &rig.Node{Process: u.node}}.report()
		if err != nil {
			return err
		}
		found := health.Findings(slices.Concat(r.Warnings, r.Remarks))
		return wait.That(!found.Contains("other_variables", "other_installed", "installed_not_compared"),
			"%s", found.Line())
	}))
}
