package repair

import (
	"slices"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/failover/mysqlctl"
)

// TestScheduleStep: ssh needs the host of a server, and not its name. The timers name no servers.
func TestScheduleStep(t *testing.T) {
	var got []string
	siteSteps{
		m: &newMachine{Setup: &cli.Setup{}}, here: "db1",
		source:   mysqlctl.Server{Name: "main", Host: "db1", Port: 3306},
		replicas: []mysqlctl.Server{{Name: "spare", Host: "r1", Port: 3310}},
		add:      func(_, _ string, commands ...string) { got = commands },
	}.rebuildReplicas()
	if want := []string{
		"kingbus backup schedule --compare",
		"ssh r1 kingbus backup schedule --compare --now",
	}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestCAStep: each managed server that has survived gets the new CA, also the source.
func TestCAStep(t *testing.T) {
	for name, want := range map[string][]string{
		"main": {"db1: kingbus server install", "r1: kingbus server install"},
		"":     {"r1: kingbus server install"},
	} {
		var got []string
		siteSteps{
			source:   mysqlctl.Server{Name: name, Host: "db1"},
			replicas: []mysqlctl.Server{{Name: "spare", Host: "r1"}},
			add:      func(_, host string, commands ...string) { got = append(got, host+": "+commands[0]) },
		}.installCA()
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
