package account

import (
	"context"
	"crypto/rand"

	"kingbus/internal/mysql/wire"
)

// PutReplica creates or replaces an account with which a server replicates, from any host and only
// with TLS. It returns a new password each time, because kingbus stores only hashes. maria says that
// the server is a MariaDB.
func (s *Store) PutReplica(ctx context.Context, a Account, maria bool) (password string, err error) {
	plugin := wire.PluginCachingSHA2
	if maria { // its replicas may not support that one
		plugin = wire.PluginNative
	}
	password = rand.Text()
	identity, err := NewIdentity(plugin, password, "")
	if err != nil {
		return "", err
	}
	a.Host, a.ID, a.RequireTLS = "%", NewID(), true
	a.Privileges = ReplicationSlave | ReplicationClient
	identity.On(&a)
	return password, s.Change(ctx, func(t *Table) ([]Change, error) {
		if old, there := t.Get(a.User, a.Host); there {
			a.ID = old.ID // the server keeps its running dump until it has the new password
		}
		return []Change{{Account: a}}, nil
	})
}
