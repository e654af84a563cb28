package node

import (
	"context"
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"time"

	"kingbus/internal/base/keys"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/node/certificates"
	"kingbus/internal/node/consoles"
	"kingbus/internal/replication/server"
	"kingbus/internal/settings/account"
)

// accounts returns a store with the accounts of the cluster and the account in the node's settings.
func (n *Node) accounts() *account.Store {
	var own []account.Account
	if n.cfg.Replica.User != "" {
		own = append(own, account.Account{
			User:       n.cfg.Replica.User,
			Host:       "%",
			Verifier:   n.verifier,
			Privileges: account.ReplicationSlave | account.ReplicationClient,
		})
	}
	return account.NewStore(n.stream, n.log.With("part", "accounts"), own...)
}

func (n *Node) buildServer() error {
	var hosts []string
	if host, _, err := net.SplitHostPort(n.cfg.MySQLListen); err == nil {
		hosts = append(hosts, host)
	}
	material, err := keys.Ensure(filepath.Join(n.cfg.DataDir, "keys"), hosts, time.Now())
	if err != nil {
		return err
	}
	tlsConfig := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{material.Server}}
	if n.cfg.TLS.Cert != "" {
		if tlsConfig, err = n.certificates.ServerTLS(n.cfg.TLS, certificates.ToReplicas); err != nil {
			return err
		}
	}
	n.certificates.Show(certificates.ToReplicas, tlsConfig)
	n.reads = n.newReads()
	hostname, _ := os.Hostname() // used only for @@hostname
	n.server, err = server.New(server.Config{
		Hostname:        hostname,
		Port:            uint16(n.mysql.Addr().(*net.TCPAddr).Port),
		Stream:          n.binlog,
		Accounts:        n.users,
		RefreshAccounts: n.refreshAccounts,
		Users:           n.users,
		Follow:          n.follow,
		NewHistory:      n.planner().Begin,
		TLS:             tlsConfig,
		RSAKey:          material.Password,
		AllowNative:     true,
		Compression:     n.cfg.Compression,
		MaxConnections:  n.cfg.MaxConnections,
		Log:             n.log.With("part", "server"),
		Audit:           n.audit,
		Unfit:           n.unfit,
		Hooks:           n.hooks,
		Globals:         n.variables,
		Reads:           n.reads,
		Slots:           n.slots,
		Flush:           n.leader().Flush,
		Source:          n.leader().Look,
		Promotes:        n.servers.Promotes,
		AdmitPartial:    n.servers.AdmitPartial,
		Vouch:           n.witness.Vouch,
		Status:          n.statusVariables,
		Replication:     n.link.Replication,

		Memory:                n.memory,
		MaxUserConnections:    n.cfg.MaxUserConnections,
		HiddenStatementTables: n.hiddenStatementTables,
	})
	if err != nil {
		return err
	}
	n.consoles = consoles.New(consoles.Config{
		Settings: n.cfg, Stream: n.stream, Server: n.server, Meter: n.meter, Link: n.link, Version: n.version,
		Started: n.started,
	}, &n.reports)
	return nil
}

// runServer serves the stored binlog to replicas, whether the source is up or not.
func (n *Node) runServer() {
	n.atStop("reads", n.reads.Close) // after the sessions that use it
	ctx, cancel := context.WithCancel(context.Background())
	ended := n.run("server", func() error { return n.server.Serve(ctx, n.mysql) })
	n.stops = append(n.stops, stage{"server", func(context.Context) error {
		cancel()
		err := n.server.Close()
		<-ended
		return err
	}})
	n.background("slots", n.watchSlots)
}

// statusVariables returns the variables of SHOW STATUS that other parts than the server provide.
func (n *Node) statusVariables() []sql.Variable {
	sent := sql.Variable{Name: "Bytes_sent", Type: sql.VarUint, Default: sql.Uint(n.meter.Sent().Bytes)}
	return append(n.waits.StatusVariables(), sent)
}

// refreshWait limits how long a login waits for the latest accounts. With the delay after a wrong
// password, it is less than the time that a login may take.
const refreshWait = 3 * time.Second

// refreshAccounts lets this node apply what the cluster has committed. A replica may come with a
// new password sooner than this node learns of it, and MySQL stops for good after error 1045. So a
// node that cannot catch up answers with an error after which MySQL tries again. A leader checks,
// too, because it may have been replaced.
func (n *Node) refreshAccounts(ctx context.Context) *wire.Error {
	group := n.stream.Cluster()
	if group.Waiting() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, refreshWait)
	defer cancel()
	if group.CatchUp(ctx) == nil {
		return nil
	}
	return wire.Errorf(wire.ErServerShutdown, "kingbus: this node denies the access, but it is behind the cluster "+
		"or has no leader, and may lack the latest accounts; try again, or use another node")
}

// cutOffAfter is how long a node without a leader relies on its accounts and tokens. No election takes that long.
const cutOffAfter = time.Minute

// cutOff reports whether the other nodes may have revoked an account or a token long ago. Its holder may still read the
// binlog here, because this node has nothing from after the revocation. But the holder must not reach the servers.
func (n *Node) cutOff() bool {
	group := n.stream.Cluster()
	if group.Leader() != 0 || group.Waiting() {
		return false
	}
	st := group.Status()
	if st.Since.IsZero() { // Raft has not run yet
		st.Since = n.started
	}
	return st.LeaderID == 0 && time.Since(st.Since) > cutOffAfter
}

func (n *Node) hiddenStatementTables() account.TableGrants {
	tables, _ := account.ParseTableGrants(n.variables.Values().HiddenStatementTables) // package variable has checked it
	return tables
}
