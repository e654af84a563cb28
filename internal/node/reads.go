package node

import (
	"context"
	"errors"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/replication/readproxy"
)

// newReads returns the part that forwards reads to a MySQL server.
func (n *Node) newReads() *readproxy.Backend {
	return readproxy.New(readproxy.Config{
		Address: n.readsAddress, Login: n.logins.ReadsLogin, Max: n.cfg.Reads.Connections,
		Log:    n.log.With("part", "reads"),
		Dialer: n.dialer, Source: func() map[string]string { return n.stream.SourceVariables() },
		Unreadable: fleet.NewGate(n.servers).Unreadable, NoShared: n.cfg.Reads.User == "", CutOff: n.cutOff,
	})
}

// readsAddress returns the address of the present read server: the server in the settings, or the
// source.
func (n *Node) readsAddress() (string, error) {
	f := n.following.Load()
	switch from := n.variables.Values().ReadsFrom; {
	case from != "":
		return from, nil
	case f.Source.Host == "":
		return "", errors.New("there is no source, and reads-from is not set")
	default:
		return f.Source.Addr(), nil
	}
}

// readsEvery is how long a check of the read server is valid, if it stays the same server.
const readsEvery = 30 * time.Second

// watchReads checks the read server at regular intervals, for the status.
func (n *Node) watchReads() {
	var last time.Time
	n.repeat("check of forwarded reads", time.Second, func(ctx context.Context) {
		if n.reads.Moved() || time.Since(last) >= readsEvery {
			n.reads.Recheck(ctx)
			last = time.Now()
		}
	})
}
