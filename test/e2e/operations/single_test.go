package operations

import (
	"cmp"
	"flag"
	"fmt"
	"regexp"
	"sync"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

var (
	cases = flag.String("cases", "", `run the single faults whose "ROLE: FAULT" matches this regular expression`)
	sites = flag.Int("sites", 3, "largest number of installations that share the single faults")
)

// usualCases run in CI.
const usualCases = "^(source: power dip with the leader|leader: own disk hangs)$"

// casesPerSite is the least number of cases for which another installation saves time.
const casesPerSite = 4

// TestSingleFaults runs the faults of each layout, of power_test.go and of syncs_test.go, and prints the outcomes.
func TestSingleFaults(t *testing.T) {
	need.NoRace(t)
	need.Servers(t)
	needDisks(t)
	t.Parallel()
	wanted, err := regexp.Compile(cmp.Or(*cases, need.More(t, usualCases, ".")))
	must(t, err)
	flavours := []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118}
	for _, flavour := range need.More(t, flavours[:1], flavours) {
		t.Run(string(flavour), func(t *testing.T) { runTable(t, flavour, wanted) })
	}
	if need.More(t, false, true) {
		t.Run("power", func(t *testing.T) { runPowerLosses(t, wanted) })
	}
	if rounds := cmp.Or(*syncsRounds, need.More(t, 0, 2*len(syncsFaults))); rounds > 0 {
		t.Run("syncs", func(t *testing.T) { runSourceSyncs(t, regexp.MustCompile(*cases), rounds) })
	}
}

func runTable(t *testing.T, flavour mysqltest.Flavour, wanted *regexp.Regexp) {
	var outcomes []*outcome
	for _, l := range []layout{threeMachines, fiveMachines, busyMachines()} {
		outcomes = append(outcomes, runLayout(t, flavour, l, wanted)...)
	}
	if outcomes == nil {
		t.Fatalf(`%q matches no case such as "leader: disk hangs"`, wanted)
	}
	table := tableHead
	for _, o := range outcomes {
		if !o.began.IsZero() {
			table += "\n" + o.row()
		}
	}
	t.Logf("single faults with %s:\n%s", flavour, table)
}

func runLayout(t *testing.T, flavour mysqltest.Flavour, l layout, wanted *regexp.Regexp) (outcomes []*outcome) {
	for _, h := range l.hazards {
		for _, at := range h.roles {
			if s := (single{h, at}); wanted.MatchString(s.String()) {
				outcomes = append(outcomes, &outcome{single: s})
			}
		}
	}
	queue := make(chan *outcome, len(outcomes))
	for _, o := range outcomes {
		queue <- o
	}
	close(queue)
	var running sync.WaitGroup
	for i := range max(1, min(*sites, len(outcomes)/casesPerSite)) {
		running.Go(func() { runCases(t, fmt.Sprint(l.name, i+1), flavour, l, queue) })
	}
	running.Wait()
	return outcomes
}

// runCases runs cases until the queue is empty. If a case leaves the site broken, the next one gets a new site.
func runCases(t *testing.T, name string, flavour mysqltest.Flavour, l layout, queue <-chan *outcome) {
	for n, installed := 1, true; installed && len(queue) > 0; n++ {
		installed = false
		t.Run(fmt.Sprint(name, ".", n), func(t *testing.T) {
			if l.needs != nil {
				l.needs(t)
			}
			x := newSite(t, flavour, l)
			installed = true
			for o := range queue {
				(&trial{site: x, outcome: o}).run()
			}
			if *cases == "" && need.More(t, true, false) { // the soak has all power losses
				x.losePower(&powerCase{flavour: flavour, victim: replica, syncs: fullSyncs})
				x.useSourceSyncs().run(syncsFaults[0])
			}
			t.Logf("both servers have all %d confirmed commits", x.shop.Count())
		})
	}
}
