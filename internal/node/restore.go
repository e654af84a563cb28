package node

import (
	"context"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/settings/account"
)

// restorer returns what restores servers on which a backup was restored.
func (n *Node) restorer() *restore.Restorer {
	return restore.New(restore.Restorer{
		Binlog: n.binlog, Users: n.users, Managed: n.servers.Store.Servers, Source: n.leader().Look,
		Archive: n.archiver.Archive(), Dialer: n.dialer, Vouch: n.witness.Vouch, InCluster: true,
		Nodes: func() []mysqlctl.Node { return n.replicaNodes("") },
		Followed: func() string {
			if f := n.following.Load(); !f.Setting.Stopped {
				return f.Source.Addr()
			}
			return ""
		},
		Replication: func(ctx context.Context, a account.Account) (mysqlctl.Replication, error) {
			return n.replicationWith(ctx, "", a)
		},
	})
}

// replicationWith creates an account for a server, or replaces it, and returns how the server
// replicates with it.
func (n *Node) replicationWith(ctx context.Context, server string, a account.Account) (mysqlctl.Replication, error) {
	password, err := n.users.PutReplica(ctx, a, binlog.IsMariaDB(n.stream.Status().Source.Version))
	return mysqlctl.Replication{
		Nodes: n.replicaNodes(server), Here: n.replicaAddress(), User: a.User, Password: password,
	}, err
}
