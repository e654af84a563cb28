package fleet

import (
	"context"
	"errors"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
)

// stoppingTime is how long an announced stop counts if the server keeps running.
const stoppingTime = 5 * time.Minute

var errStopping = errors.New("it is about to stop; that ends with its restart, or after five minutes. " +
	"If it keeps running and the source is lost, name it in `kingbus failover NAME`")

// AnnounceStop records that a server is about to stop. It is not reopened then, and only a failover in which an
// operator names it promotes it.
func (f *Fleet) AnnounceStop(ctx context.Context, s mysqlctl.Server) error {
	return f.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		started, err := c.StartTime(ctx)
		if err != nil {
			return err
		}
		st, err := instance.Need(ctx, c, instance.Uptime)
		if err != nil {
			return err
		}
		mark := meta.Encode(roster.Stopping{Started: started, Until: st.Uptime + stoppingTime})
		return f.Store.PutIf(ctx, roster.StoppingPrefix+s.Name, mark,
			func(now *roster.Roster) bool { return now.Manages(s.Name) })
	})
}

// Stopping reports whether the present process of a server has announced its stop.
func (f *Fleet) Stopping(ctx context.Context, c mysqlctl.Conn, name string) (bool, error) {
	mark := f.Now().Of(name).Stopping
	if mark.Started == 0 {
		return false, nil
	}
	if started, err := c.StartTime(ctx); err != nil || started != mark.Started {
		return false, err
	}
	st, err := instance.Need(ctx, c, instance.Uptime)
	return st.Uptime < mark.Until, err
}
