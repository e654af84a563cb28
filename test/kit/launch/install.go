package launch

import (
	"net"
	"net/http"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/variable"
)

// Machine is a node that Install sets up. Its host is that of Peer.
type Machine struct {
	Name    string
	Config  string // the settings file to write
	DataDir string
	Flags   []string // more flags for its init or join

	MySQL, Admin, Peer, Primary string // host:port

	// Run runs a command with --config and standard input, and returns its standard output.
	Run func(input string, args ...string) (string, error)
	// Start starts `kingbus serve --config`. It gets what a client of the node's HTTP API needs.
	Start func(transport *http.Transport, tokenFile string) error
}

// Install creates a cluster with `kingbus init` on the first machine, and `kingbus join` on the others. The
// caller must stop the started nodes, even after an error.
func Install(machines []Machine, initFlags ...string) error {
	first := machines[0]
	if host, _, _ := net.SplitHostPort(first.Primary); first.Primary != "" && !variable.IsLoopback(host) {
		initFlags = append([]string{"--primary-networks=all"}, initFlags...)
	}
	if err := first.install("", append([]string{"init"}, initFlags...)...); err != nil {
		return err
	}
	for _, m := range machines[1:] {
		token, err := first.Run("", "node", "token")
		if err != nil {
			return err
		}
		if err := m.install(token, "join", first.Admin); err != nil {
			return err
		}
	}
	return nil
}

// install runs init or join. Without systemd, the first run writes the files, and the second needs the
// running node.
func (m Machine) install(token string, args ...string) error {
	host, _, err := net.SplitHostPort(m.Peer)
	if err != nil {
		return err
	}
	args = append(args, "--no-start", "--host", host, "--node-name", m.Name, "--data-dir", m.DataDir,
		"--mysql-listen", m.MySQL, "--admin-listen", m.Admin, "--peer-listen", m.Peer, "--primary-listen", m.Primary)
	args = append(args, m.Flags...)
	if _, err := m.Run(token, args...); err != nil {
		return err
	}
	cfg, err := config.Load(config.Input{File: m.Config})
	if err != nil {
		return err
	}
	trust, err := wire.LoadClientTLS(wire.TLSFiles{CA: cfg.CA.Cert})
	if err != nil {
		return err
	}
	if err := m.Start(&http.Transport{TLSClientConfig: trust}, cfg.Admin.TokenFile); err != nil {
		return err
	}
	_, err = m.Run("", args...)
	return err
}
