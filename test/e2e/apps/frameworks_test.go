package apps

import (
	"fmt"
	"strings"
	"testing"
	"text/tabwriter"

	"kingbus/test/kit/apptest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

// TestFrameworks: applications that repeat a transaction after an error store it exactly once, through switchovers
// and as many restarts of a node.
func TestFrameworks(t *testing.T) {
	need.NoRace(t)
	for _, flavour := range need.More(t, nil, []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118}) {
		t.Run(string(flavour), func(t *testing.T) {
			rig.Declare(t)
			s := apptest.NewSite(t, flavour)
			payers := s.StartPayers()
			actions := []struct {
				name   string
				run    func()
				errors map[string]int
			}{
				{"switchover", s.SwitchOver, map[string]int{}},
				{"restart", func() { restartBusiest(s) }, map[string]int{}},
			}
			for i := range *switchovers {
				for _, a := range actions {
					a.run()
					payers.AwaitProgress()
					errors := payers.Errors()
					t.Logf("errors in %s %d: %v", a.name, i+1, errors)
					for client, n := range errors {
						a.errors[client] += n
					}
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
			t.Logf("%d switchovers and %[1]d restarts:\n%s", *switchovers, &text)
		})
	}
}

// restartBusiest restarts the node that forwards the most connections, because HAProxy may send none to the others.
func restartBusiest(s *apptest.Site) {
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
	busiest.Stop()
	busiest.Start()
	s.AwaitReady("after a restart")
}
