package mysqlctl

import (
	"context"
	"net"
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
)

// Chain describes a source that has replication channels, running or not. It is zero for other sources.
//
// Such a source may accept writes, or it may be a read-only replica on purpose. Both look the same after
// a restart. So the cluster stores the Chain, and a new field needs a new data format.
type Chain struct {
	UUID string `json:"uuid"`
	// Channels has the name and the address of each channel.
	Channels string `json:"channels"`
	// Writable means that the source has accepted writes with these channels.
	Writable bool `json:"writable"`
}

// Closes reports whether the server with a UUID is a read-only replica on purpose.
func (c Chain) Closes(uuid string) bool { return c.Channels != "" && c.UUID == uuid && !c.Writable }

// ChainOf returns the present Chain of a source. The state needs Role and Channels.
func ChainOf(st instance.State, nodes []Node) Chain {
	all := slices.Clone(st.Others)
	if st.Channel != nil && !ofNode(st.Channel, nodes) {
		all = append(all, st.Channel)
	}
	if len(all) == 0 {
		return Chain{}
	}
	var names []string
	for _, channel := range all {
		names = append(names, channel.Name()+"="+net.JoinHostPort(channel["Source_Host"], channel["Source_Port"]))
	}
	slices.Sort(names)
	return Chain{UUID: st.UUID, Channels: strings.Join(names, ","), Writable: !st.ReadOnly}
}

// Source is what the cluster knows about the server that Reopen looks after.
type Source struct {
	UUID string
	// Nodes are the addresses of kingbus.
	Nodes []Node
	// Chain is the last argument of Remember, which is called only for a change.
	Chain    Chain
	Remember func(context.Context, Chain) error
}

// checkChain reports whether the channels of the source allow that it accepts writes. decided means that an
// operator has made it read-only. A channel from one of the nodes comes from a late statement of a former
// leader, and checkChain removes it.
func (c Conn) checkChain(
	ctx context.Context, src Source, decided bool, allowed func(context.Context) error,
) (writable bool, err error) {
	st, err := instance.Need(ctx, c, instance.Role|instance.Channels)
	if err == nil && ofNode(st.Channel, src.Nodes) {
		remove := []string{"STOP REPLICA" + defaultChannel, "RESET REPLICA ALL" + defaultChannel}
		if c.MariaDB() {
			remove = []string{"STOP SLAVE", "RESET SLAVE ALL"}
		}
		if err = allowed(ctx); err == nil {
			err = c.exec(ctx, remove...)
		}
	}
	if err != nil {
		return false, err
	}
	now := ChainOf(st, src.Nodes)
	if now.same(src.Chain) && src.Chain.Writable && !decided {
		return true, nil
	}
	plain := now == Chain{}
	if now != src.Chain && (!plain || !st.ReadOnly || decided) { // a change of the settings would delay Open
		err = src.Remember(ctx, now)
	}
	return plain || now.Writable, err
}
