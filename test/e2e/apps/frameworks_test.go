package apps

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"kingbus/test/kit/apptest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
)

var longestStall = flag.Duration("stall", 5*time.Second, "longest stall of a process during planned work")

// TestFrameworks: applications that repeat a transaction after an error store it exactly once, through switchovers
// and as many restarts of a node, although one process stalls during each of them.
func TestFrameworks(t *testing.T) {
	need.NoRace(t)
	for _, flavour := range need.More(t, nil, []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118}) {
		t.Run(string(flavour), func(t *testing.T) {
			rig.Declare(t)
			random := seed.Rand(t)
			s := apptest.NewSite(t, flavour)
			// Otherwise, the longer stalls of the source end in a failover, which is no planned work.
			s.Node.Insist("config", "set", fmt.Sprint("failover-delay=", 2**longestStall))
			payers := s.StartPayers()
			var failed int
			var busiest *rig.Node
			actions := []*action{
				{name: "switchover", run: func() { failed += s.SwitchOver() }, errors: map[string]int{}},
				{name: "restart", run: func() { restart(s, busiest) }, errors: map[string]int{}},
			}
			for i := range *switchovers {
				for _, a := range actions {
					busiest = busiestNode(s)
					stall := a.runStalled(random, payers)
					payers.AwaitProgress()
					errors := payers.Errors()
					t.Logf("errors in %s %d, with %s: %v", a.name, i+1, stall, errors)
					for client, n := range errors {
						a.errors[client] += n
					}
					payers.CheckOnce()
					s.AwaitReady("a stall")
				}
			}
			payments := payers.Finish()
			s.CompareServers()

			var text strings.Builder
			table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
			fmt.Fprintln(table, "client\tpayments\terrors per switchover\terrors per restart")
			for _, client := range payers.Clients {
				fmt.Fprintf(table, "%s\t%d", client, payments[client])
				for _, a := range actions {
					fmt.Fprintf(table, "\t%.2f", float64(a.errors[client])/float64(*switchovers))
				}
				fmt.Fprintln(table)
			}
			_ = table.Flush() // a Builder cannot fail
			t.Logf("%d switchovers, %d more that were refused or cancelled, and %[1]d restarts:\n%[3]s",
				*switchovers, failed, &text)
		})
	}
}

// An action is one kind of planned work.
type action struct {
	name     string
	run      func()
	errors   map[string]int // by client
	shortest time.Duration  // of all runs so far
}

// runStalled runs the action, stalls a random process at a random moment of it, and describes that stall.
func (a *action) runStalled(random *rand.Rand, payers *apptest.Payers) string {
	victims := payers.Victims()
	victim := victims[random.IntN(len(victims))]
	after := time.Duration(random.Float64() * float64(a.shortest)).Round(time.Millisecond)
	length := time.Duration(random.Float64() * float64(*longestStall)).Round(time.Millisecond)
	var stall sync.WaitGroup
	defer stall.Wait()
	if length > 0 {
		stall.Go(func() {
			time.Sleep(after)
			victim.Stall(length)
		})
	}
	began := time.Now()
	a.run()
	if took := time.Since(began); a.shortest == 0 || took < a.shortest {
		a.shortest = took
	}
	return fmt.Sprintf("a stall of %v in %s after %v", length, victim.Name, after)
}

// busiestNode returns the node that forwards the most connections. HAProxy may send none to the others.
func busiestNode(s *apptest.Site) *rig.Node {
	busiest, most := s.Node, 0
	for _, n := range s.Nodes {
		status, err := n.Status()
		if err != nil {
			s.T.Fatal(err)
		}
		if status.Port.Connections > most {
			busiest, most = n, status.Port.Connections
		}
	}
	return busiest
}

func restart(s *apptest.Site, n *rig.Node) {
	n.Stop()
	n.Start()
	s.AwaitReady("a restart")
}
