package main

import (
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
)

// TestHealth: the health of a node without a cluster is good, but it is not ready.
func TestHealth(t *testing.T) {
	d := serveNode(t, t.TempDir(), "--node-name", "n1", "--peer-listen", "127.0.0.1:0", "--peer-advertise",
		freeAddress(t), "--join")
	d.want(0, nil, "health")
	d.want(cli.ExitFailed, []string{"not ready", "kingbus node add"}, "health", "--ready")
	d.want(cli.ExitFailed, []string{"set primary-listen"}, "health", "--hold-address")
	d.stop()
	d.want(cli.ExitFailed, []string{"no kingbus node answers"}, "health")
}
