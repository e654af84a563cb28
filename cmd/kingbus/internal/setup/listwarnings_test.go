package setup

import (
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/port/primaryproxy"
	"kingbus/test/kit/need"
)

func TestNetworkDoubts(t *testing.T) {
	need.NoRace(t)
	list := api.Connections{Nodes: []api.NodeConnections{
		{Connections: []primaryproxy.Connection{{Client: "10.0.1.7:1"}}},
		{Connections: []primaryproxy.Connection{{Client: "10.0.1.7:2"}, {Client: "[fd00::1]:3"}}},
	}}
	for value, want := range map[string]string{
		"10.0.1.0/24,fd00::/8": "", "10.0.1.7": ": fd00::1.", "10.9.0.0/16": ": 10.0.1.7, fd00::1.",
		"10.0.1.7,fd00::1,10.0.2.0": "10.0.2.0 is one address",
	} {
		networks, _ := input.ParseNetworks(value)
		got := strings.Join(networkDoubts(networks, list), "\n")
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", value, got, want)
		}
	}
}
