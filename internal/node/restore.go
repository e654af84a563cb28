package node

import (
	"context"
	"crypto/rand"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/restore"
	"kingbus/internal/settings/account"
)

// restorer returns what restores servers on which a backup was restored.
func (n *Node) restorer() *restore.Restorer {
	return restore.New(restore.Restorer{
		Binlog: n.binlog, Users: n.users, Managed: n.servers.Servers, Source: n.lookAtSource,
		Archive: n.archive, Dialer: &n.dialer, Vouch: n.witness.Vouch,
		Nodes: func() []mysqlctl.Node { return n.replicaNodes("") },
		Followed: func() string {
			if f := n.following.Load(); !f.setting.Stopped {
				return f.source.Addr()
			}
			return ""
		},
		Replication: func(ctx context.Context, a account.Account) (mysqlctl.Replication, error) {
			return n.replicationWith(ctx, "", a)
		},
	})
}

// replicationWith creates an account for a server, or replaces it, and returns how the server
// replicates with it. It sets a new password each time, because kingbus stores only hashes.
func (n *Node) replicationWith(ctx context.Context, server string, a account.Account) (mysqlctl.Replication, error) {
	how := mysqlctl.Replication{
		Nodes: n.replicaNodes(server), Here: n.replicaAddress(), User: a.User, Password: rand.Text(),
	}
	plugin := wire.PluginCachingSHA2
	if binlog.IsMariaDB(n.stream.Status().Source.Version) { // its replicas may not support that one
		plugin = wire.PluginNative
	}
	identity, err := account.NewIdentity(plugin, how.Password, "")
	if err != nil {
		return how, err
	}
	a.Host, a.ID, a.RequireTLS = "%", account.NewID(), true
	a.Privileges = account.ReplicationSlave | account.ReplicationClient
	identity.On(&a)
	return how, n.users.Change(ctx, func(*account.Table) ([]account.Change, error) {
		return []account.Change{{Account: a}}, nil
	})
}
