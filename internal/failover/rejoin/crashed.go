package rejoin

import (
	"context"
	"fmt"
	"strings"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
)

// crashedTables returns a *leftError for a former source that may have crashed with tables without transactions. It
// records that doubt, which lasts until an operator accepts it, or until a rebuild.
func (j *Rejoiner) crashedTables(ctx context.Context, c mysqlctl.Conn, name string) error {
	now := j.fleet.Now()
	f, former := now.Former(name)
	if !former || f.File == "" && !f.Vanished {
		return nil
	}
	tables := now.Of(name).Crashed
	if !now.Of(name).Examined {
		found, err := c.NonTransactional(ctx)
		if err != nil || len(found) == 0 {
			return err
		}
		if end, err := c.EndOf(ctx, f.End()); err != nil || end == mysqlctl.EndOpen || end == mysqlctl.EndStop {
			return err
		}
		const shown = 5
		tables = strings.Join(found[:min(len(found), shown)], ", ")
		if len(found) > shown {
			tables += " and others"
		}
		if err := j.fleet.Store.Replace(ctx, now, roster.CrashedPrefix+name, meta.Encode(tables)); err != nil {
			return err
		}
	}
	if tables == "" {
		return nil
	}
	return &leftError{why: health.CrashedWith(name, tables).Line()}
}

// noteCrash is crashedTables for an operator's request, which goes on in any case.
func (j *Rejoiner) noteCrash(ctx context.Context, s mysqlctl.Server) {
	if _, former := j.fleet.Now().Former(s.Name); former {
		ctx, cancel := context.WithTimeout(ctx, fleet.CheckTime)
		defer cancel()
		_ = j.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error { return j.crashedTables(ctx, c, s.Name) })
	}
}

// checkHidden refuses a former MariaDB source whose crash recovery has dropped errant transactions from its GTID state.
func (j *Rejoiner) checkHidden(
	ctx context.Context, c mysqlctl.Conn, name string, st instance.State, stored gtid.Set,
) error {
	f, _ := j.fleet.Now().Former(name)
	if !c.MariaDB() || f.Pos == 0 || !st.ReadOnly { // on a writable server, the check could wait for a commit
		return nil
	}
	switch hidden, err := c.Hidden(ctx, f.End(), stored); {
	case err != nil:
		return fmt.Errorf("look for errant transactions in its binlog after %s: %w. If this repeats, copy that file "+
			"and the later ones, and rebuild the server", f.End(), err)
	case hidden.Valid():
		return roster.CopyAdvice(name, true, fmt.Errorf("it has errant transactions such as %s, which a crash has "+
			"removed from gtid_binlog_state. First copy %s and its later binlog files. kingbus can neither save "+
			"nor rewind these transactions", hidden, f.File))
	}
	return nil
}
