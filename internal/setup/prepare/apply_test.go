package prepare

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/wire"
)

// TestExplain: only the errors of a server that restarts get the advice to repeat the command.
func TestExplain(t *testing.T) {
	for code, want := range map[uint16]bool{3883: true, wire.ErServerShutdown: true, wire.ErAccessDenied: false} {
		err := pair().explain("INSTALL PLUGIN clone", &wire.Error{Code: code})
		if strings.Contains(err.Error(), "repeat the command") != want || !wire.IsCode(err, code) {
			t.Errorf("error %d: %v", code, err)
		}
	}
}

// refusesOnce is a server whose first statement fails.
type refusesOnce struct {
	mysqlctl.Client
	err error
}

func (c *refusesOnce) Exec(context.Context, string) (_ wire.OK, err error) {
	err, c.err = c.err, nil
	return wire.OK{}, err
}

func (*refusesOnce) Close() error { return nil }

// TestSemiSyncDuringReconnect: the step waits for kingbus to reconnect. Any other refusal ends it.
func TestSemiSyncDuringReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for value, waits := range map[string]bool{"ON before kingbus is connected": true, "NULL": false} {
			c := &refusesOnce{err: wire.Errorf(wire.ErWrongValueForVar, "can't be set to the value of '%s'", value)}
			p := pair()
			p.opts.Dial = func(context.Context, mysqlctl.Server) (mysqlctl.Client, error) { return c, nil }
			p.source().SemiSync = false
			p.planSemiSync()
			step := p.Steps[1]
			if err := step.run(t.Context(), nil); (err == nil) != waits || c.err != nil {
				t.Errorf("%s, after the value %q: %v", step.What, value, err)
			}
		}
	})
}
