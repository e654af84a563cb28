package monitor

import (
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/need"
)

func TestHoldInShortStatus(t *testing.T) {
	need.NoRace(t)
	st := api.Status{Cluster: api.Cluster{Format: 8}, Upgrade: &api.Upgrade{Held: true}}
	if got := shortStatus(st, api.Topology{}, 100); !strings.Contains(got, "HELD at data format 8") {
		t.Error(got)
	}
}
