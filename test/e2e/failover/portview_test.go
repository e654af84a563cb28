package failover

import (
	"encoding/json"
	"strings"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// visible: another node lists a connection as the source shows it, and primary-networks keeps new ones out.
func (x *port) visible() {
	t, other := x.t, x.c.Nodes["n2"]
	c, err := wire.Dial(t.Context(), wire.ClientConfig{
		Address: x.node.Primary(), User: "app", Password: []byte("app"), TLSMode: wire.TLSPreferred,
		ConnectTimeout: wait.Limit(), ReadTimeout: wait.Limit(),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	rig.Wants(t, x.node.Insist("config", "set", "primary-networks=10.0.1.0/24, 10.0.2.7"),
		"connected applications are outside primary-networks")
	if x.exec("DO 1") == nil {
		t.Error("a client outside primary-networks has got a connection")
	}
	res, err := c.Query(t.Context(), "SELECT host FROM information_schema.processlist WHERE id = CONNECTION_ID()")
	if err != nil {
		t.Fatalf("an open connection after a change of primary-networks: %v", err)
	}
	var list api.Connections
	out := other.Insist("source", "connections", "--json", "--address", string(res.Rows[0][0]))
	if err := json.Unmarshal([]byte(out), &list); err != nil || len(list.Nodes) != 3 || list.Nodes[0].Matching != 1 {
		t.Fatalf("the connection from %s: %v\n%s", res.Rows[0][0], err, out)
	}
	if got := list.Nodes[0].Connections[0]; got.Client != c.Conn().NetConn().LocalAddr().String() || !got.Outside {
		t.Errorf("got %+v", got)
	}
	if out := x.node.Insist("status"); !strings.Contains(out, "open to 10.0.1.0/24,10.0.2.7/32") ||
		!strings.Contains(out, "1 network_not_allowed") {
		t.Errorf("the status lacks the port:\n%s", out)
	}
	t.Log(other.Insist("source", "connections"))
	other.Await("the networks", func(s api.Status) bool { return s.Port.Networks != "" })
	x.node.Insist("config", "set", "primary-networks=")
	x.must("DO 1")
	other.Await("no networks", func(s api.Status) bool { return s.Port.Networks == "" })
	if x.maria {
		rig.Execute(t, x.db, "SET GLOBAL proxy_protocol_networks = '10.0.9.0/24, 127.0.0.0/8'")
		out, _ = other.Run("check", "--all") // it fails for other goals
		if !strings.Contains(out, "includes the nodes at 127.0.0.1") {
			t.Errorf("check does not name proxy_protocol_networks:\n%s", out)
		}
		rig.Execute(t, x.db, "SET GLOBAL proxy_protocol_networks = ''")
	}
}

// lowQuota: no node claims that nothing is lost while a port cannot check. The port of n2 has had no client.
func (x *port) lowQuota() {
	const quota = "ALTER USER repl WITH MAX_USER_CONNECTIONS "
	usual, other := x.node, x.c.Nodes["n2"]
	rig.Execute(x.t, x.db, quota+"19")
	x.node = other
	x.must("DO 1")
	x.node = usual
	usual.Await("the doubt", func(s api.Status) bool {
		loss := s.Verdict.Loss
		return loss.Code == verdict.LossUnknown && strings.Contains(loss.Text, "max_user_connections")
	})
	out, err := usual.Run("check", "--all", "--goal", "no-loss")
	if err == nil || !strings.Contains(out, "node n2: primary-listen") {
		x.t.Errorf("check: %v\n%s", err, out)
	}
	rig.Execute(x.t, x.db, quota+"20")
	x.awaitSafe()
	rig.Execute(x.t, x.db, quota+"0")
}
