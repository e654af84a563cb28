package switchover

import (
	"testing"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/instance"
)

func TestNextCA(t *testing.T) {
	const ours, moved, stays = "/a/" + mysqlctl.ClusterCAFile, "/b/" + mysqlctl.ClusterCAFile, "stays"
	ready, unknown := fleet.CAPlan{File: roster.CAFile{Path: ours}}, fleet.CAPlan{Unknown: true}
	for name, c := range map[string]struct {
		plan          fleet.CAPlan
		has           string
		fails, trying bool
		want          string
	}{
		"installed":           {plan: ready, want: ours},
		"on":                  {plan: ready, has: ours, want: stays},
		"another path":        {plan: ready, has: moved, want: ours},
		"not installed":       {want: stays},
		"a node is silent":    {plan: unknown, has: ours, want: stays},
		"not with it silent":  {plan: unknown, want: stays},
		"a new CA or node":    {has: ours, fails: true},
		"the file is missing": {plan: ready, has: ours, fails: true, trying: true},
		"an impostor":         {plan: ready, has: ours, fails: true, want: stays},
		"the operator's CA":   {plan: ready, has: "/own.pem", want: stays},
		"without a plan, too": {has: "/own.pem", fails: true, want: stays},
	} {
		st := instance.State{Channel: instance.Channel{"Source_SSL_CA_File": c.has, "Replica_IO_Running": "Yes"}}
		if c.fails {
			st.Channel["Replica_IO_Running"], st.Channel["Last_IO_Errno"] = "Connecting", "2026"
		}
		got, due := nextCA(c.plan, st, c.trying)
		if !due {
			got = stays
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
