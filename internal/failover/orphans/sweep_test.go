package orphans

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/port/primaryproxy"
	"kingbus/test/kit/bubble"
)

// TestFailingSweeps: a finding outlasts a short failure, and ends when nothing confirms it.
func TestFailingSweeps(t *testing.T) {
	for code, want := range map[uint16]struct{ stays, retries bool }{
		wire.ErAccessDenied: {}, wire.ErPluginIsNotLoaded: {},
		wire.ErLockWaitTimeout: {retries: true}, wire.ErConCount: {stays: true, retries: true},
	} {
		bubble.Test(t, func(t *testing.T) {
			logins := 0
			k := &Keeper{cfg: Config{
				Name: "k1", Log: slog.New(slog.DiscardHandler),
				Situation: func() Situation { return Situation{Leads: true, Calm: true, Manages: true} },
				OnSource: func(context.Context, func(mysqlctl.Conn) error) error {
					logins++
					return &wire.Error{Code: code}
				},
			}}
			k.book.hear("k2", report{Process: 1, Recent: []primaryproxy.Session{{ID: 7}}}, time.Now())
			ctx, stop := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() { _ = k.Run(ctx) })
			time.Sleep((lostAfter + 2) * time.Second)
			k.left.Store(&[]verdict.Orphans{{Node: "k2"}})
			time.Sleep(staleAfter / 2)
			early := len(*k.left.Load()) > 0
			time.Sleep(staleAfter)
			stop()
			running.Wait()
			if late := len(*k.left.Load()) > 0; !early || late != want.stays || (logins > 1) != want.retries {
				t.Errorf("error %d: reported at first: %t, at last: %t, after %d logins", code, early, late, logins)
			}
		})
	}
}
