package fleet

import (
	"context"
	"errors"
	"fmt"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
)

// failoverRefusal is refusal for a failover. It also has the way through.
func (r Reader) failoverRefusal(ctx context.Context, l *Listed, sw roster.Switch) error {
	refused := refusal(l, origin{lost: true}, sw)
	obstacles := l.Findings.With(health.BlocksFailover)
	if err := r.firm(ctx, l, obstacles); err != nil {
		return fmt.Errorf("%w. That cannot be overruled, because %w", obstacles.Refusal(), err)
	}
	return offer(refused, l, sw)
}

// offer adds to the refusal of a server the command that overrules it, if there is one.
func offer(refused error, l *Listed, sw roster.Switch) error {
	var open *health.Refused
	if !errors.As(refused, &open) {
		return refused
	}
	var codes []string
	for _, f := range open.Findings {
		codes = append(codes, f.ID)
	}
	return sw.Offer(refused, l.Name, codes...)
}

// firm returns why a failover to a server would not work, or not be safe, if its obstacles were overruled.
func (r Reader) firm(ctx context.Context, l *Listed, obstacles health.Findings) error {
	st, now := l.state, r.fleet.Stream.Status()
	switch {
	case obstacles.Contains(health.Replication) && st.Channel == nil:
		return errors.New("it has no replication channel")
	case !obstacles.Contains(health.ErrantTransactions):
		return nil
	case now.Rewinds.CheckServer(st.UUID, st.Executed, now.Histories.Current(), now.HistoryNow()) != nil &&
		!st.Lacks(now.Executed).IsEmpty():
		return errors.New("a rewind has removed these transactions, so the nodes do not send it the rest")
	case !st.ReadOnly && (st.Channel == nil || r.fleet.Now().Of(l.Name).Unfenced):
		return errors.New("it may still accept writes as a former source. That command makes it read-only")
	case st.MariaDB() && st.Channel == nil && !st.Lacks(r.fleet.Stream.Status().Executed).IsEmpty():
		return ErrNoPosition
	case st.MariaDB():
		return nil
	}
	return r.On(ctx, l.login, func(c mysqlctl.Conn) error {
		purged, err := c.Purged(ctx)
		if gone := purged.Intersect(l.Errant); err == nil && !gone.IsEmpty() {
			return fmt.Errorf("its binlog no longer has %s, so kingbus could not follow it. Fail over by hand "+
				"(docs/failover.md), and begin a new history", gone.Line())
		}
		return err
	})
}

// ErrNoPosition is for a MariaDB with errant transactions and no channel. It would continue after them.
var ErrNoPosition = errors.New("it has no channel, and would skip transactions of kingbus. Set its " +
	"gtid_slave_pos to the last transaction that it shares with kingbus, and let it replicate from a node")
