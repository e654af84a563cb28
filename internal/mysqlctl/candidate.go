package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/version"
)

// ErrOlder is returned for a server with an older version than the source. MySQL does not support that an
// older server replicates from a newer one. It works as long as nobody uses what only the newer one has.
var ErrOlder = errors.New("its version is older than that of the source")

// installAdvice says how to install a plugin. A managed replica refuses INSTALL PLUGIN, because it is read-only.
func installAdvice(plugin, library string) string {
	return fmt.Sprintf("INSTALL PLUGIN %s SONAME '%s', with super_read_only = OFF for that moment. "+
		"`kingbus server prepare` does this", plugin, library)
}

// Obstacle returns the reason why the server cannot replace the source, or nil. stored returns the
// transactions that kingbus has. source returns the state of the source, of which a lost one has only the
// version, SemiSync and its imported GTIDs. An error can be both ErrOlder and ErrLockedOut, and is
// nothing else then.
func (c Conn) Obstacle(ctx context.Context, stored func() gtid.Set, source func() (State, error)) error {
	st, err := c.State(ctx)
	if err != nil {
		return err
	}
	old, err := source() // queried after the server, so that the server cannot seem ahead of the source
	if err != nil {
		return err
	}
	limits, err := c.limits(ctx, st)
	if err == nil && len(limits) == 0 && old.UUID != "" { // in a failover, it is better than no source
		err = c.StartsClosed(ctx)
	}
	if err == nil && len(limits) == 0 && len(st.Obstacles) == 0 {
		err = c.checkBinlog(ctx)
	}
	if err != nil {
		return err
	}
	known := old.Executed.Clone()
	known.AddSet(stored())
	errant := st.Errant(known)
	var harmful error
	if !errant.IsEmpty() {
		harmful = c.Harmless(ctx, errant)
	}
	_, semiSync, err := c.semiSync(ctx)
	switch {
	case err != nil:
		return err
	case len(limits) > 0:
		return errors.New(strings.Join(limits, "; "))
	case len(old.Limits) > 0:
		return errors.New("kingbus cannot replace the present source: " + strings.Join(old.Limits, "; "))
	case len(st.Obstacles) > 0:
		return errors.New(strings.Join(st.Obstacles, "; "))
	case c.MariaDB() && !stored().IsMaria():
		return errors.New("kingbus does not know the GTIDs of a MariaDB source yet: FLUSH BINARY LOGS on the source")
	case !c.MariaDB() && stored().IsMaria():
		return errors.New("it is not a MariaDB, and the source is")
	case old.UUID != "" && st.logsOther(old) != "": // in a failover, it is better than no source
		return errors.New(st.logsOther(old))
	case harmful != nil:
		return fmt.Errorf("it has transactions that no other server has: %s; %w", errant.Line(), harmful)
	case !st.Replicating && (old.UUID != "" || !st.Lacks(stored()).IsEmpty()):
		return errors.New("it does not replicate; check SHOW REPLICA STATUS on it")
	case old.SemiSync && semiSync == "":
		return errors.New("it lacks the semi-sync plugin that the source uses: " +
			installAdvice("rpl_semi_sync_source", "semisync_source.so"))
	case old.UUID != "": // in a failover, it is better than no source
		err = c.lockedOut(ctx, st, old)
	}
	if version.Older(st.Version, old.Version) && (err == nil || errors.Is(err, ErrLockedOut)) {
		older := fmt.Errorf("%w: %s after %s. To downgrade after an upgrade, switch with --older", ErrOlder, st.Version,
			old.Version)
		if err == nil {
			return older
		}
		return fmt.Errorf("%w; %w", older, err)
	}
	return err
}
