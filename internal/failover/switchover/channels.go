package switchover

import (
	"bytes"
	"context"
	"encoding/json"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
)

// rememberChain stores a chain, if it has changed.
func rememberChain(ctx context.Context, store *roster.Store, chain mysqlctl.Chain) error {
	if chain == store.Now().Source.Chain {
		return nil
	}
	return store.Update(ctx, func(*roster.Roster) (roster.Change, error) {
		if chain == (mysqlctl.Chain{}) {
			return roster.Change{roster.ChainKey: nil}, nil
		}
		return roster.Change{roster.ChainKey: meta.Encode(chain)}, nil
	})
}

// sourceToReopen returns the argument of mysqlctl.Conn.Reopen.
func (u *upkeep) sourceToReopen(revision uint64) mysqlctl.Source {
	return mysqlctl.Source{
		UUID: u.fleet.SourceUUID(), Nodes: u.fleet.Host.Nodes(), Chain: u.fleet.Now().Source.Chain,
		Remember: func(ctx context.Context, chain mysqlctl.Chain) error {
			return rememberChain(ctx, u.fleet.Store.At(revision), chain)
		},
	}
}

// rememberOptions stores the channel options of a replica, if they have changed. lacks is the privilege that
// would show all of them, or "".
func rememberOptions(ctx context.Context, s *roster.Store, name string, c mysqlctl.Conn) (lacks string, err error) {
	st, err := instance.Read(ctx, c, instance.Channels|instance.Options)
	if err != nil || st.Channel == nil {
		return "", err
	}
	lacks, _ = st.Hidden(instance.Options)
	var value json.RawMessage
	if options := st.Channel.Options(); options != nil {
		value = meta.Encode(options)
	}
	if bytes.Equal(value, s.Now().Values[roster.ChannelPrefix+name]) {
		return lacks, nil
	}
	return lacks, s.Update(ctx, func(now *roster.Roster) (roster.Change, error) {
		if !now.Manages(name) {
			return nil, nil
		}
		return roster.Change{roster.ChannelPrefix + name: value}, nil
	})
}
