package mysqlctl

import (
	"context"
	"errors"
	"testing"

	"kingbus/test/kit/mysqltest"
)

// TestLateSemiSyncOff promotes a server just after the last check of a fence. Another late statement makes
// the server read-only again. The server must keep semi-sync.
func TestLateSemiSyncOff(t *testing.T) {
	inst, s := startManaged(t, mysqltest.Options{Persist: true, Args: []string{"--plugin-load-add=semisync_source.so"}})
	must(t, inst, "SET GLOBAL rpl_semi_sync_source_enabled = ON; SET GLOBAL super_read_only = ON")
	checkLateSemiSyncOff(t, s)
}

// checkLateSemiSyncOff needs a read-only server with semi-sync. It leaves the server in that state.
func checkLateSemiSyncOff(t *testing.T, s Server) {
	t.Helper()
	errPromoted, promoted := errors.New("it is the source"), false
	overtaken := func(ctx context.Context) error {
		if promoted {
			return errPromoted
		}
		promoted = true
		return On(ctx, s, func(c Conn) error { return errors.Join(c.Promote(ctx, true, always), c.Bar(ctx, always)) })
	}
	err := On(t.Context(), s, func(c Conn) error { return c.SemiSyncOff(t.Context(), overtaken) })
	st, probe := Dialer(Dial).Probe(t.Context(), s)
	if !errors.Is(err, errPromoted) || probe != nil || !st.SemiSync {
		t.Errorf("the fence has ended with %v; semi-sync of the new source: %v, %v", err, st.SemiSync, probe)
	}
}
