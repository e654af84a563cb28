package switchover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/mysqlctl"
)

// lifeCheck asks a source at its managed address, during one loss of the link. The zero value is ready to
// use.
type lifeCheck struct {
	err error // of the last login
	at  time.Time
}

// alive returns an error if the source's process still runs, although kingbus cannot follow it at address.
// unheard means that this address refuses connections.
func (m *Monitor) alive(ctx context.Context, last *lifeCheck, address string, unheard bool) error {
	source, managed := m.manager.source()
	if managed && source.Address() != address { // a proxy may have failed
		if time.Since(last.at) >= ownEvery {
			ctx, cancel := context.WithTimeout(ctx, checkTime)
			defer cancel()
			last.err, last.at = m.manager.dial.On(ctx, source, func(mysqlctl.Conn) error { return nil }), time.Now()
		}
		if !silent(last.err) {
			return fmt.Errorf("the source is not replaced, because it answers at %s: repair the way to %s, or follow "+
				"the other address with `kingbus source change`", source.Address(), address)
		}
		unheard = refused(last.err)
	}
	if seen := m.seen(source.UUID); unheard && seen.Open && !seen.Crash {
		return errors.New("wait: the source refuses new connections, but still has sessions of kingbus")
	}
	return nil
}
