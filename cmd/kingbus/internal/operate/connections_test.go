package operate

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/port/primaryproxy"
)

func TestWriteConnections(t *testing.T) {
	now := time.Now()
	list := api.Connections{Now: now, Nodes: []api.NodeConnections{
		{Node: "k1", Listens: true, Matching: 3, Doubt: "NAT", Connections: []primaryproxy.Connection{
			{Client: "10.0.1.7:5000", SeenAs: "k1\x1b:41000", Since: now.Add(-time.Minute), Outside: true},
		}},
		{Node: "k2", Error: "it is down"},
	}}
	var out strings.Builder
	if err := writeConnections(&out, list); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"10.0.1.7:5000", ":41000", "outside primary-networks", "k1 has 2 more", "because NAT",
	} {
		if !strings.Contains(out.String(), want) || strings.Contains(out.String(), "\x1b") {
			t.Errorf("want %q in\n%s", want, &out)
		}
	}
	if err := Unlisted(list); err == nil || !strings.Contains(err.Error(), "k2: it is down") {
		t.Errorf("an incomplete list gives the error %v", err)
	}
}
