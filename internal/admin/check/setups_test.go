package check

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/health"
	"kingbus/internal/raftlog/cluster"
)

// TestSetups: each step that is left out fails only the goal Alike, and no healthy site does.
func TestSetups(t *testing.T) {
	type site = map[string]Machine
	for name, tc := range map[string]struct {
		change func(site)
		want   Answer
		codes  string
	}{
		"complete": {func(site) {}, Yes, ""},
		"no install": {
			func(s site) { s["db2"].Setup.Servers[0].Lacks = []string{"the handover"} }, No, "machine_incomplete",
		},
		"a losing line": {
			func(s site) { s["db2"].Setup.Servers[0].Overridden = []Overridden{{}} }, No, "option_overridden",
		},
		"a line from before the setup": {
			func(s site) { s["db2"].Setup.Servers[0].Overridden = []Overridden{{Needed: true}} }, Yes, "machine_hint",
		},
		"no prepare": {
			func(s site) { s["k3"].Setup.Servers = []Installed{{}} }, No, "machine_incomplete",
		},
		"no schedule":    {func(s site) { s["db2"].Setup.Timer = false }, No, "timer_missing"},
		"no join":        {func(s site) { delete(s, "db2") }, No, "machine_incomplete machine_unknown"},
		"no node remove": {func(s site) { s["silent"] = Machine{} }, Unknown, "machine_unknown"},
		"timers disabled": {func(s site) {
			s["r1"].Setup.Timer, s["db2"].Setup.Timer, s["db2"].Setup.Scheduled = false, false, true
		}, No, "timer_missing"},
		"timer declined": {func(s site) { s["db2"].Setup.Timer, s["db2"].Setup.NoTimer = false, true }, Yes, ""},
		"an own job":     {func(s site) { s["r1"].Setup.Timer, s["db2"].Setup.Timer = false, false }, Yes, ""},
		"a backup machine": {func(s site) {
			s["r1"].Setup.Timer, s["db2"].Setup.Timer, s["k3"].Setup.Timer = false, false, true
		}, Yes, ""},
		"an earlier release": {func(s site) {
			*s["db2"].Setup = Setup{Servers: []Installed{{Name: "db2", Earlier: true, Lacks: []string{"the handover"}}}}
		}, Yes, "machine_hint machine_hint"},
		"an older node": {func(s site) { s["db2"] = Machine{} }, Yes, "machine_unknown"},
		"no local node": {func(s site) { delete(s, "db2"); s["k4"] = s["k3"] }, Yes, "machine_unknown"},
		"only containers": {
			func(s site) { clear(s); s["k1"], s["silent"] = Machine{}, Machine{} }, Yes, "machine_unknown",
		},
	} {
		machines := site{"k3": {Setup: &Setup{}}}
		for _, host := range []string{"r1", "db2"} {
			machines[host] = Machine{Setup: &Setup{Timer: true, Servers: []Installed{{Name: host}}}}
		}
		tc.change(machines)
		c := Cluster{Servers: Servers{
			Source: Server{Name: "r1", Managed: true}, Replicas: []Server{{Name: "db2", Managed: true}},
			Machines: machines,
		}}
		for node := range maps.Keys(machines) {
			c.Members = append(c.Members, cluster.MemberStatus{Member: cluster.Member{Name: node}})
		}
		delete(machines, "silent")
		alike := func() (plain Report, _ Answer) {
			var f findings
			f.setups(c)
			plain = f.report(nil)
			return plain, plain.WithAlike().Only(goals(health.Alike)).Answer
		}
		plain, answer := alike()
		var codes []string
		for _, f := range plain.Remarks {
			codes = append(codes, f.ID)
		}
		slices.Sort(codes)
		if plain.Answer != Yes || len(plain.Warnings) > 0 || answer != tc.want || strings.Join(codes, " ") != tc.codes {
			t.Errorf("%s: alike is %s with %+v", name, answer, plain)
		}
		for _, f := range OfSetups(c.Servers) {
			c.Servers.Accepted = append(c.Servers.Accepted, f.Acceptance())
		}
		if _, answer := alike(); c.Servers.Accepted != nil && answer != Yes {
			t.Errorf("%s: alike is %s after the acceptance", name, answer)
		}
	}
}
