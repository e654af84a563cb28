package disaster

import (
	"encoding/json"
	"maps"
	"strings"

	"kingbus/internal/failover/roster"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/follow"
)

// ReplaceSource returns the settings of a cluster with a new source, unless host is "". The source is
// stopped, because its data must be restored first. It keeps the account, which the backup has.
func ReplaceSource(old map[string]json.RawMessage, host string, port uint16) (map[string]json.RawMessage, error) {
	if host == "" {
		return old, nil
	}
	source, err := follow.Decode(old[follow.Key])
	if err != nil {
		return nil, err
	}
	source.Host, source.Port, source.Stopped, source.Until = host, port, true, ""
	values := map[string]json.RawMessage{}
	maps.Copy(values, old)
	roster.ForgetServers(values)
	maps.DeleteFunc(values, func(key string, _ json.RawMessage) bool {
		return key == follow.PinnedKey || strings.HasPrefix(key, follow.KeysPrefix)
	})
	values[follow.Key] = source.Encode()
	return values, source.Check()
}

// HasPassword reports whether the settings of a cluster have the password for its source.
func HasPassword(values map[string]json.RawMessage) bool {
	source, err := follow.Decode(values[follow.Key])
	return err == nil && source.Password != ""
}

// Given has the settings that an operator gives, because the archive has none.
type Given map[string]json.RawMessage

// SetSource sets the source.
func (g Given) SetSource(source follow.Setting) error {
	if err := source.Check(); err != nil {
		return err
	}
	g[follow.Key] = source.Encode()
	return nil
}

// HasSource reports whether SetSource has succeeded.
func (g Given) HasSource() bool { return g[follow.Key] != nil }

// AddReplicaAccount adds an account that may only replicate. Its name must have passed account.CheckName.
func (g Given) AddReplicaAccount(user, host, password string) error {
	identity, err := account.NewIdentity("", password, "")
	if err != nil {
		return err
	}
	a := account.Account{
		User: user, Host: host, ID: account.NewID(), Privileges: account.ReplicationSlave | account.ReplicationClient,
	}
	identity.On(&a)
	g[account.Key(user, host)] = a.Encode()
	return nil
}
