package ddlwatch

import (
	"context"
	"fmt"
	"slices"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// Some statements are harmless unless their tables have certain keys, triggers or defaults. The binlog does not show
// those, so this file asks a server. It finds nothing in the tables that the account may not see.

// knownDefinitions returns those of the servers. It keeps the answers until the next DDL.
func (r *reading) knownDefinitions() *instance.Definitions {
	if r.definitions == nil {
		r.definitions, r.definitionsAt = &instance.Definitions{Server: anyServer{r.Watcher}}, r.Binlog.End()
	}
	return r.definitions
}

// anyServer sends each query to the source. If that fails, it tries the replicas, because the source may have just
// crashed.
type anyServer struct{ w Watcher }

func (a anyServer) Query(ctx context.Context, sql string) (result *wire.Result, err error) {
	servers := a.w.Fleet.Now().Managed()
	if source, known := a.w.Fleet.LastSource(); known {
		isSource := func(s mysqlctl.Server) bool { return s.Name == source.Name }
		servers = append([]mysqlctl.Server{source}, slices.DeleteFunc(slices.Clone(servers), isSource)...)
	}
	err = roster.ErrNoServer
	for _, s := range servers {
		attempt, cancel := context.WithTimeout(ctx, fleet.SlowTime)
		err = a.w.Dial.On(attempt, s, func(c mysqlctl.Conn) (err error) {
			result, err = c.Query(attempt, sql)
			return err
		})
		cancel()
		if err == nil {
			return result, nil
		}
		err = fmt.Errorf("ask %s for the definitions of its tables: %w", s.Name, err)
	}
	return nil, err
}
