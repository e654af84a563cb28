package failover

import (
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/health"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestLeftBehind: the warnings about a replica outlast its promotion, and end with their repair.
func TestLeftBehind(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	n, one, two := managedPair(t)
	c := checked{t: t, node: n}
	const event = "DEFINER = root@localhost EVENT "
	rig.Execute(t, one, "CREATE "+event+"d.tick ON SCHEDULE EVERY 1 DAY DO DO 0; "+
		"CREATE "+event+"d.off ON SCHEDULE EVERY 1 DAY DISABLE DO DO 0; SET GLOBAL max_connections = 777")
	c.await([]string{"events_stay_disabled", "lower_limits"})
	left := func(want ...string) {
		t.Helper()
		wait.For(t, "the findings of the new source", rig.Paced(rig.CommandPause, func() error {
			r, err := c.report()
			var got []string
			for _, f := range r.Warnings {
				_, names, _ := strings.Cut(f.Text, ": ")
				if f.ID == health.LeftBehind && f.Server == two.Name {
					got = append(got, names)
				}
			}
			return wait.That(err == nil && strings.Join(got, "; ") == strings.Join(want, "; "), "%v, %+v", err, r)
		}))
	}
	if out, err := n.Run("source", "switch", two.Name); !strings.Contains(fmt.Sprint(out, err), "have not moved") {
		t.Fatalf("the switchover has not reported the event: %s, %v", out, err)
	}
	left("`d`.`tick`", "max_connections (was '777')")
	rig.Execute(t, two, "ALTER "+event+"d.tick ENABLE; SET GLOBAL max_connections = 777")
	left()
}
