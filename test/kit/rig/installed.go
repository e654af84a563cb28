package rig

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"testing"

	"kingbus/test/kit/child"
	"kingbus/test/kit/launch"
	"kingbus/test/kit/wait"
)

// NewInstalledCluster sets up three nodes with `kingbus init` and `kingbus join`, so all ports use TLS. Each
// node has a PrimaryListen. The cluster has no source yet.
func NewInstalledCluster(t *testing.T, dir string, initFlags ...string) *Cluster {
	t.Helper()
	return NewInstalledClusterWith(t, dir, nil, initFlags...)
}

// NewInstalledClusterWith also gives each node flags of its own, by name.
func NewInstalledClusterWith(t *testing.T, dir string, own map[string][]string, initFlags ...string) *Cluster {
	t.Helper()
	c := &Cluster{T: t, Dir: dir, Nodes: map[string]*Node{}}
	machines := []launch.Machine{c.machine("n1"), c.machine("n2"), c.machine("n3")}
	for i := range machines {
		machines[i].Flags = own[machines[i].Name]
	}
	if err := launch.Install(machines, initFlags...); err != nil {
		t.Fatal(err)
	}
	return c
}

// NewInstalledCluster sets up a node on each host that has a data directory in dataDirs. The nodes have the ports of
// the manual, and know each other by name: see StartResolvers.
func (h *Hosts) NewInstalledCluster(dir string, dataDirs map[string]string, initFlags ...string) *Cluster {
	h.t.Helper()
	c := &Cluster{T: h.t, Dir: dir, Nodes: map[string]*Node{}}
	var machines []launch.Machine
	for _, name := range slices.Sorted(maps.Keys(dataDirs)) {
		m := c.machine(name)
		m.MySQL, m.Primary, m.Admin, m.Peer = "0.0.0.0:3307", "0.0.0.0:3306", name+":8307", name+":8407"
		m.DataDir, m.Flags = dataDirs[name], []string{"--admin-listen=0.0.0.0:8307", "--peer-listen=0.0.0.0:8407"}
		n := c.Nodes[name]
		n.Host, n.Dir, n.MySQLPort, n.AdminPort = h.All[name], m.DataDir, 3307, 8307
		n.Listen, n.address, n.PrimaryListen = m.Peer, m.Peer, name+":3306"
		machines = append(machines, m)
	}
	if err := launch.Install(machines, initFlags...); err != nil {
		h.t.Fatal(err)
	}
	return c
}

// machine adds a node that is not installed yet.
func (c *Cluster) machine(name string) launch.Machine {
	c.T.Helper()
	local := func(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
	n := &Node{Process: newProcess(c.T, c.Dir, name), Listen: local(FreePort(c.T)), PrimaryListen: local(FreePort(c.T))}
	n.address, n.Config = n.Listen, filepath.Join(c.Dir, name+".etc", "kingbus.yaml")
	n.Args = []string{"serve", "--config", n.Config, "--shutdown-timeout", "2m"}
	c.Names, c.Nodes[name] = append(c.Names, name), n
	return launch.Machine{
		Name: name, Config: n.Config, DataDir: n.Dir,
		MySQL: local(n.MySQLPort), Admin: local(n.AdminPort), Peer: n.Listen, Primary: n.PrimaryListen,
		Run: func(input string, args ...string) (string, error) { return n.pipe(input, args...), nil },
		Start: func(transport *http.Transport, _ string) error {
			transport.DialContext = n.Host.Dial
			n.Client.Transport = transport
			n.Start()
			return nil
		},
	}
}

// pipe is Insist for a command with standard input. It returns only standard output.
func (n *Node) pipe(input string, args ...string) string {
	n.T.Helper()
	ctx, cancel := context.WithTimeout(n.T.Context(), wait.Limit())
	defer cancel()
	var out string
	wait.For(n.T, "kingbus "+args[0]+" on "+n.Name, Paced(CommandPause, func() (err error) {
		cmd := Command(ctx, n.T, append(args, "--config", n.Config)...)
		cmd = child.Through(n.Host.Through(), cmd)
		out, err = launch.Output(cmd, input)
		if args[0] == "init" || args[0] == "join" {
			n.Installing += fmt.Sprint(cmd.Stdout, cmd.Stderr) // Output has made them strings.Builders
		}
		return err
	}))
	return out
}
