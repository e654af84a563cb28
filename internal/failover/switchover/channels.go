package switchover

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
)

// rememberChain stores a chain, if it has changed.
func rememberChain(ctx context.Context, store *Store, chain mysqlctl.Chain) error {
	if chain == store.Now().Source.Chain {
		return nil
	}
	return store.Update(ctx, func(*Roster) (Change, error) {
		if chain == (mysqlctl.Chain{}) {
			return Change{chainKey: nil}, nil
		}
		return Change{chainKey: meta.Encode(chain)}, nil
	})
}

// sourceToReopen returns the argument of mysqlctl.Conn.Reopen.
func (u *upkeep) sourceToReopen(revision uint64) mysqlctl.Source {
	return mysqlctl.Source{
		UUID: u.fleet.sourceUUID(), Nodes: u.fleet.Host.Nodes(), Chain: u.fleet.Now().Source.Chain,
		Remember: func(ctx context.Context, chain mysqlctl.Chain) error {
			return rememberChain(ctx, u.fleet.Store.At(revision), chain)
		},
	}
}

// rememberWritable notes before a switchover that the source accepts writes, so that undo restores that.
func (r *Runner) rememberWritable(ctx context.Context, sw *Switch, source instance.State) error {
	if source.ReadOnly { // it may have just restarted
		return nil
	}
	return rememberChain(ctx, r.fleet.Store.During(sw), mysqlctl.ChainOf(source, r.fleet.Host.Nodes()))
}

// replication is Host.Attach with what the cluster knows about the server.
func (j *Rejoiner) replication(ctx context.Context, name string) (mysqlctl.Replication, error) {
	from, err := j.fleet.Host.Attach(ctx, name)
	from.Stored = j.fleet.Stream.Status().Executed
	record := j.fleet.Now().Of(name)
	from.Delay, from.Options = record.Delay, slices.Clone(record.Options)
	return from, cmp.Or(err, record.OptionsErr)
}

// rememberOptions stores the channel options of a replica, if they have changed. lacks is the privilege that
// would show all of them, or "".
func (s *Store) rememberOptions(ctx context.Context, name string, c mysqlctl.Conn) (lacks string, err error) {
	st, err := instance.Read(ctx, c, instance.Channels|instance.Options)
	if err != nil || st.Channel == nil {
		return "", err
	}
	lacks, _ = st.Hidden(instance.Options)
	var value json.RawMessage
	if options := st.Channel.Options(); options != nil {
		value = meta.Encode(options)
	}
	if bytes.Equal(value, s.Now().Values[channelPrefix+name]) {
		return lacks, nil
	}
	return lacks, s.Update(ctx, func(now *Roster) (Change, error) {
		if !now.Manages(name) {
			return nil, nil
		}
		return Change{channelPrefix + name: value}, nil
	})
}

// rememberDelay stores the delay of a server before a copy replaces its channel.
func (j *Rejoiner) rememberDelay(ctx context.Context, p copyPlan) error {
	if p.copying {
		return nil
	}
	st, err := j.fleet.Dial.Probe(ctx, p.to)
	if err != nil || st.Channel.Delay() == 0 { // an earlier copy may have removed it
		return err
	}
	return j.putDelay(ctx, p.to.Name, st.Channel.Delay())
}

// putDelay stores the delay that a server gets with its next channel. 0 removes it.
func (j *Rejoiner) putDelay(ctx context.Context, name string, delay time.Duration) error {
	var value json.RawMessage
	if delay > 0 {
		value = meta.Encode(delay)
	} else if j.fleet.Now().Of(name).Delay == 0 {
		return nil
	}
	return j.fleet.Store.Put(ctx, delayPrefix+name, value)
}
