package switchover

import (
	"context"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/settings/variable"
)

// Opening reports whether the source at an address is read-only, and the leader will make it writable once it has
// a link: see Runner.keep. Any node can ask. Its error means that nothing listens at the address. After other
// errors it reports false, because a fault of the managing account must not stop applications.
func (m *Manager) Opening(ctx context.Context, address string) (opening bool, err error) {
	s, managed := m.Source()
	if !managed || s.Unguarded != "" || m.host.Link().Stopped ||
		m.host.Variables().Failover == variable.FailoverFollow {
		return false, nil
	}
	err = m.polling().On(ctx, s, func(c mysqlctl.Conn) (err error) {
		opening, err = c.Reopens(ctx, mysqlctl.Source{Nodes: m.host.Nodes(), Chain: m.Now().Source.Chain})
		return err
	})
	if refused(err) && s.Address() == address {
		return false, err
	}
	return opening && err == nil, nil
}
